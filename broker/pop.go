package broker

import (
	"context"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/message"
)

const (
	// maxPopWait is below the time after which a silent connection is closed.
	maxPopWait = time.Minute
	// popRecheck is the time after which a waiting pop notices a reset, other settings, or the end of its connection.
	popRecheck = time.Second
	// maxInvisible keeps times far from an overflow.
	maxInvisible = 10 * 365 * 24 * time.Hour
	// maxPopBytes is the size from which an answer gets no messages of further queues.
	maxPopBytes = 256 << 10
	// popQueueBytes is the approximate memory of a waiting pop for each of its queues.
	popQueueBytes = 1 << 10
	// propHandle is the property in which clients keep the receipt handle. Source: MessageConst.
	propHandle = "POP_CK"
)

// pops has the state of running pops.
type pops struct {
	topics [64]sync.RWMutex // by the hash of a topic's name: see pops.topic
	groups [64]sync.Mutex   // by the hash of a group's name; held while its position and its progress are compared

	mu      sync.Mutex
	waiting map[popTarget]int // number of long polls; guarded by mu
}

// popTarget is a group with a queue. A negative queue means all of the topic.
type popTarget struct {
	group, topic string
	queue        int32
}

func parsePopTarget(h *protocol.Header) popTarget {
	return popTarget{h.String("consumerGroup"), h.String("topic"), h.Int32("queueId")}
}

// popRequest is a pop, a peek or a notification.
type popRequest struct {
	popTarget
	b        *Broker
	r        *remoting.Request
	leases   *group.Group
	template group.Request // for each queue
	deadline time.Time
	start    startMode
	queues   int // for which memory is counted
}

// parsePop reads the fields that these requests have in common. It creates an unknown group.
func (b *Broker) parsePop(r *remoting.Request, h *protocol.Header) (p *popRequest, err error) {
	p = &popRequest{popTarget: parsePopTarget(h), b: b, r: r}
	p.deadline = time.Now().Add(milliseconds(h.OptionalInt("pollTime", 0), maxPopWait))
	// The token travels as reviveQid: clients keep those 31 bits in a handle, also when its times change.
	ordered, token := h.OptionalString("order") == "true", rand.Uint32()
	if id := h.OptionalString("attemptId"); ordered && id != "" {
		token = crc32.ChecksumIEEE([]byte(id))
	}
	p.template = group.Request{
		Topic: p.topic, Ordered: ordered, Rewind: ordered, Token: int64(token%math.MaxInt32) + 1,
		Max: int(min(max(h.OptionalInt("maxMsgNums", 1), 1), maxPullMessages)),
	}
	if h.Err != nil {
		return nil, h.Err
	}
	if p.leases, err = b.popGroup(p.popTarget); err != nil {
		return nil, err
	}
	if _, err := b.tables.EnsureGroup(p.group); err != nil {
		return nil, err
	}
	return p, b.awaitProgress()
}

// milliseconds converts a field to a duration from 0 to limit.
func milliseconds(n int64, limit time.Duration) time.Duration {
	return time.Duration(min(max(n, 0), limit.Milliseconds())) * time.Millisecond
}

// popGroup returns the leases of a group, if a client may use them for a topic.
func (b *Broker) popGroup(t popTarget) (*group.Group, error) {
	if err := b.requireMaster(); err != nil {
		return nil, err
	}
	switch _, exists := b.tables.Topic(t.topic); {
	case !exists:
		return nil, protocol.Refuse(remoting.TopicNotExist, "topic %s does not exist", t.topic)
	case protocol.IsInternalTopic(t.topic):
		return nil, protocol.Refuse(remoting.NoPermission, "topic %s is reserved for the broker", t.topic)
	case !protocol.ValidGroup(t.group):
		return nil, protocol.Refuse(remoting.SubscriptionGroupNotExist, "%q is not a valid name of a group", t.group)
	}
	return group.Open(b.scheduler, t.group, group.Options{})
}

// requests checks the current settings, and returns a request for each queue. The first queue is a random one, so that a
// backlog in one does not starve the others. Start is the first offset that was not popped. The caller holds the lock of
// the topic while it uses that offset.
func (p *popRequest) requests() ([]group.Request, error) {
	tables := p.b.tables.Snapshot()
	topics, groups := tables.Topics, tables.Groups
	topic, hasTopic := topics.Table[p.topic]
	settings, hasGroup := groups.Table[p.group]
	switch {
	case !hasTopic:
		return nil, protocol.Refuse(remoting.TopicNotExist, "topic %s does not exist", p.topic)
	case !hasGroup:
		return nil, protocol.Refuse(remoting.SubscriptionGroupNotExist, "group %s does not exist", p.group)
	case !settings.ConsumeEnable:
		return nil, protocol.Refuse(remoting.NoPermission, "consuming is disabled for group %s", p.group)
	case topic.Perm&protocol.PermRead == 0:
		return nil, protocol.Refuse(remoting.NoPermission, "reading is disabled for topic %s", p.topic)
	case max(p.queue, 0) >= topic.ReadQueues:
		return nil, protocol.Refuse(remoting.InvalidParameter, "topic %s has no queue %d, but %d queues",
			p.topic, p.queue, topic.ReadQueues)
	}
	first, n := int(p.queue), 1
	if p.queue < 0 {
		n = int(min(topic.ReadQueues, protocol.MaxQueues))
		first = rand.IntN(n)
	}
	if err := p.r.Ticket().AddMemory((n - p.queues) * popQueueBytes); err != nil {
		return nil, err // the connection has ended
	}
	p.queues = n
	if p.topic != protocol.DeadPrefix+p.group {
		p.template.MaxAttempts = max(int(settings.RetryMaxTimes)+1, 0)
	}
	all, save := make([]group.Request, n), false
	for i := range all {
		all[i] = p.template
		all[i].QueueID = int32((first + i) % int(topic.ReadQueues))
		next, changed, err := p.resume(all[i].QueueID)
		if err != nil {
			return nil, err
		}
		all[i].Start, save = next, save || changed
	}
	if save { // otherwise a crash would repeat a reset, or move the start of a new group
		p.b.save()
		p.b.share()
	}
	return all, nil
}

// poll calls try whenever the queues may have messages, until it has found some or the deadline is over.
func (p *popRequest) poll(try func([]group.Request) (bool, error)) (found bool, err error) {
	for round := 0; ; round++ {
		p.b.pops.topic(p.topic).RLock()
		requests, err := p.requests()
		if err == nil {
			found, err = try(requests)
		}
		p.b.pops.topic(p.topic).RUnlock()
		if found || err != nil || !time.Now().Before(p.deadline) {
			return found, err
		}
		if round == 0 {
			p.countWaiting(1)
			defer p.countWaiting(-1)
		}
		for i := range requests {
			// If the topic is deleted during the wait, an old start would skip messages of the next one with its name.
			requests[i].Start = group.First
		}
		ctx, cancel := context.WithTimeout(p.b.ctx, min(time.Until(p.deadline), popRecheck))
		err = p.leases.Wait(ctx, requests...)
		failed := err != nil && ctx.Err() == nil
		if cancel(); failed {
			return false, err
		}
	}
}

func (p *popRequest) countWaiting(n int) {
	p.b.traffic.AddLongPolls(int64(n))
	all := &p.b.pops
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.waiting == nil {
		all.waiting = map[popTarget]int{}
	}
	if all.waiting[p.popTarget] += n; all.waiting[p.popTarget] == 0 {
		delete(all.waiting, p.popTarget)
	}
}

// pop handles POP_MESSAGE. It leases messages for the invisible time, and may wait for them. Source: PopMessageProcessor.
func (b *Broker) pop(r *remoting.Request, answer *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	invisible, mode := max(milliseconds(h.Int64("invisibleTime"), maxInvisible), time.Millisecond), h.OptionalInt("initMode", 0)
	p, err := b.parsePop(r, &h)
	if err != nil {
		return err
	}
	if p.start, p.template.AckWait = startFirst, invisible; mode != 0 { // source: ConsumeInitMode
		p.start = startLast
	}
	if p.template.Filter, err = b.filter(h.OptionalString("expType"), h.OptionalString("exp")); err != nil {
		return err
	}
	if err := chargeFilter(r.Ticket(), p.template.Filter); err != nil {
		return err
	}
	var got popped
	found, err := p.poll(func(requests []group.Request) (_ bool, err error) {
		got = popped{at: b.store.Now()}
		for i := 0; i < len(requests) && err == nil; i++ {
			err = p.take(requests[i], &got)
		}
		return got.messages > 0, err
	})
	got.fill(answer, invisible, p.template.Token)
	if !found {
		b.traffic.AddMiss(&getmessage.Request{}, 0) // of no single queue
		answer.Code = remoting.PollingTimeout
		return err
	}
	// The leases are in effect even after an error. Reporting it would hide their messages until they expire.
	_ = p.leases.Sync(b.ctx)
	return nil
}

// take adds messages of one queue to an answer, unless that is full.
func (p *popRequest) take(req group.Request, to *popped) error {
	b, next := p.b, req.Start
	if req.Max -= to.messages; req.Max > 0 && len(to.body) < maxPopBytes {
		var batch group.Batch
		defer batch.Release()
		err := p.leases.TakeFrom(b.ctx, req, &batch)
		if batch.DeadLetters > 0 {
			_, _ = b.tables.EnsureDeadTopic(p.group) // if the table is full, the next start restores the topic from the log
			for range batch.DeadLetters {
				b.traffic.AddDead(p.topic, p.group)
			}
		}
		if err != nil {
			return err
		}
		if next = max(next, b.commitPopped(p.leases, popTarget{p.group, p.topic, req.QueueID}).Next); len(batch.Leases) > 0 {
			if err := p.r.Ticket().AddMemory(int(batch.Bytes)); err != nil {
				return err
			}
			if err := to.add(&batch); err != nil {
				return err
			}
			batch.NextOffset = next // also after a redelivery
			b.traffic.AddPull(&getmessage.Request{Group: p.group, Topic: p.topic, QueueID: req.QueueID}, &batch.Batch)
		}
	}
	end, _ := b.end(p.topic, req.QueueID) // 0 if unknown
	to.rest += max(end-next, 0)
	return nil
}

// popped is the answer to a pop or a peek.
type popped struct {
	at              time.Time
	body            []byte
	messages        int
	rest            int64    // messages that were never popped
	starts, offsets []string // of each queue. Source: ExtraInfoUtil.
	forwarded       bool     // a message was sent with the handle of an earlier pop
}

// add copies the records of a batch, and adds their earlier attempts to their reconsume times.
func (a *popped) add(batch *group.Batch) error {
	body, offsets := a.body, []string(nil)
	err := getmessage.Guard(func() {
		for i, v := range batch.Records() {
			at := len(body)
			if body = append(body, v.Raw()...); batch.Leases != nil {
				message.SetReconsumeTimes(body[at:], v.ReconsumeTimes()+int32(batch.Leases[i].Attempt-1))
				offsets = append(offsets, strconv.FormatInt(batch.Leases[i].Offset, 10))
				a.forwarded = a.forwarded || v.Property(propHandle) != nil
			}
		}
	})
	if err != nil {
		return err
	}
	if a.body, a.messages = body, a.messages+len(batch.Records()); offsets != nil {
		kind := 0
		if _, retry := protocol.RetryGroup(batch.Leases[0].Topic); retry {
			kind = 1
		}
		queue := fmt.Sprintf("%d %d ", kind, batch.Leases[0].QueueID)
		a.starts, a.offsets = append(a.starts, queue+offsets[0]), append(a.offsets, queue+strings.Join(offsets, ","))
	}
	return nil
}

func (a *popped) fill(answer *remoting.Command, invisible time.Duration, token int64) {
	answer.Body = a.body
	setHandle(answer, a.at, invisible, token)
	answer.Fields.Set("restNum", strconv.FormatInt(a.rest, 10))
	if a.starts != nil && !a.forwarded { // without these fields, clients replace the handle that a message has
		answer.Fields.Set("startOffsetInfo", strings.Join(a.starts, ";"))
		answer.Fields.Set("msgOffsetInfo", strings.Join(a.offsets, ";"))
	}
}

// peek handles PEEK_MESSAGE. It returns messages that were never popped, without leases. Source: PeekMessageProcessor.
func (b *Broker) peek(r *remoting.Request, answer *remoting.Command) error {
	p, err := b.parsePop(r, &protocol.Header{Fields: r.Fields})
	if err != nil {
		return err
	}
	b.pops.topic(p.topic).RLock()
	defer b.pops.topic(p.topic).RUnlock()
	requests, err := p.requests()
	if err != nil {
		return err
	}
	got := popped{at: b.store.Now()}
	var batch group.Batch
	defer batch.Release()
	for _, req := range requests {
		low, high, err := b.bounds(p.topic, req.QueueID)
		if err != nil {
			return err
		}
		get := getmessage.Request{Topic: p.topic, QueueID: req.QueueID, Offset: max(req.Start, low), MaxMessages: req.Max - got.messages, CheckAll: true}
		if got.rest += max(high-get.Offset, 0); get.MaxMessages == 0 || len(got.body) >= maxPopBytes {
			continue
		}
		if err := b.store.Get(b.ctx, &get, &batch.Batch); err != nil {
			return err
		}
		if err := got.add(&batch); err != nil {
			return err
		}
	}
	got.rest = max(got.rest-int64(got.messages), 0)
	if got.fill(answer, 0, 0); got.messages == 0 {
		answer.Code = remoting.PullNotFound
	}
	return nil
}

// notification handles NOTIFICATION. It waits like a pop, but leases nothing. Source: NotificationProcessor.
func (b *Broker) notification(r *remoting.Request, answer *remoting.Command) error {
	p, err := b.parsePop(r, &protocol.Header{Fields: r.Fields})
	if err != nil {
		return err
	}
	found, err := p.poll(func(requests []group.Request) (ready bool, err error) {
		for i := 0; i < len(requests) && !ready && err == nil; i++ {
			ready, err = p.leases.Ready(b.ctx, requests[i])
		}
		return ready, err
	})
	answer.Fields.Set("hasMsg", strconv.FormatBool(found))
	answer.Fields.Set("pollingFull", "false")
	return err
}

// pollingInfo handles POLLING_INFO. The answer has the number of waiting pops and notifications.
func (b *Broker) pollingInfo(r *remoting.Request, answer *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	b.pops.mu.Lock()
	defer b.pops.mu.Unlock()
	answer.Fields.Set("pollingNum", strconv.Itoa(b.pops.waiting[parsePopTarget(&h)]))
	return h.Err
}
