// Package purge selects messages of one topic, and trims its queues. The command trim runs it on a stopped store, and a
// broker or an embedded node runs it for that command, so all select alike.
//
// Invariant: the ends of all selected queues are read before the first trim, and no queue is trimmed beyond that end.
// So a message that arrives during the trims stays.
package purge

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/base/tasks"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/trim"
)

// concurrency limits the queues that are trimmed at the same time. They share one sync, and one wait for slaves.
const concurrency = 64

// Purge is a request whose queues are selected.
type Purge struct {
	store    *warmlog.Store
	request  Request
	queues   []selected // sorted by id
	segments []int64    // the physical offsets at which they begin
}

// selected is a queue with its end at the time of the selection.
type selected struct {
	id  int32
	end int64
}

// Select checks a request and finds its queues. It changes nothing. The error is warmlog.ErrInvalid for a request that
// cannot be met, and warmlog.ErrUnknownQueue if the store has none of the queues.
func Select(ctx context.Context, store *warmlog.Store, r Request) (*Purge, error) {
	if err := r.check(); err != nil {
		return nil, fmt.Errorf("%w: %w", warmlog.ErrInvalid, err)
	}
	if trim.IsSystemTopic(r.Topic) { // a dry run does not reach the same check of Store.Trim
		return nil, fmt.Errorf("trim %s: %w: the topic is reserved for waiting work", r.Topic, warmlog.ErrInvalid)
	}
	ids, err := queueIDs(ctx, store, &r)
	if err != nil {
		return nil, err
	}
	p := &Purge{store: store, request: r}
	for _, s := range store.Segments() {
		p.segments = append(p.segments, s.From)
	}
	var longest selected
	for _, id := range ids {
		q := selected{id: id}
		if q.end, err = store.QueueEnd(ctx, r.Topic, id); err != nil {
			return nil, err
		}
		if p.queues == nil || q.end > longest.end {
			longest = q
		}
		p.queues = append(p.queues, q)
	}
	if r.Below != nil && *r.Below > longest.end {
		which := "the queue"
		if r.AllQueues {
			which = "this is the longest queue, and it"
		}
		return nil, fmt.Errorf("trim %s/%d below %d: %w: %s ends at %d",
			r.Topic, longest.id, *r.Below, warmlog.ErrInvalid, which, longest.end)
	}
	return p, nil
}

// queueIDs returns the sorted ids of the queues that a request names.
func queueIDs(ctx context.Context, store *warmlog.Store, r *Request) (ids []int32, err error) {
	if r.Queue != nil {
		return []int32{*r.Queue}, nil
	}
	// A new queue is listed once its first message is dispatched. A read-only store does that in Queues.
	if err := store.Dispatch(ctx); err != nil && !errors.Is(err, warmlog.ErrReadOnly) {
		return nil, err
	}
	for _, q := range store.Queues() {
		if q.Topic == r.Topic {
			ids = append(ids, q.ID)
		}
	}
	if ids == nil {
		return nil, fmt.Errorf("%w: topic %s has no queue", warmlog.ErrUnknownQueue, r.Topic)
	}
	return ids, nil
}

// errNotBegun is the error of a queue that Run has left alone after the failure of another one.
var errNotBegun = errors.New("not begun")

// Run trims the queues, unless the request is a dry run. A corrupt queue does not keep the others from being trimmed.
// After any other error Run begins no further queue, because each would wait for the same disk or slaves.
func (p *Purge) Run(ctx context.Context) *Result {
	return runEach(p.ids(), func(i int) (Queue, error) {
		q, below, err := p.measure(ctx, p.queues[i])
		if err != nil || p.request.DryRun {
			return q, err
		}
		// Also without a message to trim: a repetition waits until the earlier trim is confirmed.
		return q, p.store.Trim(ctx, p.request.Topic, q.ID, below)
	})
}

func (p *Purge) ids() (ids []int32) {
	for _, q := range p.queues {
		ids = append(ids, q.id)
	}
	return ids
}

// runEach calls a function with the index of each id, as [Purge.Run] describes.
func runEach(ids []int32, run func(i int) (Queue, error)) *Result {
	queues, errs := make([]Queue, len(ids)), slices.Repeat([]error{errNotBegun}, len(ids))
	_ = tasks.Each(len(ids), concurrency, func(i int) error { // errs has its error
		if queues[i], errs[i] = run(i); errors.Is(errs[i], warmlog.ErrCorrupt) {
			return nil
		}
		return errs[i]
	})

	r := &Result{}
	for i, err := range errs {
		if err == nil {
			r.Queues = append(r.Queues, queues[i])
			continue
		}
		if r.Failed == nil { // queues begin in order, so this one has an error of its own
			r.Failure = err.Error()
		}
		r.Failed = append(r.Failed, ids[i])
	}
	return r
}

// measure returns the result that the trim of a queue will have, and the offset for that trim.
func (p *Purge) measure(ctx context.Context, s selected) (q Queue, below int64, err error) {
	topic := p.request.Topic
	end, err := p.store.QueueEnd(ctx, topic, s.id)
	if err != nil {
		return q, 0, err
	}
	// A trim also hides the messages of a slave.
	first, err := parts.Of(p.store).History.First(ctx, topic, s.id, 0, history.Anywhere, history.AskOnce)
	if err != nil {
		return q, 0, err
	}
	if below, err = p.firstToKeep(ctx, s); err != nil {
		return q, 0, err
	}
	return Queue{ID: s.id, Trimmed: max(0, below-first), MinOffset: max(first, below), MaxOffset: end}, below, nil
}

// firstToKeep returns the offset below which the request selects the messages of a queue.
func (p *Purge) firstToKeep(ctx context.Context, s selected) (int64, error) {
	switch r := &p.request; {
	case r.Below != nil:
		return min(*r.Below, s.end), nil
	case r.Before != nil:
		q, ok := parts.Of(p.store).Queues.Lookup(r.Topic, s.id)
		if !ok {
			return 0, fmt.Errorf("%w: %s/%d", warmlog.ErrUnknownQueue, r.Topic, s.id)
		}
		offset, err := parts.Of(p.store).History.Brief().OffsetByTime(ctx, q, *r.Before, consumequeue.Lower)
		return min(offset, s.end), err
	}
	return s.end, nil
}

// DeleteSegments applies retention after Run, and adds to its result the segments that have gone since Select. It does
// nothing after a dry run or a failure.
func (p *Purge) DeleteSegments(ctx context.Context, r *Result) {
	if p.request.DryRun || r.Failure != "" {
		return
	}
	r.addRetention(p.segments, Retain(ctx, p.store))
}

// Retention is the state of a log after [Retain].
type Retention struct {
	Start   int64  `json:"start"`             // physical offset
	KeptBy  string `json:"keptBy,omitempty"`  // see warmlog.Stats
	Failure string `json:"failure,omitempty"` // why segments were not deleted
}

// Retain deletes the segments that trims have freed.
func Retain(ctx context.Context, store *warmlog.Store) (r Retention) {
	if _, err := store.Retain(ctx); err != nil {
		r.Failure = err.Error()
	}
	r.Start, _ = store.Bounds() // Retain omits the segments that the background has deleted
	r.KeptBy = store.Stats().KeptBy
	return r
}

// addRetention counts the segments that have gone, given the beginnings of the former ones.
func (r *Result) addRetention(segments []int64, after Retention) {
	if after.Failure != "" {
		r.Failure = "the messages are trimmed, but their segments cannot be deleted: " + after.Failure
	}
	for _, from := range segments {
		if from < after.Start {
			r.DeletedSegments++
		}
	}
	r.KeptBy = after.KeptBy
}
