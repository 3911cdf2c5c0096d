package warmlog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
	"sync"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/checkpoint"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// deletionState is the [statelog.State] of the deletions in a writable store, and the source of Events.Deleted.
//
// Dispatch applies a deletion record when it passes it, and a truncation takes it back, because the queues depend on
// both. So the reader usually finds each record applied. It finds work if a record was corrupt when dispatch passed it,
// if RocketMQ has dispatched it, or if the snapshot is lost.
type deletionState struct {
	s      *Store
	reader statelog.Reader
	job    wake.Job

	mu     sync.Mutex // held without another lock; guards the following fields
	missed []Deletion // their queues still have the deleted messages
	due    []Deletion // for Events.Deleted
	// claims has the positions of the records whose callers report the event.
	claims map[int64]claim
}

// claim is the progress of a deletion whose caller reports the event.
type claim uint8

const (
	claimWritten  claim = iota // readers do not see it yet
	claimApplied               // they do
	claimReported              // they do not, but the caller has reported it
)

func (d *deletionState) open(s *Store) {
	d.s, d.job, d.claims = s, wake.NewJob(), map[int64]claim{}
	if !s.readOnly {
		d.reader.Follow(s.states, work.DeletionQueue, d, "deletion record skipped; its messages may be shown again")
	}
}

// Restore implements [statelog.State]. The tombstones are their own snapshot.
func (d *deletionState) Restore(context.Context) (from int64) { return d.s.tombstones.Newest() }

// Apply implements [statelog.State].
func (d *deletionState) Apply(v *message.View) error {
	list, err := tombstone.Decode(v)
	if err != nil {
		return statelog.ErrMalformed
	}
	if list = d.s.unapplied(list); len(list) > 0 {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.missed = append(d.missed, list...)
		d.job.Request()
	}
	return nil
}

// Snapshot implements [statelog.State].
func (d *deletionState) Snapshot(statelog.Mark) func(context.Context) error {
	return func(context.Context) error { return d.s.whileOpen(d.s.tombstones.Save) }
}

// syncDeletions is tombstone.Options.Sync. Recovery syncs the log itself.
func (s *Store) syncDeletions(to int64) error {
	if s.appender == nil {
		return nil
	}
	return s.appender.Commit(context.Background(), to)
}

// needsTombstones returns tombstone.Options.AreNeeded. The offsets of a node need the tombstones until they are saved,
// or its groups would continue a topic that was created again at the offsets of the deleted one.
func (s *Store) needsTombstones() func() bool {
	if s.groups == nil {
		return sync.OnceValue(s.hasOffsetsOfNode)
	}
	return func() bool { return s.states == nil || !s.states.IsSaved(work.OffsetQueue) }
}

// hasOffsetsOfNode reports whether a node has left offsets.
func (s *Store) hasOffsetsOfNode() bool {
	if _, err := os.Stat(s.paths.Carried(work.OffsetQueue)); err == nil {
		return true
	}
	file, _, err := tables.LoadOffsets(s.paths.Offsets())
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	source, _ := file.Source()
	return source != nil
}

// unapplied removes the tombstones from a list that are in effect.
func (s *Store) unapplied(list []Deletion) []Deletion {
	return slices.DeleteFunc(list, func(one Deletion) bool {
		return s.tombstones.Below(one.Topic, one.QueueID) >= one.Position || one.Position < s.log.Min()
	})
}

// run applies the missed deletions and reports the events, until ctx ends.
func (d *deletionState) run(ctx context.Context) {
	mayLackSome := d.s.recovered.Plan.Adopting || d.s.tombstones.IsEmpty()
	if mayLackSome && d.s.queues.Get(JournalTopic, work.DeletionQueue) != nil {
		d.job.Request()
	}
	d.job.Run(ctx, func() {
		_ = d.reader.CatchUp(ctx) // retention tries again, and reports the error
		d.mu.Lock()
		missed, due := d.missed, d.due
		d.missed, d.due = nil, nil
		d.mu.Unlock()
		d.s.reportDeleted(due)
		if err := d.s.applyMissed(ctx, missed); err != nil && ctx.Err() == nil {
			d.s.options.Logger.Warn("cannot apply a deletion record; its messages are shown", "error", err)
			d.reader.Rewind()
		}
	})
}

// applyMissed applies deletion records below the dispatched offset, for which it builds their queues again.
func (s *Store) applyMissed(ctx context.Context, missed []Deletion) error {
	if len(missed) == 0 {
		return nil
	}
	err := s.whileAlone(func() error {
		x := s.checkpoints.Exclusive()
		defer x.Release()
		missed = s.unapplied(missed)
		// The scan applies the records, unless a truncation has removed them.
		err := s.rebuildQueues(ctx, x, s.tombstones.Unrecorded(missed))
		if err != nil || s.Role() != getmessage.Master {
			return err
		}
		return s.dispatch.Renumber(ctx)
	})
	if err == nil {
		s.reportDeleted(missed)
	}
	return err
}

// rebuildQueues gives queues other tombstones, and builds them again from the log. The caller has the store alone.
func (s *Store) rebuildQueues(ctx context.Context, x checkpoint.Exclusive, list []Deletion) error {
	if err := s.appender.Commit(ctx, math.MaxInt64); err != nil {
		return err
	}
	return s.dispatch.ReplaceTombstones(ctx, list, func() error {
		x.RequestFullSync()
		return x.Save(ctx)
	})
}

// reportDeleted calls Events.Deleted. The caller holds no lock.
func (s *Store) reportDeleted(list []Deletion) {
	for _, one := range list {
		if one.QueueID != AllQueues {
			s.options.Events.Deleted(one)
		}
	}
}

// applied is dispatch.Options.Deleted.
func (d *deletionState) applied(list []Deletion) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch c, isClaimed := d.claims[list[0].Position]; {
	case !isClaimed:
		d.due = append(d.due, list...)
		d.job.Request()
	case c == claimReported:
		delete(d.claims, list[0].Position)
	default:
		d.claims[list[0].Position] = claimApplied
	}
}

// claim leaves the event for the tombstones of a record to a caller of release, so that it precedes the return of
// DeleteTopic.
func (d *deletionState) claim(list []Deletion) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(list) > 0 {
		d.claims[list[0].Position] = claimWritten
	}
}

// release returns those of some claimed tombstones that the caller must report now. The others are reported if they
// take effect.
func (d *deletionState) release(list []Deletion, isConfirmed bool) (due []Deletion) {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := map[int64]claim{}
	for _, one := range list {
		if _, ok := before[one.Position]; !ok {
			before[one.Position] = d.claims[one.Position]
			delete(d.claims, one.Position)
		}
		isApplied := before[one.Position] == claimApplied
		if isConfirmed && !isApplied {
			d.claims[one.Position] = claimReported
		}
		if isConfirmed || isApplied {
			due = append(due, one)
		}
	}
	return due
}

// A store can have tombstones without a record. Those travel beside the log, so nodes can disagree on them after a
// fail-over. The rest of this file is for them.

// ApplyDeletions implements [parts.Follower].
func (s inner) ApplyDeletions(list []Deletion) error {
	var news []Deletion
	err := s.whileOpen(func() (err error) {
		news, err = s.applyDeletions(list)
		return err
	})
	for _, one := range news {
		s.options.Events.Deleted(one)
	}
	return err
}

// applyDeletions is ApplyDeletions without the event. It returns the deletions that are new. The caller has passed the
// gate.
func (s *Store) applyDeletions(list []Deletion) ([]Deletion, error) {
	if s.Role() != getmessage.Slave {
		return nil, fmt.Errorf("%w: the store is the master", ErrRole)
	}
	var news []Deletion
	for _, one := range list {
		if !trim.IsQueueName(one.Topic, one.QueueID) {
			return nil, fmt.Errorf("%w: deletion of %.300q/%d", ErrInvalid, one.Topic, one.QueueID)
		}
		known, ok := s.tombstones.Lookup(one.Topic, one.QueueID)
		known = max(known, s.tombstones.Written().Below(one.Topic, one.QueueID))
		isKnown := (ok || known > 0) && known >= one.Position
		if isKnown || one.Position < s.log.Min() { // a tombstone below the log has expired here
			continue
		}
		if end := s.appender.End(); one.Position < end {
			const format = "%w: deletion of %s/%d at %d, the log ends at %d"
			return nil, fmt.Errorf(format, commitlog.ErrDiscontinuous, one.Topic, one.QueueID, one.Position, end)
		}
		news = append(news, one)
	}
	if len(news) == 0 {
		return nil, nil
	}
	if err := s.dispatch.AddTombstones(news); err != nil {
		return nil, err
	}
	return news, nil
}

// ReplaceTombstones implements [parts.Follower].
func (s inner) ReplaceTombstones(ctx context.Context, list []Deletion) error {
	var abandoned, missed []Deletion
	for _, one := range list {
		if !trim.IsQueueName(one.Topic, one.QueueID) || one.Position < 0 {
			return fmt.Errorf("%w: deletion of %.300q/%d at %d", ErrInvalid, one.Topic, one.QueueID, one.Position)
		}
		if own := s.tombstones.Below(one.Topic, one.QueueID); own < one.Position {
			missed = append(missed, one)
		} else if own > one.Position {
			one.Position = own
			abandoned = append(abandoned, one)
		}
	}
	replace := func() error {
		x, err := s.holdFollower()
		if err != nil {
			return err
		}
		defer s.releaseFollower(x)
		// The log does not tell where a restored queue continues whose messages have all expired.
		if err := layout.ForgetNumbered(s.paths); err != nil {
			return err
		}
		return s.rebuildQueues(ctx, x, list)
	}
	var err error
	if s.groups != nil {
		err = s.groups.WithdrawDeletions(abandoned, replace)
	} else {
		err = replace()
	}
	if err == nil {
		s.reportDeleted(missed)
	}
	return err
}
