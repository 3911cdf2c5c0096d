package sim

import (
	"time"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// settings are the options of a node, and the traits of its system.
type settings struct {
	acks                int
	defaultAcks         bool // acks is 0, and the options name no number
	deadAfter           time.Duration
	flushed, ackFlushed bool
	// The system does not tell the core.Machine.Mount or the core.Machine.Files of the store.
	hidesMount, hidesFiles bool
}

// setup is the configuration of a group.
type setup struct {
	nodes   int
	elected bool
	ttl     time.Duration // of the lease
	// usual are the settings of all nodes, unless mixed is set. Then each node deviates from them at random.
	usual settings
	mixed bool
	// expires: retention deletes records at each node, at its own pace.
	expires bool
}

func (w *world) drawSetup() {
	w.setup = setup{
		nodes: 2 + w.rand.IntN(maxNodes-1), elected: w.chance(2), ttl: w.between(deadAfter/2, 2*deadAfter),
		mixed: w.chance(3), expires: w.chance(3),
	}
	w.usual = settings{acks: 1, deadAfter: deadAfter, flushed: w.chance(3), ackFlushed: w.chance(4)}
	if w.chance(2) {
		w.usual.acks = w.drawAcks()
	} else if w.chance(2) {
		w.usual.acks, w.usual.defaultAcks = 0, true
	}
	w.minAcks, w.maxAcks = maxNodes, 0
}

func (w *world) drawAcks() int { return w.rand.IntN(min(w.setup.nodes, 3)) }

// configure gives the node the settings of its next start.
func (n *node) configure() {
	w, s := n.w, n.w.usual
	if w.mixed {
		s.deadAfter = w.between(deadAfter/2, deadAfter)
		s.flushed, s.ackFlushed = s.flushed != w.chance(3), s.ackFlushed != w.chance(3)
		s.hidesMount, s.hidesFiles = w.chance(6), w.chance(12)
		if w.chance(3) {
			s.acks, s.defaultAcks = w.drawAcks(), false
		}
	}
	w.noteOptions(s)
	n.options, n.buffers = s, n.buffers || !s.flushed
}

// machine returns what the node can find out about its machine.
func (n *node) machine() core.Machine {
	m := core.Machine{Boot: n.boot, Mount: n.mount, Files: n.files}
	if n.options.hidesMount {
		m.Mount = ""
	}
	if n.options.hidesFiles {
		m.Files = ""
	}
	return m
}
