package retention

import (
	"context"
	"math"

	"github.com/warmlog/warmlog/internal/store/keyvalue"
	"github.com/warmlog/warmlog/internal/store/work"
)

// Only a master raises the keep point of the journal, by records that a full slave cannot store. Two things keep such a
// slave from waiting for ever: the master raises the keep point as the log grows, and it tells the slave its keep
// point.
//
// The log of a slave can also begin above the keep point. It could not wait for the others (see copies.go), and has
// deleted waiting work whose copies were then removed with an abandoned epoch. It would lose that work as the next
// master. So the master raises the keep point to the beginning of each slave's log, which gives the slave new copies.

// SetLatestSlaveBegin sets the function that [Manager.LatestSlaveBegin] calls.
func (m *Manager) SetLatestSlaveBegin(begin func() int64) { m.latestSlaveBegin.Store(&begin) }

// LatestSlaveBegin returns a physical offset below which a connected slave lacks records of this log, or 0.
func (m *Manager) LatestSlaveBegin() int64 {
	if begin := m.latestSlaveBegin.Load(); begin != nil {
		return (*begin)()
	}
	return 0
}

// FollowEnd makes RetentionLoop raise the keep point of a master's journal if that is far behind the end of the log or
// below the log of a slave, as each run does. It deletes nothing, and does not block.
func (m *Manager) FollowEnd() {
	select {
	case m.grown <- struct{}{}:
	default:
	}
}

func (m *Manager) followEnd(ctx context.Context) {
	if m.paused.Load() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.raiseKeepPoints(ctx)
}

// raiseKeepPoints lets the keep points of a master follow the end of its log. A failure matters once it keeps a
// segment: see keepForJournal.
func (m *Manager) raiseKeepPoints(ctx context.Context) {
	_ = m.compactJournal(ctx, 0, false)
	if o := &m.options; o.Tables.IsUsed() && o.Host.IsMaster() {
		_ = o.Tables.Follow(ctx, m.LatestSlaveBegin())
	}
}

// releaseTables makes a master copy the values in the oldest segment, as far as the reason of a plan is worth that.
func (r *run) releaseTables(ctx context.Context, f *findings, p plan) error {
	o := &r.options
	if !o.Tables.IsUsed() || !o.Host.IsMaster() {
		return nil
	}
	patience := keyvalue.ForAge
	switch {
	case p.forced || p.isWithinLimits() && f.needsSpace():
		patience = keyvalue.ForSpace
	case p.isWithinLimits():
		patience = keyvalue.Unhurried
	}
	return o.Tables.Release(ctx, f.oldest.end(), patience)
}

// KeepPoint returns a physical offset below which the visible log of a master has no record that its journal or its
// tables need, or 0 if that is unknown.
func (m *Manager) KeepPoint(ctx context.Context) int64 {
	visible := m.options.Log.Max() // first: later work lies above it
	var j journal
	if !m.options.Host.IsMaster() || m.readKeepPoint(ctx, &j) != nil {
		return 0
	}
	return min(j.lowest(), visible)
}

// SetMastersKeepPoint gives a slave the result of its master's KeepPoint, or 0. It counts while the slave's own is
// lower.
//
// The slave may then delete work whose copies it has not received. These are below the master's high watermark: they
// are confirmed by other nodes, or the master waits for none. A take-over copies them first, or needs force.
func (m *Manager) SetMastersKeepPoint(keepPoint int64) { m.mastersKeepPoint.Store(keepPoint) }

// readRecorded sets the keep points that a log has which ends at a physical offset.
func (m *Manager) readRecorded(ctx context.Context, j *journal, logEnd int64) (err error) {
	o := &m.options
	if j.keepPoint, j.exists, err = o.Host.JournalKeepPoint(ctx, logEnd); err == nil {
		j.ofTables, err = o.Tables.KeepPoint(ctx, logEnd)
		j.hasTables = j.ofTables != work.Nothing
	}
	return err
}

// readKeepPoint sets the keep points that count for this node.
func (m *Manager) readKeepPoint(ctx context.Context, j *journal) error {
	o := &m.options
	err := m.readRecorded(ctx, j, math.MaxInt64)
	switch ofMaster := m.mastersKeepPoint.Load(); {
	case err != nil:
	case !o.Host.IsMaster():
		j.keepPoint, j.ofTables = max(j.keepPoint, ofMaster), max(j.ofTables, ofMaster)
	case o.Work != nil:
		j.addHolders(ctx, o.Work)
	}
	return err
}
