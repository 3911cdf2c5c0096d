// Package queuescan searches the log for the messages of single queues.
//
// A queue reads the log if its files are missing or wrong. Such a fault rarely hits one queue alone, and the queues
// notice it at different times: in Open, or at their first read. A scan for each of them would read the log thousands
// of times (TestRecoveryReadsTheLogAtMostTwice). So a scan remembers the messages of all queues that it passes, and
// later scans read only the parts of the log that none has read before.
//
// The memory is bounded, to 4 million messages in 128 MiB: see [memo]. It is released when no queue has needed it for a
// while. If more entries are lost, the remaining queues need further passes. The index needs at most one pass of its
// own. The part of the log that Open checks is read once more if it consists of batches, or if it is copied after a
// crash of a Flushed store.
//
// Invariant: a scan finds the same messages as a scan of its own would. The store calls [Scans.Forget] when bytes of
// the log change.
package queuescan

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/message"
)

// Options configure the scans of a store.
type Options struct {
	Records segments.Reader
	Queues  *consumequeue.Table
	// EntryOf returns the queue entry of the record at a physical offset.
	EntryOf func(v *message.View, pos int64) consumequeue.Entry
	// Closed ends all scans, because Close waits for the appends and the dispatch that need them.
	Closed *atomic.Bool
}

// Scans are the scans of a store. The methods may be called concurrently, with any lock of a queue held.
type Scans struct {
	options Options
	memo    atomic.Pointer[memo]
	used    atomic.Pointer[time.Time] // by the last scan; nil before the first

	// turn is a lock that is held while one piece of the log is read and added to the memo. So concurrent scans share
	// their reads, and a short scan does not wait for the end of a long one.
	turn chan struct{}
}

// The pieces of a scan double within these bounds, in bytes of the log. Many scans end at their first message.
const minPiece, maxPiece = 16 << 10, 8 << 20

// New returns the scans of a store.
func New(o Options) *Scans {
	s := &Scans{options: o, turn: make(chan struct{}, 1)}
	s.memo.Store(newMemo(o.Queues, defaultLimits))
	return s
}

// Scan calls found for the messages of a queue whose records begin between two physical offsets, in physical order. It
// stops at an error of found and returns it. It skips corrupt records, and knows nothing of tombstones.
func (s *Scans) Scan(
	ctx context.Context, queue consumequeue.Named, from, to int64, found func(off int64, e consumequeue.Entry) error,
) error {
	return s.eachPiece(ctx, from, to, func(p piece) (end int64, err error) {
		messages, end, err := s.messagesIn(ctx, queue, p)
		for _, m := range messages { // without the turn: found takes the locks of its queue
			if err := found(m.off, m.entry); err != nil {
				return end, err
			}
		}
		return end, err
	})
}

// Read is [segments.Reader.Read] for a caller that needs the records themselves. It always reads the log, and saves
// later scans from doing so. The functions must not scan.
func (s *Scans) Read(
	ctx context.Context, from, to int64, each segments.RecordFunc, corrupt segments.CorruptionFunc,
) error {
	return s.eachPiece(ctx, from, to, func(p piece) (end int64, err error) {
		if err := s.lock(ctx); err != nil {
			return p.from, err
		}
		defer s.unlock()
		return s.readLocked(ctx, p, each, corrupt)
	})
}

// piece is the next part of a scan. Its offsets are physical.
type piece struct {
	from, to int64
	scanEnd  int64
}

// eachPiece passes the pieces between two physical offsets to read, which returns where the next one begins.
func (s *Scans) eachPiece(ctx context.Context, from, to int64, read func(piece) (end int64, err error)) error {
	for size := int64(minPiece); ; size = min(2*size, maxPiece) {
		from = max(from, s.options.Records.Log.Min())
		switch {
		case from >= to, ctx.Err() != nil:
			return ctx.Err()
		case s.options.Closed.Load():
			return health.ErrClosed
		}
		s.used.Store(new(time.Now()))
		var err error
		if from, err = read(piece{from: from, to: min(from+size, to), scanEnd: to}); err != nil {
			return err
		}
	}
}

// messagesIn returns the messages of a queue from the beginning of a piece on, and the physical offset where they end.
func (s *Scans) messagesIn(ctx context.Context, queue consumequeue.Named, p piece) ([]item, int64, error) {
	messages, end := s.memo.Load().recall(queue, p.from, p.scanEnd)
	if end > p.from {
		return messages, end, nil
	}
	if err := s.lock(ctx); err != nil {
		return nil, p.from, err
	}
	defer s.unlock()
	if s.memo.Load().hasEvicted(queue, p.from) {
		s.Forget() // the queues that were rebuilt since need no memory now, so this pass serves the next ones
	}
	if messages, end = s.memo.Load().recall(queue, p.from, p.scanEnd); end > p.from {
		return messages, end, nil // the scan that had the turn has read the piece
	}
	end, err := s.readLocked(ctx, p, func(v *message.View, pos int64) error {
		for place := range v.Places() {
			if place.QueueID == queue.ID && string(place.Topic) == queue.Topic {
				messages = append(messages, item{off: place.Offset, entry: s.options.EntryOf(v, pos)})
			}
		}
		return nil
	}, FailAtFault)
	return messages, end, err
}

// FailAtFault ends a read at an unreadable file, whose records are unknown. Other corruption is skipped.
func FailAtFault(corruption *message.CorruptionError, _, _ int64) error {
	if errors.Is(corruption, mapfile.ErrFault) {
		return corruption
	}
	return nil
}

// readLocked reads the records of a piece or of its beginning, and remembers them unless the memo has them. It returns
// the physical offset after them.
func (s *Scans) readLocked(
	ctx context.Context, p piece, each segments.RecordFunc, corrupt segments.CorruptionFunc,
) (end int64, err error) {
	m := s.memo.Load() // before the read: its findings are outdated if Forget is called meanwhile
	isCovered, until := m.covers(p.from)
	remembers := !isCovered
	scanner := s.options.Records.Log.Scan(p.from, min(p.to, until), true)
	var seen findings
	err = s.options.Records.ReadWith(ctx, scanner, p.scanEnd, func(v *message.View, pos int64) error {
		if s.options.Closed.Load() {
			return health.ErrClosed
		}
		if remembers {
			for place := range v.Places() {
				seen.add(place, s.options.EntryOf(v, pos))
			}
		}
		return each(v, pos)
	}, func(corruption *message.CorruptionError, from, to int64) error {
		remembers = remembers && !errors.Is(corruption, mapfile.ErrFault)
		return corrupt(corruption, from, to)
	})
	if err == nil && remembers {
		m.remember(span{p.from, scanner.Offset()}, seen)
	}
	return scanner.Offset(), err
}

func (s *Scans) lock(ctx context.Context) error {
	select {
	case s.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Scans) unlock() { <-s.turn }

// Forget makes the next scans read the log again. It is called after records were truncated, repaired or replaced.
func (s *Scans) Forget() { s.memo.Store(newMemo(s.options.Queues, s.memo.Load().limits)) }

// Refute reports that the log does not have the record of an entry. If a scan has found that record, it was corrupted
// since, and others may be, too.
func (s *Scans) Refute(queue consumequeue.Named, off int64, e consumequeue.Entry) {
	if s.memo.Load().has(queue, off, e) {
		s.Forget()
	}
}

// maxIdle is the time without a scan after which Sweep releases the memory. Consumers return within it after a start.
const maxIdle = 10 * time.Minute

// Sweep releases the memory if no scan has used it for some minutes.
func (s *Scans) Sweep() {
	if used := s.used.Load(); used != nil && time.Since(*used) >= maxIdle {
		s.Forget()
	}
}
