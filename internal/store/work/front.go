package work

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// Front makes a consumer of several queues read a full disk segment by segment. If its queues took turns, it would wait
// for space for the results of a later segment, while another of its queues keeps the oldest one
// (TestResultsDrainAFullDisk).
//
// The front is the first segment in which the consumer has unread messages. Finding it reads an entry of each queue, so
// it is kept until it is used up. The methods may be called concurrently.
type Front struct {
	ledger *Ledger
	unread func(context.Context) ([]Position, error)
	// caughtUp is the value of Ledger.fullSlaves when the consumer last had no backlog.
	caughtUp atomic.Int64

	mu   sync.Mutex
	ends []Position // the queues of the front, each at its first message after that segment; guarded by mu
}

// NewFront returns the front of a consumer. unread returns its next message in each queue that has one.
func (l *Ledger) NewFront(unread func(context.Context) ([]Position, error)) *Front {
	return &Front{ledger: l, unread: unread}
}

// Read calls read with the queues of the front until it reports progress, and returns whether it has. end is the first
// message of the queue after the front. Unless a disk is full, Read does nothing.
func (f *Front) Read(ctx context.Context, read func(end Position) (bool, error)) (hasRead bool, err error) {
	if !f.applies(ctx) {
		return false, nil
	}
	if hasRead, err = f.readFirst(read); hasRead || err != nil {
		return hasRead, err
	}
	if _, err := f.find(ctx); err != nil {
		return false, err
	}
	return f.readFirst(read)
}

// readFirst calls read with the known queues until it reports progress, and drops those before that one.
func (f *Front) readFirst(read func(Position) (bool, error)) (hasRead bool, err error) {
	for end, ok := f.after(Position{}); ok; end, ok = f.after(end) {
		if hasRead, err = read(end); hasRead || err != nil {
			break
		}
	}
	return hasRead, err
}

// after drops a queue if it is still the first one, and returns the one that is first then.
func (f *Front) after(done Position) (first Position, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.ends) > 0 && f.ends[0] == done {
		f.ends = f.ends[1:]
	}
	if len(f.ends) == 0 {
		return Position{}, false
	}
	return f.ends[0], true
}

// Precedes reports whether a disk is full, and the consumer should read other queues before it goes on with this one.
func (f *Front) Precedes(ctx context.Context, topic string, queueID int32) bool {
	if !f.applies(ctx) {
		return false
	}
	ends, _ := f.find(ctx) // the next Read returns the error
	isQueue := func(p Position) bool { return p.Topic == topic && p.QueueID == queueID }
	return len(ends) > 0 && !slices.ContainsFunc(ends, isQueue)
}

// find replaces the known queues by those of the present front, and returns them. It leaves out those whose
// entry cannot be read.
func (f *Front) find(ctx context.Context) (ends []Position, err error) {
	fullSlaves := f.ledger.fullSlaves.Load()
	unread, err := f.unread(ctx)
	o := &f.ledger.options
	size, first := o.Log.SegmentSize(), int64(math.MaxInt64)
	var queues []*consumequeue.Queue
	for _, p := range unread {
		q := o.Queues.Get(p.Topic, p.QueueID)
		if q == nil {
			continue
		}
		_, entry, err := sumSizes(q, p.Offset, p.Offset+1)
		if err != nil || !entry.Real() || entry.Offset/size > first {
			continue
		}
		if entry.Offset/size < first {
			first, queues = entry.Offset/size, queues[:0]
		}
		queues = append(queues, q)
	}
	if err == nil && first >= o.Appender.End()/size {
		f.caughtUp.Store(fullSlaves)
	}
	for _, q := range queues {
		if end, err := q.Boundary((first + 1) * size); err == nil {
			ends = append(ends, Position{Topic: q.Topic(), QueueID: q.ID(), Offset: end})
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ends = ends
	return ends, err
}

// applies reports whether the store's disk is full, or that of a slave has been since the consumer last had no backlog.
// A master does not know how much space a slave has after its return.
func (f *Front) applies(ctx context.Context) bool {
	return f.ledger.isNearlyFull(ctx) || f.caughtUp.Load() != f.ledger.fullSlaves.Load()
}

// NoteFullSlave records that an append has found a slave missing because its disk is full.
func (l *Ledger) NoteFullSlave() { l.fullSlaves.Add(1) }

// isNearlyFull reports whether the last measurement has found the disk full, or nearly so: the messages that a
// consumer has taken before must still find space. A store may be full when it opens, so the first call measures.
func (l *Ledger) isNearlyFull(ctx context.Context) bool {
	if !l.isMeasured.Load() {
		l.mu.Lock()
		defer l.mu.Unlock()
		_, _ = l.measureLocked(ctx) // the next append returns the error
	}
	return l.isFull.Load()
}
