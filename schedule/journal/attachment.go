package journal

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/work"
	"github.com/warmlog/warmlog/message"
)

// Properties with the destination of a waiting message. Source: MessageConst.
const (
	PropTopic = "REAL_TOPIC"
	PropQueue = "REAL_QID"
)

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
		m := MessageOf(v)
		m.QueueID = work.CopyQueue
		if err = s.Write(ctx, m, Change{Op: Attach, Key: k, Row: r}); !errors.Is(err, warmlog.ErrInvalid) {
			return err
		}
		s.j.logger.Error("a waiting message is invalid and is dropped", "offset", r.body, "error", err)
	}
	return s.Write(ctx, nil, Change{Op: Delete, Key: k, Row: Row{ID: id}})
}
