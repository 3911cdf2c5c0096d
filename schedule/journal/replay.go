package journal

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/message"
)

// load replays the journal from the last snapshot. If a record is corrupt, it replays all records that the log still has,
// because earlier ones may have the same rows.
func (j *Journal) load(ctx context.Context, term int64) (*State, error) {
	empty := func() *State { return &State{j: j, term: term, tables: map[Key]*Table{}, head: header{Floor: noFloor}} }
	end, err := j.store.QueueEnd(ctx, warmlog.JournalTopic, changeQueue)
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		return empty(), nil
	} else if err != nil {
		return nil, err
	}
	last, s := empty(), empty()
	if _, err := last.replay(ctx, end-1); err != nil {
		return nil, err
	}
	corrupt, err := s.replay(ctx, last.head.Start)
	if corrupt != nil && err == nil {
		j.logger.Error("a corrupt journal record is skipped: its messages may be repeated or lost", "error", corrupt)
		s = empty()
		_, err = s.replay(ctx, 0)
	}
	if err == nil {
		err = s.findRestarted(ctx)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// findRestarted finds the positions in queues that begin at 0 again without a deletion. That happens at a slave that joined
// after all their messages had expired. The old positions would skip new messages.
func (s *State) findRestarted(ctx context.Context) error {
	store := s.j.store
	if store.Ends().Min == 0 {
		return nil
	}
	if err := store.Dispatch(ctx); err != nil {
		return err
	}
	s.dropDeleted()
	for k, t := range s.tables {
		if position, _ := t.First(); k.Kind != Cursors && k.Kind != Levels || position.Value == 0 {
			continue
		}
		low, high, err := store.QueueBounds(ctx, k.Topic, k.QueueID)
		if err != nil && !errors.Is(err, warmlog.ErrUnknownQueue) {
			return err
		}
		restarted := high == 0
		if low == 0 && high > 0 {
			for v, err := range store.Messages(ctx, k.Topic, k.QueueID, 0) {
				if err != nil && !errors.Is(err, warmlog.ErrCorrupt) {
					return err
				}
				restarted = err == nil && v.QueueOffset() == 0 && v.PhysicalOffset() >= s.end
				break
			}
		}
		if restarted {
			leases, completed := k, k
			leases.Kind, completed.Kind = Leases, Completed
			s.resets = append(s.resets, Change{Op: Clear, Key: leases}, Change{Op: Clear, Key: completed}, Change{Key: k})
		}
	}
	return nil
}

// replay applies the records from a queue offset on. It skips corrupt ones, and returns the error of the last.
func (s *State) replay(ctx context.Context, from int64) (corrupt, _ error) {
	s.dropDeleted()
	first := true
	for v, err := range s.j.store.Messages(ctx, warmlog.JournalTopic, changeQueue, from) {
		if err == nil {
			if first {
				s.start, first = v.PhysicalOffset(), false
			}
			s.end, err = v.PhysicalOffset()+int64(v.Size()), s.replayRecord(v)
		}
		if errors.Is(err, warmlog.ErrCorrupt) {
			corrupt = err
		} else if err != nil && !errors.Is(err, warmlog.ErrGone) {
			return nil, err
		}
	}
	return corrupt, nil
}

func (s *State) replayRecord(v *message.View) error {
	h, changes, err := decode(v.Body())
	if err != nil {
		return fmt.Errorf("record at %d: %w", v.PhysicalOffset(), err)
	}
	if s.head = h; h.Message == 0 {
		s.apply(changes, 0, 0)
		return nil
	}
	next, err := s.recordAfter(v)
	if errors.Is(err, warmlog.ErrBeyond) {
		return nil
	}
	// The records of one append have one store time.
	if err == nil && next.StoreTimestamp() == v.StoreTimestamp() && fingerprint(MessageOf(&next)) == h.Message {
		s.apply(changes, next.PhysicalOffset(), int64(next.Size()))
	}
	return err
}

// recordAfter returns the record that follows another one, maybe in the next segment.
func (s *State) recordAfter(v *message.View) (next message.View, err error) {
	at := v.PhysicalOffset() + int64(v.Size())
	next, s.buf, err = s.j.store.Record(at, s.buf)
	if err == nil || errors.Is(err, warmlog.ErrBeyond) {
		return next, err
	}
	var head [message.BlankSize]byte
	if _, err := s.j.store.ReadRaw(at, head[:]); err != nil {
		return next, err
	}
	if size, magic := message.Size(head[:]); magic == message.MagicBlank {
		next, s.buf, err = s.j.store.Record(at+int64(size), s.buf)
	}
	return next, err
}
