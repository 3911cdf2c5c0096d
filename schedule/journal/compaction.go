package journal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/message"
)

const (
	// minReplay is the number of changes between two snapshots of a small state.
	minReplay = 8192
	// messageCost is the number of changes that a message counts as, because a replay reads it by system calls. Without
	// it, a growing number of timers would never cause a snapshot (BenchmarkTimers).
	messageCost = 8
	// rowBytes and recordBytes estimate the size of a row in a snapshot, and of a journal record with one change.
	rowBytes, recordBytes = 48, 200
	// maxCompactionWait limits the time for which retention waits for replicas.
	maxCompactionWait = 3 * time.Second
)

// compaction has the figures that decide when the state is appended again.
type compaction struct {
	rows, live int64 // number of rows, and the bytes that it takes to append them again
	changes    int64 // that a replay would read
	start, end int64 // physical offsets of the last snapshot, and after the last write
	// A round of compaction covers the log below the physical offset round. It has appended copied bytes.
	round, copied int64
	priority      warmlog.Priority // the lowest one of writes; above Ordinary during a snapshot or compaction
}

// keepHeadroom reserves the disk space for a compaction.
func (s *State) keepHeadroom() {
	bytes := int64(0)
	if s.head.Floor != noFloor {
		bytes = s.live + int64(len(s.tables))*maxKeyBytes + min(s.j.store.SegmentSize()/16, 64<<10)
	}
	s.j.store.SetHeadroom(bytes)
}

func (c *compaction) count(r Row, sign int64) {
	c.rows += sign
	if c.live += sign * rowBytes; r.size > 0 {
		c.live += sign * (r.size + recordBytes)
	}
}

// Attached returns the record that is attached to a row. It returns nil if the record is lost, or if the queue in its
// PropTopic and PropQueue was deleted after the [State.Stamp] in Row.Value. Above the high watermark it fails with
// [warmlog.ErrBeyond].
func (s *State) Attached(r Row) (*message.View, error) {
	if _, visible := s.j.store.Bounds(); r.body >= visible {
		return nil, fmt.Errorf("waiting message at %d: %w", r.body, warmlog.ErrBeyond)
	}
	v, _, err := s.j.store.Record(r.body, nil)
	if errors.Is(err, warmlog.ErrCorrupt) || errors.Is(err, warmlog.ErrGone) {
		s.j.logger.Error("a waiting message is lost", "error", err)
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	queue, _ := strconv.Atoi(string(v.Property(PropQueue))) // the delivery reports an invalid one
	if s.Generation(string(v.Property(PropTopic)), int32(queue)) > r.Value {
		return nil, nil
	}
	return &v, nil
}

// snapshot appends all rows, and then moves the start of replays to them.
func (s *State) snapshot(ctx context.Context) error {
	defer func(p warmlog.Priority) { s.priority = p }(s.priority)
	s.priority = max(s.priority, warmlog.Urgent)
	_, first, err := s.append(ctx, s.head, nil, nil)
	if err != nil {
		return err
	}
	var changes []Change
	left := s.rows
	for k, t := range s.tables {
		for r := range t.All() {
			changes, left = append(changes, Change{Key: k, Row: r}), left-1
			for len(changes) == s.MaxChanges() || left == 0 && len(changes) > 0 {
				n, _, err := s.append(ctx, s.head, nil, changes)
				if err != nil {
					return err
				}
				changes = slices.Delete(changes, 0, n)
			}
		}
	}
	if err := s.advance(ctx, first.QueueOffset, first.PhysicalOffset); err != nil {
		return err
	}
	s.start, s.changes = first.PhysicalOffset, s.rows
	return nil
}

// advance appends a record with the place of the last snapshot, and the floor that results from it.
func (s *State) advance(ctx context.Context, start, physical int64) error {
	h := header{Floor: noFloor, Start: start, Token: s.head.Token}
	for k, t := range s.tables {
		if k.Kind != Levels {
			h.Floor = min(h.Floor, physical)
		}
		for r := range t.All() {
			if r.size > 0 {
				h.Floor = min(h.Floor, r.body)
			}
		}
	}
	_, _, err := s.append(ctx, h, nil, nil)
	s.keepHeadroom()
	return err
}

// target returns the physical offset below which the log is to be freed, or 0. See [warmlog.Replica.SetCompactor].
func (s *State) target(below int64, forced bool, end int64) int64 {
	segment := s.j.store.SegmentSize()
	switch {
	case below == 0 && end-s.head.Floor > 2*segment+4*s.live:
		// The floor follows the end of the log, because slaves cannot raise it.
		return end - segment
	case below <= s.head.Floor:
		return 0
	case forced && below > s.round:
		// Copies do not shrink a log of waiting messages. A round must free as many bytes of other records as it appends.
		if end-max(s.round+s.copied, s.head.Floor+s.live) < s.live {
			return 0
		}
		s.round, s.copied = end, 0
	}
	return below
}

// compact raises the floor by appending the attachments and rows below it again. Deliveries continue between its steps.
func (j *Journal) compact(ctx context.Context, below int64, forced bool) error {
	ids, priority := map[Key][]int64{}, warmlog.Urgent
	if below > 0 { // the deleted segment restores the headroom
		priority = warmlog.Compacting
	}
	err := j.Do(ctx, func(s *State) error {
		if below = s.target(below, forced, max(s.end, j.store.Ends().Written)); below == 0 {
			return nil
		}
		for k, t := range s.tables {
			for r := range t.All() {
				if r.size > 0 && r.body < below {
					ids[k] = append(ids[k], r.ID)
				}
			}
		}
		return nil
	})
	if err != nil || below == 0 {
		return err
	}
	var end int64
	step := func(f func(*State) error) error {
		return j.Do(ctx, func(s *State) error {
			before := max(s.end, j.store.Ends().Written)
			s.priority = priority
			defer func() { s.priority, s.copied, end = warmlog.Ordinary, s.copied+max(0, s.end-before), s.end }()
			return f(s)
		})
	}
	for k, list := range ids {
		slices.Sort(list) // about the order of the log
		for _, id := range list {
			if err := step(func(s *State) error { return s.move(ctx, k, id) }); err != nil {
				return err
			}
		}
	}
	err = step(func(s *State) error {
		if s.start < below {
			return s.snapshot(ctx)
		}
		return s.advance(ctx, s.head.Start, s.start)
	})
	if err == nil {
		err = j.store.Flush(ctx, end)
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, maxCompactionWait)
	defer cancel()
	return j.store.Await(ctx, func() bool { return j.store.Ends().Visible >= end })
}

// move appends the attachment of a row again.
func (s *State) move(ctx context.Context, k Key, id int64) error {
	r, ok := s.tables[k].Get(id)
	if !ok {
		return nil
	}
	v, err := s.Attached(r)
	if err != nil {
		return err
	}
	if v != nil {
		if err = s.Write(ctx, MessageOf(v), Change{Op: Attach, Key: k, Row: r}); !errors.Is(err, warmlog.ErrInvalid) {
			return err
		}
		s.j.logger.Error("a waiting message is invalid and is dropped", "offset", r.body, "error", err)
	}
	return s.Write(ctx, nil, Change{Op: Delete, Key: k, Row: Row{ID: id}})
}
