package retention

import "context"

// Only a master raises the keep point of the journal, by records that a full slave cannot store. Two things keep such a
// slave from waiting for ever: the master raises the keep point as the log grows, and it tells the slave its keep
// point.

// FollowEnd makes RetentionLoop raise the keep point of a master's journal if that is far behind the end of the log, as
// each run does. It deletes nothing, and does not block.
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
	_ = m.compactJournal(ctx, 0, false) // a failure matters once it keeps a segment: see keepForJournal
}

// KeepPoint returns a physical offset below which the visible log of a master has no record that its journal needs, or
// 0 if that is unknown.
func (m *Manager) KeepPoint(ctx context.Context) int64 {
	visible := m.options.Log.Max() // first: later work lies above it
	var j journal
	if !m.options.Host.IsMaster() || m.readKeepPoint(ctx, &j) != nil {
		return 0
	}
	if !j.exists {
		return visible
	}
	return min(j.keepPoint, visible)
}

// SetMastersKeepPoint gives a slave the result of its master's KeepPoint, or 0. It counts while the slave's own is
// lower.
//
// The slave may then delete work whose copies it has not received. These are below the master's high watermark: they
// are confirmed by other nodes, or the master waits for none. A take-over copies them first, or needs force.
func (m *Manager) SetMastersKeepPoint(keepPoint int64) { m.mastersKeepPoint.Store(keepPoint) }

// readKeepPoint sets the keep point of a journal, and whether it exists.
func (m *Manager) readKeepPoint(ctx context.Context, j *journal) (err error) {
	o := &m.options
	j.keepPoint, j.exists, err = o.Host.JournalKeepPoint(ctx)
	switch {
	case err != nil:
	case !o.Host.IsMaster():
		j.keepPoint = max(j.keepPoint, m.mastersKeepPoint.Load())
	case o.Work != nil:
		j.addHolders(ctx, o.Work)
	}
	return err
}
