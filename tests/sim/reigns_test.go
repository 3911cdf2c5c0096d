//go:build linux

package sim_test

import (
	"math"
	"os"
	"slices"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// The simulation watches the logs of the nodes, to know which records a fault has really removed. It notes which master
// has written each part of a log, and how much of that the next master has when it begins.

// reign is the time in which one process is the master of one epoch.
type reign struct {
	period
	machine *machine
	history positions.History
	// These are physical offsets. It has written the log from start to end, and synced it up to durable.
	start, end, durable int64
	// intact is the offset up to which the disk of its machine must still have its records.
	intact int64
	// kept is the offset up to which all later masters have its records.
	kept int64
	// isDisputed is set if another master lacks its whole epoch, or the reverse. Either of them may prevail.
	isDisputed bool
	// isClosed is set once all nodes have had its outcome on disk.
	isClosed bool
	// hasEndedFull is set if the disk may have had no space for the progress that the master had in memory.
	hasEndedFull bool
	// skipsTopics is the first offset of its log if it has begun with the condition ages-unknown, and otherwise 0.
	skipsTopics int64
	// base is the end of the log that it has inherited. transcript is nil unless the run has tables.
	base       origin
	transcript *transcript
}

// origin names the end of a record, or of a log. Its reign is nil if that is unknown.
type origin struct {
	reign *reign
	end   int64
}

func (o origin) isLost() bool { return o.reign != nil && (o.reign.isDisputed || o.end > o.reign.kept) }

// stage is a period in which the log of a running node may have had a certain end.
type stage struct {
	period
	origin
}

// answerTime is the time that a client may take to note an answer, in which the log of the node can be truncated.
const answerTime = 100 * time.Millisecond

func (p *process) logHistory() positions.History { return parts.Of(p.Store()).Replication.History() }

// logEnd returns the physical offset after the last record of the node.
func (p *process) logEnd() int64 { return parts.Of(p.Store()).Appender.End() }

// lineage has the epochs of a log up to a physical offset, as of a time.
type lineage struct {
	history positions.History
	end     int64
	asOf    time.Time
}

// lineageOf returns the lineage of the log of the node up to a physical offset. A backup has no epochs, and a restored
// node learns none from a master that refuses it. It can still show records that the group has lost since the backup,
// so the simulation remembers their epochs.
func (p *process) lineageOf(end int64) lineage {
	history := p.logHistory()
	if len(history) == 0 && end <= p.restoredLog.end {
		return p.restoredLog
	}
	return lineage{history, end, time.Now()}
}

// originOf returns the origin of the bytes before a physical offset in the log of the node.
func (p *process) originOf(end int64) origin {
	epoch := p.lineageOf(end).history.At(end - 1).ID
	for _, g := range slices.Backward(p.r.reigns) {
		if g.history.Last().ID == epoch && g.start < end {
			return origin{g, end}
		}
	}
	return origin{nil, end}
}

// observe notes the present masters and the ends of all logs. It takes no lock, so it can run anywhere. It runs around
// each request and before each sync, so no node truncates its log unobserved.
func (r *run) observe() {
	now := time.Now()
	for _, m := range r.machines {
		m.observeRole()
	}
	for _, m := range r.machines {
		var end origin
		if p := m.process; p.isOpen() {
			end = p.originOf(p.logEnd())
			p.growth.note(end.end)
		}
		if last := len(m.stages) - 1; last >= 0 {
			if m.stages[last].origin == end {
				continue
			}
			m.stages[last].to = now.Add(answerTime)
		}
		m.stages = append(m.stages, stage{period{from: r.observed}, end})
	}
	r.observed = now
	if r.tables != nil {
		r.transcribe()
	}
}

// isOpen reports whether a process, which may be nil, has a node and lives.
func (p *process) isOpen() bool { return p != nil && p.Node != nil && !p.isDead }

func (m *machine) observeRole() {
	p := m.process
	leads := p.isOpen() && p.Store().Role() == getmessage.Master
	if m.reign != nil && (!leads || !m.reign.history.EndsLike(p.logHistory())) {
		m.reign.to, m.reign.hasEndedFull = time.Now(), m.isShortOfSpace()
		m.reign = nil
	}
	if !leads {
		return
	}
	if m.reign == nil {
		history := p.logHistory()
		m.reign = &reign{
			period: period{from: m.r.observed}, machine: m, history: history, intact: math.MaxInt64,
			start: max(parts.Of(p.Store()).Replication.AcceptedFrom(), history.Last().Start), kept: math.MaxInt64,
		}
		if _, err := os.Stat(layout.Store(m.dir).AgesUnknown()); err == nil {
			m.reign.skipsTopics = parts.Of(p.Store()).Log.Min()
		}
		m.reign.base = p.originOf(m.reign.start)
		m.r.addReign(m.reign)
	}
	m.reign.end, m.reign.durable = p.logEnd(), parts.Of(p.Store()).Appender.Durable()
}

// addReign notes what a new master lacks of its predecessors.
func (r *run) addReign(next *reign) {
	for i, former := range r.reigns {
		if former.isClosed {
			continue
		}
		end, hasEpoch := next.endOf(former)
		isRestart := i == len(r.reigns)-1 && former.machine == next.machine
		switch {
		case isRestart && (hasEpoch || r.isLone()): // it must lose nothing that its disk has
			former.kept = min(former.kept, max(end, former.start, former.intact))
		case hasEpoch:
			former.kept = min(former.kept, end)
		case !r.isLone():
			mayPrevail := !former.isDisputed && (former.end > former.start || former.to.IsZero())
			former.isDisputed, next.isDisputed = true, next.isDisputed || mayPrevail
		}
	}
	r.reigns = append(r.reigns, next)
}

// endOf returns the physical offset at which the epoch of another reign ends in the log with which this one began.
func (g *reign) endOf(other *reign) (end int64, hasEpoch bool) {
	id := other.history.Last().ID // empty for the log before the first epoch
	i := slices.IndexFunc(g.history, func(e positions.Epoch) bool { return e.ID == id })
	switch {
	case i < 0 && id != "":
		return 0, false
	case i+1 < len(g.history):
		return g.history[i+1].Start, true
	}
	return g.start, true
}

// endDisputes is called when all nodes follow one master, whose log has thus prevailed.
func (r *run) endDisputes() {
	r.observe()
	leader := r.leader()
	if leader == nil || leader.reign == nil {
		return
	}
	for _, g := range r.reigns {
		if !g.isClosed {
			_, hasEpoch := leader.reign.endOf(g)
			g.isDisputed = !hasEpoch && !r.isLone()
		}
	}
	leader.reign.kept = math.MaxInt64
}

// lacks reports whether the present master is sure to lack the byte before an origin. Unlike isLost, it does not count
// what an earlier master has lacked. It is for rules, which judge when all nodes follow that master.
func (r *run) lacks(o origin) bool {
	last := r.leader().reign
	if o.reign == nil || last == nil || o.reign == last {
		return false
	}
	end, hasEpoch := last.endOf(o.reign)
	// A backup can bring records back without their epoch.
	return hasEpoch && o.end > end || !hasEpoch && !r.isLone() && r.round.damaged == nil
}

// closeReigns is called when all nodes have the same log on disk. No later master can change what the former ones
// have lost.
func (r *run) closeReigns() {
	r.endDisputes()
	for _, g := range r.reigns {
		if lost := (origin{g, g.end}); !g.isClosed && g.end > g.start && lost.isLost() {
			r.note("%s has written epoch %d from %d to %d, which is kept up to %d (replaced as a whole: %v)",
				g.machine.name, g.history.Last().Number, g.start, g.end, min(g.kept, g.end), g.isDisputed)
		}
		if g.isClosed = !g.to.IsZero(); !g.isClosed {
			g.intact = math.MaxInt64
		}
	}
}

// loseUnsynced notes that the disk of a machine has lost the records that it had not synced.
func (m *machine) loseUnsynced() {
	for _, g := range m.r.reigns {
		if g.machine == m {
			g.intact = min(g.intact, g.durable)
		}
	}
}

// loseFrom notes that the disk of a machine may lose its records from a physical offset on.
func (m *machine) loseFrom(physical int64) {
	m.r.observe()
	for _, g := range m.r.reigns {
		if g.machine == m {
			g.intact = min(g.intact, physical)
		}
	}
}
