package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/backoff"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/internal/store/view"
)

// Fetcher gets the messages that a log has deleted from the first source or slave that has them intact. It reports a
// message as missing or corrupt only once each that may have it has answered. Its methods may be called concurrently.
type Fetcher struct {
	queues   *view.Queues
	slaves   atomic.Pointer[func(name string) remote.Supplier]
	silences silences
}

// NewFetcher returns a fetcher without slaves.
func NewFetcher(queues *view.Queues) *Fetcher {
	return &Fetcher{queues: queues, silences: silences{since: map[nodeKey]time.Time{}}}
}

// SetSlaves sets the function that returns the connection to a slave, or nil.
func (f *Fetcher) SetSlaves(slaves func(name string) remote.Supplier) { f.slaves.Store(&slaves) }

// ErrNoSupplier is the error of a request that no connected slave can answer.
var ErrNoSupplier = errors.New("no slave can supply the messages")

// StoreSupplier is the connection to a slave that knows which store that slave has.
type StoreSupplier interface{ StoreID() string }

// supplierOf returns nil for a node without a connection. The answer of another store under its name would make readers
// skip its messages.
func (f *Fetcher) supplierOf(o sources.Older) remote.Supplier {
	if o.Direct != nil {
		return o.Direct
	}
	slaves := f.slaves.Load()
	if slaves == nil {
		return nil
	}
	supplier := (*slaves)(o.Name)
	if s, ok := supplier.(StoreSupplier); ok && !o.IsStore(s.StoreID()) {
		return nil
	}
	return supplier
}

// Has implements [remote.Source]. A fetcher offers no record that the log has itself.
func (f *Fetcher) Has(remote.Name, int64) bool { return false }

// A request that waits for a slave looks again after these times, which double.
const minSlavePoll, maxSlavePoll = 20 * time.Millisecond, 320 * time.Millisecond

// Fetch answers a request for expired messages.
func (f *Fetcher) Fetch(ctx context.Context, request *remote.Request) (remote.Answer, error) {
	var pauses backoff.Backoff
	for ctx.Err() == nil {
		nodes, err := f.holdersOf(ctx, request)
		if err != nil || len(nodes) == 0 {
			return remote.Answer{}, cmp.Or(err, remote.ErrNoCopy)
		}
		if s := f.survey(ctx, request, nodes); s.isFinal() {
			return s.best, nil
		} else if s.failure != nil {
			return remote.Answer{}, s.failure
		}
		wake.Pause(ctx, pauses.Next(minSlavePoll, maxSlavePoll))
	}
	return remote.Answer{}, context.Cause(ctx)
}

// holdersOf returns the nodes that may have the messages of a request, or later ones that this master lacks.
func (f *Fetcher) holdersOf(ctx context.Context, request *remote.Request) (all []sources.Older, _ error) {
	if request.IsRecord {
		for _, o := range f.queues.Sources().Older() {
			mayHave := o.Start <= request.Offset || o.Direct != nil
			if o.First = min(o.Start, request.Offset); mayHave {
				all = append(all, o)
			}
		}
	} else if q, ok := f.queues.Find(request.Topic, request.QueueID); ok {
		b, err := q.Beginning(ctx)
		if err != nil {
			return nil, err
		}
		all = b.Older
	}
	isMaster := f.queues.Sources().IsMaster()
	isOutOfReach := func(o sources.Older) bool { return o.Direct == nil && !(isMaster && o.Supplies) }
	return slices.DeleteFunc(all, isOutOfReach), nil
}

// surveyed is the outcome of asking some nodes in turn.
type surveyed struct {
	offset int64 // of the request
	// best is the answer with the message, or else the one that leads closest to it. name is its sender, or "".
	best remote.Answer
	name string
	// unanswered is the lowest offset that a node without an answer may have.
	unanswered int64
	// failure is the error of the last connected node without an answer.
	failure error
}

// next returns the first offset that an answer has not shown to be missing or corrupt at its node.
func (s *surveyed) next(a *remote.Answer) int64 {
	if a.Corrupt != nil {
		return s.offset + 1
	}
	return max(a.First, s.offset)
}

// isFinal reports whether no other node could improve the answer.
func (s *surveyed) isFinal() bool {
	return s.name != "" && s.next(&s.best) <= max(s.unanswered, s.offset)
}

// survey asks nodes until one has the requested message. Those that have just been silent come last.
func (f *Fetcher) survey(ctx context.Context, request *remote.Request, nodes []sources.Older) surveyed {
	s := surveyed{offset: request.Offset, unanswered: math.MaxInt64}
	f.silences.sort(nodes)
	first := int64(math.MaxInt64) // of all nodes
	intact := first               // the lowest offset after a corrupt message that a node may have
	for i, node := range nodes {
		a, err := f.ask(ctx, node, request, i < len(nodes)-1)
		if err != nil {
			s.unanswered, first = min(s.unanswered, node.First), min(first, node.First)
			if node.Direct == nil && !errors.Is(err, ErrNoSupplier) { // the archive reports its own failures
				s.failure = fmt.Errorf("slave %q: %w", node.Name, err)
			}
			continue
		}
		first, intact = min(first, a.First), min(intact, max(s.next(&a), a.Next))
		isCloser := s.next(&a) < s.next(&s.best) || s.next(&a) == s.next(&s.best) && a.Corrupt != nil
		if s.name == "" || isCloser {
			s.best, s.name = a, node.Name
		}
		if s.next(&a) == s.offset {
			for _, unasked := range nodes[i+1:] {
				first = min(first, unasked.First)
			}
			break
		}
	}
	if s.best.Corrupt != nil {
		s.best.Next = min(intact, s.unanswered)
	}
	if s.best.First <= s.offset { // a reader takes it for the beginning of the queue
		s.best.First = min(first, s.best.First)
	}
	return s
}

// ask passes a request to one slave. If there are others, it does not wait for longer than a reader does.
func (f *Fetcher) ask(
	ctx context.Context, o sources.Older, request *remote.Request, hasOthers bool,
) (remote.Answer, error) {
	supplier := f.supplierOf(o)
	if supplier == nil {
		return remote.Answer{}, ErrNoSupplier
	}
	if hasOthers {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, remote.Patience, remote.ErrLate)
		defer cancel()
	}
	f.silences.note(o, false)
	a, err := supplier.Fetch(ctx, request)
	if err == nil {
		f.silences.note(o, true)
	}
	return a, err
}

// IsSilent reports whether a node has owed an answer for some time. The silence of one without a connection begins with
// the first call. It asks a silent one for nothing, so that the silence ends even if no reader is left.
func (f *Fetcher) IsSilent(ctx context.Context, o sources.Older, logMin int64, d time.Duration) bool {
	if f.supplierOf(o) == nil {
		f.silences.note(o, false)
	} else if f.silences.lasts(o, 0) {
		_, _ = f.ask(ctx, o, &remote.Request{Physical: remote.Expired, Dispatched: logMin}, true)
	}
	return f.silences.lasts(o, d)
}

// ForgetSilences forgets those of all nodes but some.
func (f *Fetcher) ForgetSilences(except []sources.Older) { f.silences.keepOnly(except) }
