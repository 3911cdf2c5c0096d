package warmlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/message"
)

// Resume sets req.Offset to the place of a saved position in the queue of req, for [Store.Pull] or [Store.PullAny]. A
// slave first waits until it has the last record of the position, or a later one.
//
// Two errors are reports. The offset is then set, too, and skips no message that the queue has:
//
//   - [ErrGone]: messages expired before they were read.
//   - [ErrBeyond]: the offset has moved back. Either the queue was deleted, with any unread messages, and the reader
//     begins with the new ones. Or the log has lost the last message of the position, and the reader repeats some
//     earlier ones.
func (s *Store) Resume(ctx context.Context, req *getmessage.Request, from Position) error {
	if req == nil {
		return errors.New("resume: the request is nil")
	}
	at, err := s.resumeQueue(ctx, req, from)
	if err != nil {
		return s.explained(err)
	}
	if at.report != nil {
		return fmt.Errorf("resume %.300s/%d %w", req.Topic, req.QueueID, at.report)
	}
	return nil
}

// resumption is the place at which a saved position continues.
type resumption struct {
	offset   int64
	position Position // without the records that the log has lost
	report   error    // nil: the reader continues exactly at the saved position
}

// resumeAt compares a saved position with the offset at which it continues. found is the result of findAnchor.
func resumeAt(saved, found Position, offset int64) resumption {
	var cause error
	switch {
	case found != saved:
		cause = fmt.Errorf("%w: the log has lost the last message that was read; earlier ones repeat", ErrBeyond)
	case offset < saved.next:
		cause = fmt.Errorf("%w: the queue was deleted", ErrBeyond)
	case offset > saved.next:
		cause = fmt.Errorf("%w: unread messages have expired", ErrGone)
	default:
		return resumption{offset: offset, position: saved}
	}
	report := fmt.Errorf("at %d: %w; continuing at %d", saved.next, cause, offset)
	return resumption{offset: offset, position: found.movedTo(offset), report: report}
}

// resumeQueue sets the offset and the mark of a request to the place of a position.
func (s *Store) resumeQueue(ctx context.Context, req *getmessage.Request, from Position) (resumption, error) {
	at := resumption{offset: from.next, position: from}
	var read *generation.Generation
	if err := s.awaitPosition(ctx, from); err != nil {
		return at, err
	}
	for isStale := !from.isBare(); isStale; isStale = read.Ended() {
		var err error
		at, read, err = s.locateInQueue(ctx, req, from)
		if err != nil {
			return at, err
		}
	}
	req.Offset = at.offset
	*generation.MarkOf(req) = generation.Mark{Generation: read, Group: req.Group, From: at.offset, Next: at.offset}
	return at, nil
}

// locateInQueue returns the place of a position in the queue of a request, and the generation of that place. It goes by
// physical offsets, which a deletion does not use again, and so needs no tombstone.
func (s *Store) locateInQueue(
	ctx context.Context, req *getmessage.Request, from Position,
) (resumption, *generation.Generation, error) {
	q, err := s.queue(ctx, req.Topic, req.QueueID)
	if err != nil && !errors.Is(err, ErrUnknownQueue) {
		return resumption{}, nil, err
	}
	var read *generation.Generation
	if err == nil {
		read = q.Generation()
	}
	found, unread, err := s.findAnchor(from, func(v *message.View) bool {
		for place := range v.Places() {
			if place.QueueID == req.QueueID && string(place.Topic) == req.Topic {
				return true
			}
		}
		return false
	})
	if err != nil || read == nil {
		return resumeAt(from, found, 0), nil, err
	}
	if last := from.anchors[0]; unread == 0 && found == from { // it has expired here, and a slave may have later ones
		unread = last.physical + 1
	}
	offset, err := s.history.OffsetAt(ctx, q, unread)
	return resumeAt(from, found, offset), read, err
}

// resumeLog returns the place of the cursor's position in the log.
func (c *cursor) resumeLog() (resumption, error) {
	s, from := c.store, c.saved
	err := s.awaitPosition(c.ctx, from)
	c.seen = s.dispatch.LastRewind()
	if err != nil || from.isBare() {
		return resumption{offset: from.next, position: from}, err
	}
	found, unread, err := s.findAnchor(from, func(*message.View) bool { return true })
	offset := max(unread, s.log.Min())
	if found == from && s.isBlankUpTo(from.next, offset) {
		return resumption{offset: offset, position: from}, err
	}
	return resumeAt(from, found, offset), err
}

// isBlankUpTo reports whether a reader of the log misses no record between a physical offset and the beginning of the
// log. The last record of a segment ends before the segment does.
func (s *Store) isBlankUpTo(off, logMin int64) bool {
	return off < logMin && off >= layout.ExpiredRecordsEnd(s.paths, logMin)
}

// skipExpired moves the cursor of the log to its beginning, and reports that unless no record was skipped.
func (c *cursor) skipExpired() {
	logMin := c.store.log.Min()
	if c.store.isBlankUpTo(c.next, logMin) {
		c.next = logMin
	}
	c.jump(logMin)
}

// findAnchor finds the newest record of a position that the log has, and that belongs to the reader. It returns the
// position without the newer records, and the physical offset after the record. That offset is 0 if the reader has to
// begin with the oldest record.
func (s *Store) findAnchor(p Position, belongs func(*message.View) bool) (found Position, unread int64, err error) {
	for i, a := range p.anchors {
		v, _, err := s.log.ReadRecord(a.physical, 0, nil)
		switch {
		case errors.Is(err, ErrGone) && i == 0: // all records of the log are later ones
			return p, 0, nil
		case segments.IsNoRecord(s.log, a.physical, err):
		case err != nil:
			return p, 0, err
		case anchorOf(&v).anchor == a && belongs(&v):
			p.returnTo(i, anchorOf(&v))
			return p, a.physical + int64(v.Size()), nil
		}
	}
	return Position{}, 0, nil
}

// awaitPosition waits while the last record of a position can still become visible: at a slave that lags, or above the
// high watermark. A visible record with a later store time shows that it will not.
func (s *Store) awaitPosition(ctx context.Context, p Position) error {
	if p.isBare() {
		return s.refresh(ctx)
	}
	last := p.anchors[0].physical
	for ; ctx.Err() == nil; wake.Pause(ctx, dispatch.FollowInterval) {
		if s.closed.Load() {
			return ErrClosed
		}
		s.dispatch.Synchronize(ctx)
		mayArrive := s.Role() == getmessage.Slave || last < s.Replica().Ends().Written
		if !mayArrive || s.dispatch.LastTime() > p.stored || last < s.log.Max() {
			return nil
		}
	}
	return ctx.Err()
}
