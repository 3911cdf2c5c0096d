package pop

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/store/pulls"
	"github.com/warmlog/warmlog/message"
)

// queueBytes is the approximate memory of a waiting pop for each of its queues.
const queueBytes = 1 << 10

// Request contains what a pop, a peek and a notification have in common.
type Request struct {
	Target
	Max      int // number of messages
	Ordered  bool
	Token    int64     // of the leases
	Deadline time.Time // for the wait for messages
	// Subscription is that of a pop. Pops with other ones wait in other lines.
	Subscription protocol.Expression
	// Holds returns that field of a [pulls.Holding], or nil. A pop calls it before each search. It may be nil.
	Holds func() func(*message.View) bool
	// Done is closed when the connection ends. It may be nil.
	Done <-chan struct{}
	// Authorize returns an error once the client may no longer read. It is called before each search, and may be nil.
	Authorize func() error
	// AddMemory adds bytes to the memory of the request. After an error, the connection has ended.
	AddMemory func(bytes int) error
	// Room limits the result, which shrinks or waits. MaxBytes limits it, too, unless it has one message. Neither
	// applies if Room is nil.
	Room     Room
	MaxBytes int64
}

// Reader serves one Request, by one call of Pop, Peek or Await.
type Reader struct {
	s        *Service
	request  Request
	leases   *workqueue.Group
	template workqueue.Request // for each queue
	start    Start
	queues   int  // for which memory is counted
	isFirst  bool // of a line of waiting requests
}

// NewReader checks a request. It creates an unknown group.
func (s *Service) NewReader(request Request) (*Reader, error) {
	leases, err := s.openLeases(request.Target)
	if err != nil {
		return nil, err
	}
	if _, err := s.o.Tables.EnsureGroup(request.Group); err != nil {
		return nil, err
	}
	if err := s.o.AwaitProgress(); err != nil {
		return nil, err
	}
	template := workqueue.Request{
		Topic:   request.Topic,
		Max:     request.Max,
		Ordered: request.Ordered,
		Rewind:  request.Ordered,
		Token:   request.Token,
	}
	return &Reader{s: s, request: request, leases: leases, template: template}, nil
}

// Pop leases the messages that pass a filter for the invisible time, and waits for them until the deadline. A result
// with messages has no error.
func (r *Reader) Pop(ctx context.Context, start Start, invisible time.Duration, f getmessage.Filter) (Result, error) {
	r.start = start
	r.template.AckWait = invisible
	r.template.Filter = f
	var result Result
	found, err := r.pollWithRoom(ctx, func(ctx context.Context, requests []queueRequest) (_ bool, err error) {
		result = Result{At: r.s.o.Store.Now()}
		f := filling{Reader: r, ctx: ctx, result: &result}
		defer f.end()
		r.setHolds(requests)
		for i := 0; i < len(requests) && err == nil; i++ {
			if !r.isIdle(ctx, &requests[i]) {
				err = f.take(requests[i].Request)
			}
		}
		return result.Messages > 0, err
	})
	if !found {
		r.s.o.Traffic.AddMiss(&getmessage.Request{}, 0) // of no single queue
		return result, err
	}
	for _, confirmation := range result.confirmations {
		if err := confirmation.Await(ctx); err != nil {
			return Result{At: result.At}, err
		}
	}
	return result, nil
}

// setHolds makes the requests of a search stop before the messages that other consumers want, and note where they have.
func (r *Reader) setHolds(requests []queueRequest) {
	if r.request.Holds == nil {
		return
	}
	holds := r.request.Holds()
	for i := 0; holds != nil && i < len(requests); i++ {
		requests[i].Filter = &pulls.Holding{Own: requests[i].Filter, Holds: func(v *message.View) bool {
			isHeld := holds(v)
			if isHeld {
				requests[i].HeldEnd = v.QueueOffset() + 1
			}
			return isHeld
		}}
	}
}

// Await waits like Pop, but leases nothing. It reports whether messages are available.
func (r *Reader) Await(ctx context.Context) (bool, error) {
	return r.poll(ctx, true, func(ctx context.Context, requests []queueRequest) (found bool, err error) {
		// The first of a line asks for all queues, because the consumer's pop of any one ends the offer.
		for i := 0; i < len(requests) && (r.isFirst || !found) && err == nil; i++ {
			if !r.isIdle(ctx, &requests[i]) {
				var ready bool
				ready, err = r.leases.Ready(ctx, requests[i].Request)
				found = found || ready
			}
		}
		return found, err
	})
}

// isIdle reports whether a queue certainly has no work. That costs a fraction of an attempt to lease.
func (r *Reader) isIdle(ctx context.Context, req *queueRequest) bool {
	if !req.isSettled {
		return false
	}
	end, err := r.s.o.Store.QueueEnd(ctx, req.Topic, req.QueueID)
	return end == req.Start && (err == nil || errors.Is(err, warmlog.ErrUnknownQueue))
}

// Peek returns messages that were never popped, without leases. It does not wait, and may return
// protocol.NoRoom.
func (r *Reader) Peek(ctx context.Context) (Result, error) {
	lock := r.s.topicLock(r.request.Topic)
	lock.RLock()
	defer lock.RUnlock()
	requests, err := r.prepareQueues(ctx)
	if err != nil {
		return Result{}, err
	}
	result := Result{At: r.s.o.Store.Now()}
	var batch workqueue.Batch
	defer batch.Release()
	for _, req := range requests {
		next, high, err := r.s.o.Readable(req.Topic, req.QueueID, req.Start)
		if err != nil {
			return Result{}, err
		}
		get := getmessage.Request{Topic: req.Topic, QueueID: req.QueueID, Offset: next}
		result.Rest += max(high-get.Offset, 0)
		for get.Offset < high && result.room(req.Max) > 0 {
			get.MaxMessages = result.room(req.Max)
			pulls.Forget(&batch.Batch) // the queues share the batch
			if err := r.s.o.Store.Get(ctx, &get, &batch.Batch); err != nil {
				return Result{}, err
			}
			if err := r.admit(&result, len(batch.Records()), batch.Bytes); errors.Is(err, errShrink) {
				result.isTight = true
				continue
			} else if err != nil {
				return Result{}, err
			}
			if err := r.addTo(&result, &batch); err != nil {
				return Result{}, err
			}
			if len(batch.Corrupt) > 0 {
				result.Remark = protocol.Incomplete + batch.Corrupt[0].Error()
			}
			if batch.NextOffset <= get.Offset { // the queue is being rebuilt
				break
			}
			get.Offset = batch.NextOffset
		}
	}
	result.Rest = max(result.Rest-int64(result.Messages), 0)
	return result, nil
}

// checkSettings returns the current settings of the topic and of the group, or an error if they or the permissions of
// the client forbid the request.
func (r *Reader) checkSettings() (tables.Topic, tables.Group, error) {
	if r.request.Authorize != nil {
		if err := r.request.Authorize(); err != nil {
			return tables.Topic{}, tables.Group{}, err
		}
	}
	s, t := r.s, r.request.Target
	topic, topicExists := s.o.Tables.Topic(t.Topic)
	settings, groupExists := s.o.Tables.Group(t.Group)
	if topicExists && !groupExists {
		return topic, settings, protocol.Refuse(remoting.SubscriptionGroupNotExist, "group %s does not exist", t.Group)
	}
	return topic, settings, s.refusalOf(t, topic, topicExists, settings)
}

// CheckReadable returns an error if the settings would refuse a pop. An unknown group has the defaults.
func (s *Service) CheckReadable(t Target) error {
	topic, topicExists := s.o.Tables.Topic(t.Topic)
	settings, groupExists := s.o.Tables.Group(t.Group)
	if !groupExists {
		settings = tables.NewGroup()
	}
	return s.refusalOf(t, topic, topicExists, settings)
}

func (s *Service) refusalOf(t Target, topic tables.Topic, topicExists bool, settings tables.Group) error {
	if s.o.CheckRead != nil {
		if err := s.o.CheckRead(); err != nil {
			return err
		}
	}
	switch {
	case !topicExists:
		return protocol.Refuse(remoting.TopicNotExist, "topic %s does not exist", t.Topic)
	case s.o.IsDeleting != nil && s.o.IsDeleting(t):
		return protocol.Refuse(remoting.ServiceNotAvailable, "topic %s or group %s is being deleted", t.Topic, t.Group)
	case !settings.ConsumeEnable:
		return protocol.Refuse(remoting.NoPermission, "consuming is disabled for group %s", t.Group)
	case topic.Perm&protocol.PermRead == 0:
		return protocol.Refuse(remoting.NoPermission, "reading is disabled for topic %s", t.Topic)
	case !s.o.Tables.MayRead(t.Group, t.Topic):
		return protocol.Refuse(remoting.NoPermission, "reading topic %s is forbidden for group %s", t.Topic, t.Group)
	case max(t.Queue, 0) >= topic.ReadQueues:
		return protocol.Refuse(remoting.InvalidParameter, "topic %s has no queue %d, but %d queues",
			t.Topic, t.Queue, topic.ReadQueues)
	}
	return nil
}

// prepareQueues checks the settings, and returns a request for each queue. The first queue is a random one, so that a
// backlog in one does not starve the others. The caller holds the lock of the topic while it uses their offsets.
func (r *Reader) prepareQueues(ctx context.Context) ([]queueRequest, error) {
	topic, settings, err := r.checkSettings()
	if err != nil {
		return nil, err
	}
	t := r.request.Target
	first, n := int(t.Queue), 1
	if t.Queue < 0 {
		n = int(min(topic.ReadQueues, protocol.MaxQueues))
		first = rand.IntN(n)
	}
	if err := r.request.AddMemory((n - r.queues) * queueBytes); err != nil {
		return nil, err
	}
	r.queues = n
	if t.Topic != protocol.DeadPrefix+t.Group {
		r.template.MaxAttempts = max(int(settings.RetryMaxTimes)+1, 0)
	}
	all := make([]queueRequest, n)
	save := false
	for i := range all {
		t.Queue = int32((first + i) % int(topic.ReadQueues))
		var changed bool
		if all[i], changed, err = r.resume(ctx, t); err != nil {
			return nil, err
		}
		save = save || changed
	}
	if save { // otherwise a crash would repeat a reset, or move the start of a new group
		r.s.saveProgress()
	}
	return r.withRetries(ctx, all)
}

// addTo copies a batch to a result, and counts it as memory of the request.
func (r *Reader) addTo(result *Result, batch *workqueue.Batch) error {
	if err := r.request.AddMemory(int(batch.Bytes)); err != nil {
		return err
	}
	return result.add(batch)
}
