package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/internal/store/sources"
)

// A master fetches the messages that it has deleted from the first slave that has them intact. It reports a message as
// missing or corrupt only once each node that may have it has answered.

// A request that waits for a slave looks again after these times, which double.
const minSlavePoll, maxSlavePoll = 20 * time.Millisecond, 320 * time.Millisecond

// fetchExpired answers a request for expired messages. name is that of the slave that has answered or failed.
func (r *Router) fetchExpired(ctx context.Context, request *remote.Request) (name string, _ remote.Answer, _ error) {
	for pause := minSlavePoll; ctx.Err() == nil; pause = min(2*pause, maxSlavePoll) {
		nodes, err := r.holdersOf(ctx, request)
		if err != nil || len(nodes) == 0 {
			return "", remote.Answer{}, cmp.Or(err, remote.ErrNoCopy)
		}
		if s := r.survey(ctx, request, nodes); s.isFinal() {
			return s.name, s.best, nil
		} else if s.failure != nil {
			return s.failed, remote.Answer{}, s.failure
		}
		wake.Pause(ctx, pause)
	}
	return "", remote.Answer{}, context.Cause(ctx)
}

// holdersOf returns the nodes that may have the messages of a request, or later ones that this master lacks.
func (r *Router) holdersOf(ctx context.Context, request *remote.Request) (all []sources.Older, _ error) {
	if request.IsRecord {
		for _, o := range r.sources.Older() {
			if o.First = o.Start; o.Start <= request.Offset && (o.HasLimits || o.Name == "") {
				all = append(all, o)
			}
		}
	} else if q, ok := r.parts.Queues.Find(request.Topic, request.QueueID); ok {
		b, err := q.Beginning(ctx)
		if err != nil {
			return nil, err
		}
		all = b.Older
	}
	return slices.DeleteFunc(all, func(o sources.Older) bool { return !o.Supplies }), nil
}

// surveyed is the outcome of asking some nodes in turn.
type surveyed struct {
	offset int64 // of the request
	// best is the answer with the message, or else the one that leads closest to it. name is its sender, or "".
	best remote.Answer
	name string
	// unanswered is the lowest offset that a node without an answer may have.
	unanswered int64
	// failure is the error of the last connected node without an answer, whose name is failed.
	failure error
	failed  string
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
func (r *Router) survey(ctx context.Context, request *remote.Request, nodes []sources.Older) surveyed {
	s := surveyed{offset: request.Offset, unanswered: math.MaxInt64}
	r.silences.sort(nodes)
	first := int64(math.MaxInt64) // of all nodes
	for i, node := range nodes {
		a, err := r.ask(ctx, node.Name, request, i < len(nodes)-1)
		if err != nil {
			s.unanswered, first = min(s.unanswered, node.First), min(first, node.First)
			if !errors.Is(err, errNoSupplier) {
				s.failure, s.failed = err, node.Name
			}
			continue
		}
		first = min(first, a.First)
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
	if s.best.First <= s.offset { // a reader takes it for the beginning of the queue
		s.best.First = min(first, s.best.First)
	}
	return s
}

// ask passes a request to one slave. If there are others, it does not wait for longer than a reader does.
func (r *Router) ask(ctx context.Context, name string, request *remote.Request, hasOthers bool) (remote.Answer, error) {
	supplier := r.replication.Supplier(name)
	if supplier == nil {
		return remote.Answer{}, errNoSupplier
	}
	if hasOthers {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, remote.Patience, remote.ErrLate)
		defer cancel()
	}
	r.silences.note(name, false)
	a, err := supplier.Fetch(ctx, request)
	if err == nil {
		r.silences.note(name, true)
	}
	return a, err
}

// silences tells since when nodes with older messages have not answered.
type silences struct {
	mu    sync.Mutex
	since map[string]time.Time // by name; guarded by mu
}

// note records an answer of a node, or that one is due.
func (s *silences) note(name string, hasAnswered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if hasAnswered {
		delete(s.since, name)
	} else if s.since[name].IsZero() {
		s.since[name] = time.Now()
	}
}

// lasts reports whether a node has owed an answer for some time.
func (s *silences) lasts(name string, d time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	began := s.since[name]
	return !began.IsZero() && time.Since(began) >= d
}

// sort moves the silent nodes to the end.
func (s *silences) sort(nodes []sources.Older) {
	var silent []sources.Older
	prompt := slices.DeleteFunc(nodes, func(o sources.Older) bool {
		isSilent := s.lasts(o.Name, remote.Patience)
		if isSilent {
			silent = append(silent, o)
		}
		return isSilent
	})
	copy(nodes[len(prompt):], silent)
}

// absentAfter is the silence after which the condition begins. Slaves connect again after each change of the epoch.
const absentAfter = time.Second

// watchSources sets the condition source-absent while a master lacks messages that only silent sources have.
func (r *Router) watchSources(ctx context.Context) {
	var absent []sources.Older
	answeredFrom := r.parts.Log.Min() // physical offset
	older := r.sources.Older()
	if !r.replication.IsMaster() {
		older = nil
	}
	r.silences.keepOnly(older)
	for _, o := range older {
		if o.Name == "" || !o.Supplies {
			continue
		}
		if r.probe(ctx, o.Name); !r.silences.lasts(o.Name, absentAfter) {
			answeredFrom = min(answeredFrom, o.Start)
		} else if o.IsSource {
			absent = append(absent, o)
		}
	}
	absent = slices.DeleteFunc(absent, func(o sources.Older) bool { return o.Start >= answeredFrom })
	var cause error
	if len(absent) > 0 {
		cause = fmt.Errorf("%w; readers of the log below offset %d wait: start that node, "+
			"or give it up with Node.GiveUpSource if it is lost",
			sources.Absence(absent), answeredFrom)
	} else if unasked := r.absentDonors(); len(unasked) > 0 {
		cause = fmt.Errorf("%w; readers of corrupt records wait for their repair: start that node, "+
			"or give it up with Node.GiveUpSource if it is lost", sources.Absence(unasked))
	}
	r.parts.Health.Update(health.SourceAbsent, "", cause)
}

// absentDonors returns the sources without a connection that may have corrupt records of this log intact.
func (r *Router) absentDonors() []sources.Older {
	if r.parts.Repair == nil {
		return nil
	}
	unasked := r.parts.Repair.Unasked(repair.Anywhere)
	return slices.DeleteFunc(unasked, func(o sources.Older) bool { return o.IsConnected })
}

// probe begins the silence of a node without a connection. It asks a silent one for nothing, so that the silence ends
// even if no reader is left.
func (r *Router) probe(ctx context.Context, name string) {
	if r.replication.Supplier(name) == nil {
		r.silences.note(name, false)
	} else if r.silences.lasts(name, 0) {
		_, _ = r.ask(ctx, name, &remote.Request{Physical: remote.Expired, Dispatched: r.parts.Log.Min()}, true)
	}
}

// keepOnly forgets all nodes but some.
func (s *silences) keepOnly(nodes []sources.Older) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.since, func(name string, _ time.Time) bool {
		return !slices.ContainsFunc(nodes, func(o sources.Older) bool { return o.Name == name })
	})
}
