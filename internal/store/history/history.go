// Package history asks the archive and other nodes about the messages that this log no longer has: their offsets,
// times and records. Package view tells which of them may have such messages, and package remote caches them.
//
// Invariant: it reads queues with ordinary pulls, so it finds no other messages than a reader gets. An answer that
// needs a node waits for it, or fails with sources.ErrAbsent.
package history

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/files/timesearch"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/pulls"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/message"
)

// History searches the queues of a store. While a node that may have older messages does not answer, a search waits
// until its context ends. Do not call it with a lock held, unless it asks no node, as with [AskNone].
type History struct {
	Queues  *view.Queues
	Fetched *remote.Cache
	Health  *health.Monitor
	// CheckRole returns warmlog.ErrRole unless the store has the role of a master.
	CheckRole func() error
	// Get is warmlog.Store.Get.
	Get func(context.Context, *getmessage.Request, *getmessage.Batch) error
	// Times must not be nil.
	Times *Times

	patience time.Duration // for each answer; 0: no limit
}

// Width is the number of queues that a caller searches at the same time. Each search takes several round trips, and a
// slave accepts this many open requests.
const Width = 256

// briefPatience is below the 3 s after which RocketMQ's clients give up.
const briefPatience = 2 * time.Second

// Brief returns a History for callers that cannot wait long. Its searches fail with [sources.ErrAbsent] if an answer
// takes 2 s, and at once if they would wait for a source that has long been absent.
func (h *History) Brief() *History {
	brief := *h
	brief.patience = briefPatience
	return &brief
}

// Hasty returns a History for callers that have other queues to read. Its searches fail with [sources.ErrAbsent] after
// one wait in vain, which is short once a source has stalled. A deadline of the context would not do: the cache learns
// of a stall only from a wait that runs to its end.
func (h *History) Hasty() *History {
	hasty := *h
	hasty.patience = time.Nanosecond
	return &hasty
}

// isOutOfPatience reports whether a wait for some nodes that has begun at a time must fail.
func (h *History) isOutOfPatience(began time.Time, nodes []sources.Older) bool {
	isAbsent := func(o sources.Older) bool { return o.IsSource && !o.IsConnected }
	isHopeless := slices.ContainsFunc(nodes, isAbsent) && h.Health.IsSet(health.SourceAbsent, "")
	return h.patience > 0 && (isHopeless || time.Since(began) >= h.patience)
}

// HasOlder reports whether this store fetches messages of a queue that have expired here. It does not wait.
func (h *History) HasOlder(ctx context.Context, topic string, id int32) bool {
	return h.Fetched.Offers(ctx, remote.Name{Topic: topic, QueueID: id}, remote.Expired)
}

// minRetry is the first pause after a pull without an answer. The pauses grow with the wait.
const minRetry = 10 * time.Millisecond

// Read pulls the message at an offset.
func (h *History) Read(ctx context.Context, q view.Queue, off int64, b *getmessage.Batch) error {
	return h.repeat(ctx, q, func() (bool, error) { return h.readOnce(ctx, q, off, b) })
}

// repeat makes attempts to get an answer about a queue, until one succeeds or returns an error.
func (h *History) repeat(ctx context.Context, q view.Queue, attempt func() (isAnswered bool, _ error)) error {
	for began := time.Now(); ; wake.Pause(ctx, min(minRetry+3*time.Since(began), remote.Patience)) {
		isAnswered, err := attempt()
		if isAnswered {
			return nil
		}
		switch known, _ := q.Beginning(context.WithoutCancel(ctx)); {
		case ctx.Err() != nil:
			return fmt.Errorf("%w: %w", sources.Absence(known.Older), ctx.Err())
		case err != nil:
			return fmt.Errorf("ask a slave for the oldest messages: %w", err)
		case h.isOutOfPatience(began, known.Older):
			return sources.Absence(known.Older)
		}
	}
}

// readOnce is one attempt of Read, which waits for less than a second.
func (h *History) readOnce(ctx context.Context, q view.Queue, off int64, b *getmessage.Batch) (bool, error) {
	refusal := h.CheckRole()
	pulls.Forget(b)
	err := h.Get(ctx, &getmessage.Request{Topic: q.Topic(), QueueID: q.ID(), Offset: off, MaxMessages: 1}, b)
	if refusal = cmp.Or(refusal, h.CheckRole()); err == nil && refusal != nil { // a slave answers for its own log
		if h.Queues.Sources().IsMaster() { // it is still starting
			return false, nil
		}
		known, _ := q.Beginning(ctx)
		archive, ok := known.Direct()
		if isInReach := ok && off >= archive.First; known.NeedsMaster() && !isInReach {
			return false, refusal
		}
	}
	isAwaited := b.Status == getmessage.OffsetFoundNull && b.Decision.Reason == getmessage.NextExpired
	return err == nil && !isAwaited, err
}

// OffsetByTime is warmlog.Store.OffsetByTime. Among the messages of a slave it assumes that the clock was not set back.
func (h *History) OffsetByTime(ctx context.Context, q view.Queue, t int64, bound consumequeue.Bound) (int64, error) {
	// A search passes over the messages that a deletion or a truncation removes meanwhile. Its result would then skip
	// the next messages with those offsets, so it begins again.
	for {
		began := q.Generation()
		end, err := q.End(ctx)
		if err != nil {
			return 0, err
		}
		off, err := h.searchTime(ctx, q, t, bound)
		if err != nil {
			return 0, err
		}
		present, err := q.End(ctx) // a queue becomes shorter before its generation ends
		if err != nil {
			return 0, err
		}
		if began.Rewind(present) >= end {
			return off, nil
		}
	}
}

// searchTime is one attempt of OffsetByTime.
func (h *History) searchTime(ctx context.Context, q view.Queue, t int64, bound consumequeue.Bound) (int64, error) {
	own, err := q.OffsetByTime(ctx, t, bound)
	if err != nil {
		return 0, err
	}
	older, err := h.olderThan(ctx, q, own, (*message.View).StoreTimestamp)
	first, later := older.Min, t
	if bound == consumequeue.Upper {
		later = min(t, math.MaxInt64-1) + 1
	}
	if err == nil {
		err = h.narrow(ctx, q, &older, 0, later)
	}
	switch {
	case err != nil || first == own:
		return own, err
	case bound == consumequeue.Lower:
		return older.Lower(t, t)
	}
	older.Min, older.Max = max(first, older.Min-1), older.Max+1 // the first message of this log can be the result
	return older.Upper(t, t)
}

// OffsetAt returns the offset of the first message at or above a physical offset, or else the end of the queue.
func (h *History) OffsetAt(ctx context.Context, q view.Queue, physical int64) (int64, error) {
	own, err := q.OffsetAt(ctx, physical)
	if err != nil {
		return 0, err
	}
	older, err := h.olderThan(ctx, q, own, (*message.View).PhysicalOffset)
	if err == nil {
		err = h.narrow(ctx, q, &older, physical, 0)
	}
	if err != nil {
		return 0, err
	}
	return older.Lower(physical, physical)
}

// olderThan returns the search among the messages of a slave that continues one in this log. It is empty unless own,
// the result so far, is the first offset of this log.
func (h *History) olderThan(
	ctx context.Context, q view.Queue, own int64, key func(*message.View) int64,
) (older timesearch.Search, err error) {
	older = timesearch.Search{Min: own, Max: own, TimeAt: func(off int64) (int64, bool, error) {
		return h.keyAt(ctx, q, off, key)
	}}
	known, err := q.Beginning(ctx)
	switch {
	case err != nil || own > known.Local:
	case h.CanAsk(ctx, q):
		older.Min, err = h.First(ctx, q.Topic(), q.ID(), 0, Fetchable, Wait)
	default: // a slave cannot ask a node with still older messages
		older.Min = InArchive.firstOf(&known)
	}
	older.Min = min(older.Min, own)
	return older, err
}

// narrow shortens a search for a physical offset or a store time, if a source has an index for them.
func (h *History) narrow(ctx context.Context, q view.Queue, s *timesearch.Search, physical, stored int64) error {
	return h.repeat(ctx, q, func() (bool, error) {
		known, err := q.Beginning(ctx)
		source, ok := known.Direct()
		if err != nil || !ok || s.Min == s.Max {
			return err == nil, err
		}
		briefly, cancel := context.WithTimeout(ctx, remote.Patience)
		defer cancel()
		low, high, err := source.Direct.Narrow(briefly, q.Name(), physical, stored)
		if err != nil { // the source reports it, and a pull tells whether the store is still open
			var b getmessage.Batch
			defer b.Release()
			isAnswered, err := h.readOnce(ctx, q, s.Min, &b)
			return isAnswered && len(known.Older) > 1, err // another source can serve the longer search
		}
		s.Min = min(max(s.Min, low), s.Max)
		s.Max = max(min(s.Max, high), s.Min)
		return true, nil
	})
}

func (h *History) keyAt(
	ctx context.Context, q view.Queue, off int64, key func(*message.View) int64,
) (value int64, ok bool, err error) {
	var b getmessage.Batch
	defer b.Release()
	if err := h.Read(ctx, q, off, &b); err != nil || b.Status != getmessage.Found || b.NextOffset != off+1 {
		return 0, false, err
	}
	err = getmessage.Guard(func() { value = key(&b.Records()[0]) })
	return value, err == nil, err
}
