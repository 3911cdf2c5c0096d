package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/readers"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/internal/store/work"
)

// reader is a group that can lose messages of a queue.
type reader struct {
	queue     view.Queue
	group     string
	next      int64 // queue offset
	taken     int64 // see work.Position
	isImplied bool  // see readers.Reader
}

// Position is the place at which a group goes on reading a queue.
type Position struct {
	Queue     view.Queue
	Group     string
	Next      int64 // queue offset; that of a work queue lies after the messages that wait for their acknowledgement
	IsImplied bool  // see readers.Reader
}

// errPaused is the error of Positions before Resume.
var errPaused = errors.New("retention is paused")

// Positions returns the positions of all known groups, except in the topics of accepted work. It waits for a run that
// is under way, so that Limits.Readers is never called concurrently. That run can wait for slaves, so Positions calls
// meanwhile once a second. took is the time without that wait.
func (m *Manager) Positions(ctx context.Context, meanwhile func()) (_ []Position, took time.Duration, _ error) {
	if m.paused.Load() { // the user may still be loading what Limits.Readers returns
		return nil, 0, errPaused
	}
	for !m.mu.LockUnless(time.After(time.Second)) {
		meanwhile()
	}
	defer m.mu.Unlock()
	began, ledger := time.Now(), m.options.Work
	r := &run{Manager: m, applied: m.limits.Load(), needsGroups: true, allNodeGroups: m.options.AllNodeGroups}
	listed, _, err := r.listReaders(ctx, func(topic string) bool { return ledger == nil || !ledger.IsHeld(topic) })
	all := make([]Position, len(listed))
	for i, one := range listed {
		all[i] = Position{one.queue, one.group, one.next + one.taken, one.isImplied}
	}
	return all, time.Since(began), err
}

// listReaders returns the groups in the queues of some topics, queue by queue, and whether those of the journal are
// among them.
func (r *run) listReaders(ctx context.Context, selects func(topic string) bool) ([]reader, bool, error) {
	workQueues, groupsKnown, err := r.inspectGroups(ctx)
	if err != nil {
		return nil, false, fmt.Errorf("read the positions of groups: %w", err)
	}
	r.hasWorkQueues = len(workQueues) > 0
	if r.Limits().Readers == nil && r.options.NodeGroups == nil && !r.hasWorkQueues {
		return nil, groupsKnown, nil
	}
	var names []consumequeue.Named
	for q := range r.options.Queues.Each {
		if selects(q.Topic()) {
			names = append(names, q.Name())
		}
	}
	// readers.List sorts and searches by queue id, so this order saves it both time and cache misses.
	slices.SortFunc(names, func(a, b consumequeue.Named) int { return cmp.Compare(a.ID, b.ID) })
	list, err := r.askReaders(names, workQueues)
	if err != nil {
		return nil, false, err
	}
	all := make([]reader, 0, len(names))
	for _, name := range names {
		q, exists := r.options.Queues.Find(name.Topic, name.ID)
		for one := range list[name.Topic].Of(name.ID) {
			if exists && !one.IsDuplicate {
				all = append(all, reader{q, one.Group, one.Offset, one.Taken, one.IsImplied})
			}
		}
	}
	return all, groupsKnown, nil
}

// askReaders returns the groups of some queues from all sources. It calls the user.
func (r *run) askReaders(queues []consumequeue.Named, workQueues []work.Position) (readers.List, error) {
	list, named, ofNode := readers.List{}, r.Limits().Readers, r.options.NodeGroups
	if r.allNodeGroups != nil {
		ofNode = r.allNodeGroups
	}
	for _, p := range workQueues {
		list.Add(readers.Journal, p)
	}
	err := r.callUser(func() {
		for _, q := range queues {
			list.Ask(readers.Named, named, q.Topic, q.ID)
			list.Ask(readers.Node, ofNode, q.Topic, q.ID)
		}
	})
	if err != nil { // after Close, the function above may still add to the list
		return nil, err
	}
	return list, nil
}

// inspectGroups returns the positions of the groups in the journal, and whether they are known.
func (r *run) inspectGroups(ctx context.Context) (positions []work.Position, known bool, err error) {
	o := &r.options
	if r.replayed != nil {
		return *r.replayed, true, nil
	}
	isMaster := o.Host.IsMaster()
	isNeeded := isMaster || r.applied.KeepUnread || r.needsGroups // a slave has to replay the journal for them
	if o.Work == nil || !isNeeded {
		return nil, false, nil
	}
	j := o.Work.Journal()
	if j == nil {
		return nil, false, nil
	}
	positions, err = j.Positions(ctx)
	if errors.Is(err, health.ErrClosed) { // the scheduler or the store; the next step notices the latter
		return nil, false, nil
	}
	if err != nil && !isMaster && !r.applied.KeepUnread { // the limits must still apply
		return nil, false, ctx.Err()
	}
	if err == nil && !isMaster {
		r.replayed = &positions
	}
	return positions, true, err
}
