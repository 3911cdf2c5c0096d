package pop

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/generation"
	"github.com/warmlog/warmlog/internal/health"
	"github.com/warmlog/warmlog/internal/storehook"
	"github.com/warmlog/warmlog/progress"
)

const (
	// recheckInterval is the time after which a waiting pop notices a reset, other settings, or the end of its
	// connection.
	recheckInterval = time.Second
	// queueBytes is the approximate memory of a waiting pop for each of its queues.
	queueBytes = 1 << 10
)

// Request contains what a pop, a peek and a notification have in common.
type Request struct {
	Target
	Max      int // number of messages
	Ordered  bool
	Token    int64     // of the leases
	Deadline time.Time // for the wait for messages
	// AddMemory adds bytes to the memory of the request. After an error, the connection has ended.
	AddMemory func(bytes int) error
}

// Reader serves one Request, by one call of Pop, Peek or Await.
type Reader struct {
	s        *Service
	request  Request
	leases   *group.Group
	template group.Request // for each queue
	start    Start
	queues   int // for which memory is counted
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
	template := group.Request{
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
	found, err := r.poll(ctx, func(requests []group.Request) (_ bool, err error) {
		result = Result{At: r.s.o.Store.Now()}
		for i := 0; i < len(requests) && err == nil; i++ {
			err = r.take(ctx, requests[i], &result)
		}
		return result.Messages > 0, err
	})
	if !found {
		r.s.o.Traffic.AddMiss(&getmessage.Request{}, 0) // of no single queue
		return result, err
	}
	// The leases are in effect even after an error. Reporting it would hide their messages until they expire.
	_ = r.leases.Sync(ctx)
	return result, nil
}

// Await waits like Pop, but leases nothing. It reports whether messages are available.
func (r *Reader) Await(ctx context.Context) (bool, error) {
	return r.poll(ctx, func(requests []group.Request) (ready bool, err error) {
		for i := 0; i < len(requests) && !ready && err == nil; i++ {
			ready, err = r.leases.Ready(ctx, requests[i])
		}
		return ready, err
	})
}

// Peek returns messages that were never popped, without leases. It does not wait.
func (r *Reader) Peek(ctx context.Context) (Result, error) {
	lock := r.s.topicLock(r.request.Topic)
	lock.RLock()
	defer lock.RUnlock()
	requests, err := r.prepareQueues(ctx)
	if err != nil {
		return Result{}, err
	}
	result := Result{At: r.s.o.Store.Now()}
	var batch group.Batch
	defer batch.Release()
	for _, req := range requests {
		low, high, err := r.s.o.Bounds(req.Topic, req.QueueID)
		if err != nil {
			return Result{}, err
		}
		get := getmessage.Request{
			Topic:       req.Topic,
			QueueID:     req.QueueID,
			Offset:      max(req.Start, low),
			MaxMessages: result.room(req.Max),
			CheckAll:    true,
		}
		result.Rest += max(high-get.Offset, 0)
		if get.MaxMessages == 0 {
			continue
		}
		generation.Forget(&batch.Batch) // the queues share the batch
		if err := r.s.o.Store.Get(ctx, &get, &batch.Batch); err != nil {
			return Result{}, err
		}
		if err := result.add(&batch); err != nil {
			return Result{}, err
		}
	}
	result.Rest = max(result.Rest-int64(result.Messages), 0)
	return result, nil
}

// checkSettings returns the current settings of the topic and of the group, or an error if they forbid the request.
func (r *Reader) checkSettings() (progress.Topic, progress.Group, error) {
	t := r.request.Target
	tables := r.s.o.Tables.Snapshot()
	topic, topicExists := tables.Topics.Table[t.Topic]
	settings, groupExists := tables.Groups.Table[t.Group]
	var err error
	switch {
	case !topicExists:
		err = protocol.Refuse(remoting.TopicNotExist, "topic %s does not exist", t.Topic)
	case !groupExists:
		err = protocol.Refuse(remoting.SubscriptionGroupNotExist, "group %s does not exist", t.Group)
	case !settings.ConsumeEnable:
		err = protocol.Refuse(remoting.NoPermission, "consuming is disabled for group %s", t.Group)
	case topic.Perm&protocol.PermRead == 0:
		err = protocol.Refuse(remoting.NoPermission, "reading is disabled for topic %s", t.Topic)
	case max(t.Queue, 0) >= topic.ReadQueues:
		err = protocol.Refuse(remoting.InvalidParameter, "topic %s has no queue %d, but %d queues",
			t.Topic, t.Queue, topic.ReadQueues)
	}
	return topic, settings, err
}

// prepareQueues checks the settings, and returns a request for each queue. The first queue is a random one, so that a
// backlog in one does not starve the others. Start is the first offset that was not popped. The caller holds the lock
// of the topic while it uses that offset.
func (r *Reader) prepareQueues(ctx context.Context) ([]group.Request, error) {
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
	all := make([]group.Request, n)
	save := false
	for i := range all {
		t.Queue = int32((first + i) % int(topic.ReadQueues))
		next, changed, err := r.resume(ctx, t)
		if err != nil {
			return nil, err
		}
		all[i] = r.template
		all[i].QueueID, all[i].Start = t.Queue, next
		save = save || changed
	}
	if save { // otherwise a crash would repeat a reset, or move the start of a new group
		r.s.o.SaveProgress()
	}
	return all, nil
}

// poll calls try whenever the queues may contain messages, until it has found some or the deadline is over.
func (r *Reader) poll(ctx context.Context, try func([]group.Request) (bool, error)) (found bool, err error) {
	lock := r.s.topicLock(r.request.Topic)
	for round := 0; ; round++ {
		lock.RLock()
		requests, err := r.prepareQueues(ctx)
		if err == nil {
			found, err = try(requests)
		}
		lock.RUnlock()
		if found || err != nil || !time.Now().Before(r.request.Deadline) {
			return found, err
		}
		if round == 0 {
			r.s.addWaiting(r.request.Target, 1)
			defer r.s.addWaiting(r.request.Target, -1)
		}
		if err := r.awaitChange(ctx, requests); err != nil {
			return false, err
		}
	}
}

// awaitChange waits until a queue may contain messages, but at most for recheckInterval.
func (r *Reader) awaitChange(ctx context.Context, requests []group.Request) error {
	for i := range requests {
		// If the topic is deleted during the wait, an old start would skip messages of the next one with its name.
		requests[i].Start = group.First
	}
	ctx, cancel := context.WithTimeout(ctx, min(time.Until(r.request.Deadline), recheckInterval))
	defer cancel()
	if err := r.leases.Wait(ctx, requests...); ctx.Err() == nil {
		return err
	}
	return nil
}

// take leases messages of one queue if the result has room, and counts the rest of the queue.
func (r *Reader) take(ctx context.Context, req group.Request, result *Result) (err error) {
	next := req.Start
	req.Max = result.room(req.Max)
	if req.Max > 0 {
		if next, err = r.lease(ctx, req, result); err != nil {
			return err
		}
	}
	end, _ := r.s.o.Store.QueueEnd(ctx, req.Topic, req.QueueID) // 0 if unknown
	result.Rest += max(end-next, 0)
	return nil
}

// lease adds leased messages of one queue to a result. It returns the first offset that was not popped.
func (r *Reader) lease(ctx context.Context, req group.Request, result *Result) (next int64, err error) {
	t := Target{r.request.Group, req.Topic, req.QueueID}
	var batch group.Batch
	defer batch.Release()
	err = r.leases.TakeFrom(ctx, req, &batch)
	for _, corrupt := range batch.Corrupt { // the protocol cannot tell the consumer
		what := fmt.Sprintf("message of %s/%d for group %s", t.Topic, t.Queue, t.Group)
		storehook.Of(r.s.o.Store).Health.ReportLoss(health.Loss{What: what, Offset: -1, Cause: corrupt})
	}
	if batch.DeadLetters > 0 {
		// If the table is full, the next start restores the topic from the log.
		_, _ = r.s.o.Tables.EnsureDeadTopic(t.Group)
		for range batch.DeadLetters {
			r.s.o.Traffic.AddDead(t.Topic, t.Group)
		}
	}
	if err != nil {
		return 0, err
	}
	at := r.s.commitPosition(ctx, r.leases, t)
	next = max(req.Start, at.Next)
	if len(batch.Leases) == 0 {
		return next, nil
	}
	if err := r.request.AddMemory(int(batch.Bytes)); err != nil {
		return 0, err
	}
	if err := result.add(&batch); err != nil {
		return 0, err
	}
	batch.NextOffset = next // also after a redelivery
	r.s.o.Traffic.AddPull(&getmessage.Request{Group: t.Group, Topic: t.Topic, QueueID: t.Queue}, &batch.Batch)
	return next, nil
}
