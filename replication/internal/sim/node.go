package sim

import (
	"slices"
	"strconv"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// record is a message. continues: the next one belongs to its batch.
type record struct {
	id        int
	continues bool
	at        core.Time // when it was produced
}

// disk is the store of a node. Its log is appended to or replaced, so a copy of the struct is a snapshot.
//
// The records below min have expired. They stay in the slice, so that the oracle knows the history of the log.
type disk struct {
	state   core.State
	log     []record
	files   string       // see core.Machine
	maxAcks int          // in the options of its starts
	ranOn   core.Machine // at the last start

	min, durable, visible, limit int64
	// told is the end of the records that a master has shown to this node as confirmed.
	told int64
	// presumed is the end of the records that the node has found without a state. Any of them may be acknowledged.
	presumed int64
}

func (d *disk) end() int64 { return int64(len(d.log)) }

// whole returns the end of the last whole batch at or below a physical offset.
func (d *disk) whole(end int64) int64 {
	for end = min(end, d.end()); end > d.min && d.log[end-1].continues; {
		end--
	}
	return end
}

func (d *disk) setLimit(limit int64) {
	d.limit = limit
	d.visible = max(d.visible, d.whole(limit))
}

func (d *disk) cut(end int64) {
	d.log, d.min = slices.Clip(d.log[:end]), min(d.min, end)
	d.durable, d.visible, d.told = min(d.durable, end), d.whole(d.visible), d.whole(d.told)
	d.presumed = min(d.presumed, end)
}

func (d *disk) has(at int64, id int) bool { return at < d.end() && d.log[at].id == id }

// node is a machine.
type node struct {
	w             *world
	index         int
	name, address string
	disk
	options     settings
	buffers     bool // it has run without settings.flushed
	boot, mount string
	unmounted   bool // the volume is mounted again before the next start
	snapshots   []disk
	process     *process // nil: the node does not run

	// The faults that last.
	slow    bool // each message takes long, and the node copies one record with each
	full    bool // the store refuses producers
	broken  bool // the store refuses all changes
	noLease bool // the lease is not reachable
	corrupt bool // the next transfer of the log fails
	// unreachable is set if the node can only make connections, as behind a firewall.
	unreachable bool

	// answeredFor has the IDs of the records that it has acknowledged to producers, since a fault has changed its disk.
	answeredFor map[int]bool
	// suspect is set if the log may have lost records since the node has caught up or led.
	suspect bool
	// lost is set if a fault has taken a record that the node had confirmed, until its next start.
	lost bool
	// disturbed is when a fault has last struck the node or one of its links.
	disturbed core.Time
}

func newNode(w *world, index int) *node {
	n := &node{w: w, index: index, name: string(rune('a' + index)), boot: "first", mount: "first"}
	n.address = n.name
	n.answeredFor = map[int]bool{}
	n.configure()
	n.wipe()
	return n
}

// wipe gives the node an empty disk.
func (n *node) wipe() {
	n.disk = disk{files: strconv.Itoa(n.w.unique()), limit: core.Never}
	n.state.ID, n.suspect = n.name+n.files, true
}

// nodeAt returns the node that has an address now, or nil.
func (w *world) nodeAt(address string) *node {
	if i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.address == address }); i >= 0 {
		return w.nodes[i]
	}
	return nil
}

// start starts the process of the node, unless it runs. The first node is the master, or begins the cluster.
func (n *node) start(force bool) {
	if n.process != nil || n.broken {
		return
	}
	w := n.w
	if n.unmounted {
		n.unmounted = false
		n.loseTail()
	}
	isFirst := n.index == 0 && !w.oracle.formed
	config := core.Config{
		Name: n.name, Address: n.address, Run: n.name + strconv.Itoa(w.unique()) + "-",
		Machine: n.machine(), Flushed: n.options.flushed,
		Elected: w.elected, Init: isFirst || w.peers != nil, Peers: w.peers, Master: n.index == 0, Force: force,
		Acks: n.options.acks, DefaultAcks: n.options.defaultAcks, DeadAfter: n.options.deadAfter, MaxSlaves: maxNodes,
		LeaseDropsAddresses: w.hasVoters,
	}
	for _, other := range w.nodes {
		if other != n && !w.elected {
			config.Replicas = append(config.Replicas, other.address)
		}
	}
	w.logf(n, "starts with %d records, force %v, %+v: %+v", n.end(), force, n.options, n.state)
	n.suspect = n.suspect || n.state.Incomplete > 0 || n.lacksEvidence(config.Machine)
	w.oracle.doubted = w.oracle.doubted || n.suspect && w.oracle.formed
	n.noteIdentity(config.Machine)
	n.ranOn = config.Machine
	n.limit = max(n.limit, n.visible)
	p := &process{node: n, core: core.New(config, n.state), forcedSince: w.now, mayLowerTo: maxNodes}
	p.noteStart()
	if !w.elected && n.index > 0 {
		p.configured = w.nodes[0].address
	}
	n.process, n.disturbed = p, w.now
	w.checkEvidence(p)
	w.oracle.forced = w.oracle.forced || force
	p.tick()
}

// lacksEvidence reports whether a start cannot be told from one after a restore, or after a failure of the volume.
func (n *node) lacksEvidence(m core.Machine) bool {
	wasBuffering := n.state.Boot != "" && n.buffers
	return m.Files == "" || n.ranOn.Files == "" || wasBuffering && (m.Mount == "" || n.ranOn.Mount == "")
}

// append appends records to the log.
func (n *node) append(records []record) {
	n.log = append(n.log, records...)
	if n.options.flushed {
		n.durable = n.end()
	}
	n.setLimit(n.limit)
}

// isRunning reports whether the node has a process that takes part.
func (n *node) isRunning() bool { return n.process != nil && !n.process.paused && !n.process.leaving }
