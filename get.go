package warmlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/message"
)

// Get answers one pull. It reuses the caller's batch. Package getmessage describes statuses, errors and the
// lifetime of the records.
//
// At the end of a queue, Get first dispatches the rest of the log: it finds every message whose append has
// returned. So does a batch that reaches the end: its MaxOffset counts those messages. Before the end, a
// read-only store does not look at its writer: it learns of trims and deletions there, or by a call such as
// [Store.QueueBounds].
//
// The master of a node fetches a backlog, and messages that it no longer has, from a slave: see
// docs/page-cache.md#fetching-from-the-slave.
//
// A reader that continues at the NextOffset of its batch notices if the queue was deleted or truncated below it since.
// It gets no records, but getmessage.OffsetOverflowBadly with the offset of the first new message, also on a slave.
func (s *Store) Get(ctx context.Context, req *getmessage.Request, b *getmessage.Batch) error {
	if req == nil || b == nil {
		return errors.New("get: the request or the batch is nil")
	}
	read, err := s.answer(ctx, req, b)
	if err != nil {
		return err
	}
	marks := generation.MarksOf(b)
	if to := marks.Rewind(readerOf(req), req.Offset); to < req.Offset && to < b.NextOffset {
		if err := s.moveBack(ctx, *req, b, to); err != nil {
			return s.explained(err)
		}
	}
	if b.NextOffset > b.MaxOffset { // the reader has its offset from another node
		read = nil
	}
	if req.Group == "" {
		s.reportBatch(ctx, req, read, b.MinOffset, req.Offset, b.NextOffset)
	}
	marks.Remember(&generation.Mark{Generation: read, Group: req.Group, From: b.NextOffset, Next: b.NextOffset})
	return nil
}

// moveBack replaces an answer by one without records, which sends the reader to a lower offset.
func (s *Store) moveBack(ctx context.Context, req getmessage.Request, b *getmessage.Batch, to int64) error {
	req.Offset = math.MaxInt64
	_, err := s.get(ctx, &req, b)
	b.Status, b.Hint, b.NextOffset = getmessage.OffsetOverflowBadly, getmessage.NoHint, to
	return err
}

// answer answers a pull whose offset belongs to the present generation of the queue. It returns the generation of the
// answer, or nil if the queue is unknown.
func (s *Store) answer(
	ctx context.Context, req *getmessage.Request, b *getmessage.Batch,
) (*generation.Generation, error) {
	if s.closed.Load() {
		return nil, ErrClosed
	}
	isUsersRead := s.groups != nil && req.Group != "" && !generation.IsOwnRead(req)
	if isUsersRead {
		s.groups.Reading(req.Topic, req.Group, req.QueueID, req.Offset)
	}
	read, err := s.get(ctx, req, b)
	if err != nil {
		return nil, s.explained(err)
	}
	switch b.Status {
	case getmessage.OffsetOverflowOne, getmessage.OffsetOverflowBadly, getmessage.NoMessageInQueue:
		if read, err = s.retryAtEnd(ctx, req, b, read); err != nil {
			return nil, s.explained(err)
		}
	default:
		if b.NextOffset >= b.MaxOffset && !generation.IsWatched(req) {
			s.updateEnd(ctx, req, b, read)
		}
	}
	for o := s.observers.Load(); o != nil; o = o.next {
		o.Pulled(b)
	}
	if isUsersRead {
		s.noteRead(req, b)
	}
	return read, nil
}

// noteRead tells the node of a group that reads here, although no pull of the node has sent it.
func (s *Store) noteRead(req *getmessage.Request, b *getmessage.Batch) {
	if note := parts.Of(s).NoteRead; note != nil {
		note(remote.Name{Group: req.Group, Topic: req.Topic, QueueID: req.QueueID}, b)
	}
}

// retryAtEnd repeats a pull that has found nothing, if the queue has another end after dispatch. An append does not
// wait for dispatch, so its message may be only in the log. The result is the generation of the batch.
func (s *Store) retryAtEnd(
	ctx context.Context, req *getmessage.Request, b *getmessage.Batch, read *generation.Generation,
) (_ *generation.Generation, err error) {
	if err := s.dispatch.Refresh(ctx); err != nil {
		return nil, err
	}
	q, ok := s.view.Find(req.Topic, req.QueueID)
	if !ok {
		return read, nil
	}
	if end, _ := q.KnownEnd(); end != b.MaxOffset {
		if read, err = s.get(ctx, req, b); err != nil {
			return nil, err
		}
	}
	if req.Offset > b.MaxOffset && s.log.Max() < s.inherited.Load() && req.Offset <= q.NextOffset() {
		// The last master has shown the reader messages that this one still hides.
		b.Status, b.NextOffset = getmessage.OffsetOverflowOne, req.Offset
	}
	return read, nil
}

// updateEnd raises the MaxOffset of a batch that has reached it, if the queue has more messages after dispatch. The
// reader would otherwise stop before messages whose appends have returned.
func (s *Store) updateEnd(
	ctx context.Context, req *getmessage.Request, b *getmessage.Batch, read *generation.Generation,
) {
	_ = s.dispatch.Refresh(ctx) // the batch is valid, and the next pull returns the error
	if q, ok := s.view.Find(req.Topic, req.QueueID); ok {
		if end, _ := q.KnownEnd(); q.Generation() == read && !read.Ended() {
			b.MaxOffset = max(b.MaxOffset, end)
		}
	}
}

// get reads a batch from one generation of a queue, and returns that generation.
func (s *Store) get(ctx context.Context, req *getmessage.Request, b *getmessage.Batch) (*generation.Generation, error) {
	for {
		found, ok := s.view.Find(req.Topic, req.QueueID)
		if !ok {
			return nil, s.reader.Get(ctx, nil, req, b)
		}
		read := found.Generation()
		shown, err := found.ForPulls(ctx)
		if err != nil {
			b.Release()
			return read, fmt.Errorf("get %s/%d at %d: %w", req.Topic, req.QueueID, req.Offset, err)
		}
		err = s.reader.Get(ctx, shown, req, b)
		if err != nil && s.outOfService(err, found) {
			err = s.reader.Get(ctx, shown, req, b)
		}
		if err == nil && b.Status == getmessage.OffsetTooSmall && s.mayRepeat(ctx, found, req, b.MinOffset) {
			err = s.getRepeated(ctx, found, *req, b)
		}
		if !read.Ended() {
			return read, err
		}
	}
}

// outOfService stops the use of a file whose mapping faulted. It returns true if the pull should be repeated:
// queue entries are rebuilt from the log, and records before a bad segment can be returned.
func (s *Store) outOfService(err error, q view.Queue) (again bool) {
	var corruption *message.CorruptionError
	if !errors.Is(err, mapfile.ErrFault) || !errors.As(err, &corruption) {
		return false
	}
	s.logLimited(slog.LevelError, "file out of service", "file", corruption.File, "offset", corruption.Offset)
	return s.log.Quarantine(corruption) || q.Quarantine(corruption)
}
