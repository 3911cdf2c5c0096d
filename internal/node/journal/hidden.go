package journal

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// A master that waits for slaves can have records above the high watermark from an earlier term, or from an earlier
// Journal. No queue has them yet, but they precede all that it appends.

// runHidden applies the records after those that the replay has found in the queue.
func (r *replay) runHidden(ctx context.Context) error {
	first := r.next
	r.readsHidden = true
	_, err := r.applyAll(ctx, r.s.j.parts.States.Written(ctx, changeQueue, r.next))
	r.hasHidden = r.next != first
	return err
}

// hiddenAfter is recordAfter above the high watermark.
func (s *State) hiddenAfter(ctx context.Context, v *message.View) (next message.View, at int64, err error) {
	for found, err := range s.j.parts.Queues.Hidden(ctx, v.PhysicalOffset()+int64(v.Size())) {
		if err != nil {
			return next, 0, err
		}
		return *found, found.PhysicalOffset(), nil
	}
	return next, 0, warmlog.ErrBeyond
}

// errAhead is the error of a journal that refers to hidden messages. That happens if a power cut has set the high
// watermark back.
var errAhead = fmt.Errorf("%w: groups have received messages that the slaves must confirm again", parts.ErrTooFew)

// checkCursors returns errAhead if a cursor is beyond the visible end of its queue. The journal then waits for the
// hidden records.
func (s *State) checkCursors(ctx context.Context) error {
	store := s.j.store
	for k, t := range s.tables {
		if k.Kind != Cursors && k.Kind != Levels {
			continue
		}
		end, err := store.QueueEnd(ctx, k.Topic, k.QueueID)
		if err != nil && !errors.Is(err, warmlog.ErrUnknownQueue) {
			return err
		}
		if cursor, _ := t.First(); cursor.Value > end {
			if s.j.awaited = (awaited{s.term, s.end}); s.j.awaited.lasts(store) {
				return errAhead
			}
		}
	}
	return nil
}

// awaited is a physical offset that the high watermark must reach before the journal of a term is used.
type awaited struct{ term, end int64 }

func (a awaited) lasts(store *warmlog.Store) bool {
	_, visible := store.Bounds()
	return a.term == parts.Of(store).Term() && visible < a.end
}
