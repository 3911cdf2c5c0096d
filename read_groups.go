package warmlog

import (
	"context"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/message"
)

// The store of a node reports the messages that it hands to readers without a group: see parts.Groups.Read. It does so
// before the reader gets them, because the commit can follow at once.

// reportRead reports that a reader has passed from one offset to another, in a queue that begins at first. read may be
// nil.
func (s *Store) reportRead(read *generation.Generation, first, from, to int64) {
	if s.groups == nil || read == nil || to <= from {
		return
	}
	if from <= first { // no reader can get the earlier messages
		from = 0
	}
	s.groups.Read(read, from, to)
}

// reportBatch is reportRead for a reader that has got a batch with a MinOffset.
func (s *Store) reportBatch(
	ctx context.Context, req *getmessage.Request, read *generation.Generation, minOffset, from, to int64,
) {
	isAtMin := s.groups != nil && 0 < from && from == minOffset && from < to
	if isAtMin && !s.history.HasNoneBelow(ctx, req.Topic, req.QueueID, minOffset) {
		minOffset = 0
	}
	s.reportRead(read, minOffset, from, to)
}

// reportWait returns the callback for a long poll. It reports the messages that the filter has rejected meanwhile.
func (s *Store) reportWait(req *getmessage.Request, fn func(getmessage.Woken)) func(getmessage.Woken) {
	if s.groups == nil || req.Group != "" || req.Filter == nil {
		return fn
	}
	topic, id, from := req.Topic, req.QueueID, req.Offset
	return func(w getmessage.Woken) {
		if q, ok := s.view.Find(topic, id); ok {
			s.reportRead(q.Generation(), 0, from, w.Offset)
		}
		fn(w)
	}
}

// reportMessages returns the function that yields the messages of a queue from an offset on.
func (s *Store) reportMessages(
	ctx context.Context, q view.Queue, from int64, yield func(*message.View, error) bool,
) func(*message.View, error) bool {
	if s.groups == nil {
		return yield
	}
	read := q.Generation()
	// The iteration reports the error.
	first, _ := s.history.First(ctx, q.Topic(), q.ID(), 0, history.InArchive, history.AskNone)
	return func(v *message.View, err error) bool {
		if err == nil {
			s.reportRead(read, first, from, v.QueueOffset()+1)
		}
		return yield(v, err)
	}
}

// reportRecord reports a record that a reader of the log gets.
func (s *Store) reportRecord(ctx context.Context, v *message.View) {
	if s.groups == nil || !v.Queued() || s.tombstones.IsDeleted(v.Topic(), v.QueueID(), v.PhysicalOffset()) {
		return
	}
	if v.PhysicalOffset() >= s.dispatch.Offset() {
		_ = s.dispatch.Refresh(ctx) // the record can begin a queue; a writable store returns no error
	}
	if q, ok := s.view.Find(string(v.Topic()), v.QueueID()); ok {
		s.reportRead(q.Generation(), 0, v.QueueOffset(), v.QueueOffset()+1)
	}
}
