package replication

import (
	"context"
	"crypto/hmac"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/tombstone"
)

// heartbeat returns a frame for an idle connection.
func (s *server) heartbeat() []byte {
	if s.peer.written.Load() < 0 || s.them.Purpose != toFollow {
		return s.link.waitFrame()
	}
	asked, ends := s.n.master.asked.Load(), s.n.log.Ends() // before the time of the frame
	return s.withQuestion(s.withCurrency(s.n.heartbeat(ends.Written, ends)), asked)
}

// stream sends new records, deletions and the high watermark. All records that are written when it begins to send are
// one group, which the slave acknowledges together. The high watermark travels with them, or alone if there are none.
func (s *server) stream(ctx context.Context, from int64) error {
	// Before the first record, so that neither node needs a later heartbeat to find out whether it is current.
	s.link.beat(func() []byte { return append(s.heartbeat(), questionFrame()...) })
	s.donor.start(ctx)
	s.awaitRepairs(ctx)
	f := s.newFeed(from)
	log := s.n.log
	var sent commitlog.Ends
	deletions := ^uint64(0)  // sent so far; at first all are sent
	var known *tombstone.Set // to the other node
	hasNews := func() bool {
		now := log.Ends()
		return now.Written != f.next || now.Visible != sent.Visible || now.Deletions != deletions
	}
	isBusy := false // records have followed at once when the high watermark last travelled alone
	for {
		// A tombstone is known before anything is appended after it. So it is sent before those records.
		ends := log.Ends()
		if ends.Deletions != deletions {
			deletions = ends.Deletions
			now := s.n.tombstones()
			if err := s.sendInAdvance(now, known, from); err != nil {
				return err
			}
			known = now
		}
		switch {
		case f.next < ends.Written:
			if err := s.sendRecords(ctx, f, &ends); err != nil {
				return err
			}
			sent = ends
			if f.next < ends.Written {
				continue
			}
		case f.next > ends.Written:
			return fmt.Errorf("the log ends at %d, the slave is at %d", ends.Written, f.next)
		case ends.Visible != sent.Visible && log.Flushed && s.awaitCommit(ctx, f):
			sent = ends // it travels with those records
		case ends.Visible != sent.Visible:
			sent = ends
			if err := s.link.send(s.n.heartbeat(f.next, ends)); err != nil {
				return err
			}
			hasRecords := func() bool { return f.unsent() > 0 }
			s.n.master.waiters.Load().gather(ctx, hasRecords)
			isBusy = hasRecords()
		}
		s.peer.setState("follows")
		if err := s.awaitGroup(ctx, f, hasNews, isBusy); err != nil {
			return err
		}
	}
}

// awaitCommit reports whether a Flushed master is about to write further records, once the released appends have run.
func (s *server) awaitCommit(ctx context.Context, f *feed) bool {
	hasRecords := func() bool { return s.n.log.Appender.End() > f.next }
	s.n.master.waiters.Load().gather(ctx, hasRecords)
	return hasRecords()
}

// sendRecords sends the next block of the log. Only a block that can reach the end of the log counts as a group.
func (s *server) sendRecords(ctx context.Context, f *feed, ends *commitlog.Ends) error {
	if ends.Written-f.next > blockSize {
		s.peer.setState("catches up")
	} else {
		s.flight.add(ends.Written)
	}
	segment := f.next / s.n.store.SegmentSize()
	if err := f.block(ctx, ends.Written, *ends); err != nil {
		return err
	}
	if f.next/s.n.store.SegmentSize() > segment { // before the slave can be full
		s.n.log.Retention.FollowEnd()
	}
	return nil
}

// fullGroup is the size, in bytes, from which a group waits for nothing. A larger one saves no time, and the slave
// would be idle while it grows.
const fullGroup = blockSize / 2

// awaitGroup waits until there is something to send, and until the appends that are about to follow have joined it.
// The load forms the groups, and no timer: a lone append leaves at once.
func (s *server) awaitGroup(ctx context.Context, f *feed, hasNews func() bool, isBusy bool) error {
	if s.n.log.Flushed { // the commit has formed the group
		return s.n.log.Await(ctx, hasNews)
	}
	appends := s.n.master.waiters.Load()
	isFull := func() bool { return f.unsent() >= fullGroup }
	appends.gather(ctx, isFull) // those that the last group had no room for
	if !isFull() {
		if err := s.flight.await(ctx); err != nil {
			return err
		}
	}
	if err := s.n.log.Await(ctx, hasNews); err != nil {
		return err
	}
	if isBusy || f.unsent() > 0 { // else the wait would only delay the high watermark
		appends.gather(ctx, isFull)
	}
	return nil
}

// receive processes the frames of the other node until the connection ends.
func (s *server) receive() error {
	for {
		k, b, err := s.link.in.next()
		if err != nil {
			return err
		}
		switch k {
		case kindProof:
			want := s.proof.Load()
			if want == nil || !hmac.Equal(b, *want) {
				return fmt.Errorf("%w: the node cannot prove that it has the log before the offset where it continues",
					errDiverged)
			}
			s.proven = true
		case kindAck:
			a, err := decodeAck(b)
			if sent := s.peer.sent.Load(); err == nil && (!s.proven || a.written > sent) {
				err = fmt.Errorf("%w: the node acknowledges the log up to %d, and was sent it up to %d",
					errWire, a.written, sent)
			}
			if err != nil {
				return err
			}
			s.n.master.acked(s.peer, a)
			s.flight.acked(a) // second, so that the next group has the new high watermark
		case kindDocument, kindDocumentHead, kindDocumentPart, kindDocumentAck:
			if err := s.docs.receive(k, b); err != nil {
				return err
			}
		case kindCompare:
			if err := s.compareBytes(s.n.ctx, b); err != nil {
				return err
			}
		case kindFetch, kindBytes:
			if !s.proven {
				return fmt.Errorf("%w: kind %d before the proof", errWire, k)
			}
			if err := s.donor.receive(k, b); err != nil {
				return err
			}
		case kindNumbering:
			if err := s.answerNumbering(b); err != nil {
				return err
			}
		case kindWait: // a heartbeat
		case kindRefuse:
			return s.link.refusal(b)
		default:
			return fmt.Errorf("%w: kind %d from a slave", errWire, k)
		}
	}
}
