package broker

import (
	"cmp"
	"strconv"
	"sync"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/broker/routing"
	"github.com/warmlog/warmlog/getmessage"
)

// Bits of a pull's sysFlag. Source: PullSysFlag.
const (
	pullCommits = 1 << iota // commitOffset is valid
	pullWaits               // the client accepts a long poll
	pullFilters             // the header has a subscription
)

const (
	// maxLongPoll is below the 30 s after which clients give up.
	maxLongPoll = 20 * time.Second
	// maxPullMessages is the limit of RocketMQ's clients (DefaultMQPushConsumerImpl.checkConfig). If a filter matches
	// nothing, the store examines as many messages.
	maxPullMessages = 1024
	// If a connection has more than maxLargeCopies pulls from disk, further ones get at most smallCopyBytes. A consumer
	// of 1,000 queues with answers of 256 KiB would reach remoting.Options.MaxMemory, and lose its connection.
	maxLargeCopies = 64
	smallCopyBytes = 64 << 10
)

// zoneField has the zone of a Java client. Source: DynamicalExtFieldRPCHook.
const zoneField = "__ZONE_NAME"

// pullRequest is a pull without an answer.
type pullRequest struct {
	b         *Broker
	ticket    remoting.Ticket
	req       getmessage.Request
	zone      string // of the consumer; empty: unknown
	settings  groupSettings
	topicFlag int32
	deadline  time.Time  // of the long poll; zero: none
	id        pullID     // has the client's offset; a long poll moves req.Offset past rejected messages
	waited    bool       // the long poll has begun
	longPolls *longPolls // of the connection
	moved     bool       // the consumer must continue at another offset than it has requested

	groupSubscription   *protocol.Expression // of the group's heartbeats, if the pull uses it; otherwise nil
	subscriptionChanged bool                 // during the long poll
}

// groupSettings are the settings of a group that an answer needs.
type groupSettings struct {
	brokers routing.Group
	flag    int32
}

var batches = sync.Pool{New: func() any { return new(getmessage.Batch) }}

// pull answers with messages. If there are none, it may wait for them: see startLongPoll. Source: PullMessageProcessor,
// PullRequestHoldService.
func (b *Broker) pull(r *remoting.Request) {
	polls := longPollsOf(r.Conn())
	p, err := b.parsePull(r)
	if err != nil {
		b.refusePull(r.Ticket(), pullIDOf(r), err)
		return
	}
	p.longPolls, p.id = polls, pullIDOf(r)
	if chargeFilter(p.ticket, p.req.Filter) == nil {
		b.runAsync(p.ticket, p.serve) // it may wait for the disk
	}
}

// parsePull validates a pull, in the same order as RocketMQ.
func (b *Broker) parsePull(r *remoting.Request) (*pullRequest, error) {
	h := protocol.Header{Fields: r.Fields}
	p := &pullRequest{b: b, ticket: r.Ticket()}
	p.req = getmessage.Request{
		CheckAll:    true, // clients trust the lengths in a record
		Group:       h.String("consumerGroup"),
		Topic:       h.String("topic"),
		QueueID:     h.Int32("queueId"),
		Offset:      h.Int64("queueOffset"),
		MaxMessages: min(max(int(h.Int32("maxMsgNums")), 1), maxPullMessages),
		MaxBytes:    h.OptionalInt("maxMsgBytes", 0),
	}
	flag := h.Int32("sysFlag")
	commit := h.OptionalInt("commitOffset", 0)
	wait := min(h.OptionalInt("suspendTimeoutMillis", 0), maxLongPoll.Milliseconds())
	if h.Err != nil {
		return nil, h.Err
	}
	if self := b.routingSelf(); self.Slave && !self.SlaveRead {
		return nil, protocol.Refuse(remoting.SystemBusy, "this broker is a slave, and reading from slaves is disabled")
	}
	group, err := b.tables.EnsureGroup(p.req.Group)
	if err != nil {
		return nil, err
	}
	topic, exists := b.tables.Topic(p.req.Topic)
	switch {
	case !group.ConsumeEnable:
		return nil, protocol.Refuse(remoting.NoPermission, "consuming is disabled for group %s", p.req.Group)
	case !exists:
		return nil, protocol.Refuse(remoting.TopicNotExist, "topic %s does not exist", p.req.Topic)
	case topic.Perm&protocol.PermRead == 0:
		return nil, protocol.Refuse(remoting.NoPermission, "reading is disabled for topic %s", p.req.Topic)
	case p.req.QueueID < 0 || p.req.QueueID >= topic.ReadQueues:
		return nil, protocol.Refuse(remoting.InvalidParameter, "topic %s has no queue %d, but %d queues",
			p.req.Topic, p.req.QueueID, topic.ReadQueues)
	}
	p.settings = groupSettings{routing.Group{BrokerID: group.BrokerID, WhenSlow: group.WhichBrokerWhenSlow}, group.SysFlag}
	p.topicFlag, p.zone = topic.SysFlag, h.OptionalString(zoneField)
	e := protocol.Expression{Kind: h.OptionalString("expressionType"), Text: h.OptionalString("subscription")}
	if flag&pullFilters != 0 {
		p.req.Filter, err = p.headerFilter(e, r.Language)
	} else {
		sql := !e.IsTags() || group.Attributes[attributeFilter] != ""
		p.req.Filter, err = p.groupFilter(h.OptionalInt("subVersion", 0), sql)
	}
	if err != nil {
		return nil, err
	}
	if flag&pullCommits != 0 && b.node.IsMaster() {
		_ = b.commit(p.req.Topic, p.req.Group, p.req.QueueID, commit) // the answer to a pull cannot report this error
	}
	if flag&pullWaits != 0 && wait > 0 {
		p.deadline = time.Now().Add(time.Duration(wait) * time.Millisecond)
	}
	return p, nil
}

// checkPosition notes where the consumer is. If it must continue elsewhere, the pull continues there.
func (p *pullRequest) checkPosition() {
	if to := p.b.progress().Resume(p.req.Topic, p.req.Group, p.req.QueueID, p.req.Offset); to != p.req.Offset {
		p.req.Offset, p.moved = to, true
	}
}

// read reads the messages of a pull.
func (p *pullRequest) read(batch *getmessage.Batch) error {
	copying := p.longPolls.copying.Add(1)
	defer p.longPolls.copying.Add(-1)
	if copying > maxLargeCopies {
		p.req.MaxBytes = min(cmp.Or(p.req.MaxBytes, smallCopyBytes), smallCopyBytes)
	}
	began := time.Now()
	if err := p.b.store.Get(p.b.ctx, &p.req, batch); err != nil {
		return err
	}
	p.b.traffic.AddRead(time.Since(began))
	return nil
}

// serve reads messages, and answers the pull or starts a long poll.
func (p *pullRequest) serve() {
	b := p.b
	p.checkPosition()
	batch := batches.Get().(*getmessage.Batch)
	defer batches.Put(batch)
	defer batch.Release()
	if err := p.read(batch); err != nil {
		p.id.offset = p.req.Offset // the consumer may have been moved
		b.refusePull(p.ticket, p.id, err)
		return
	}
	if batch.Decision.Cold {
		p.longPolls.copying.Add(1)
		defer p.longPolls.copying.Add(-1)
	}
	status, remark := routing.Status(batch.Status), batch.Status.String() // both enumerations have the same order
	switch {
	case p.moved:
		status, remark, batch.NextOffset = routing.OffsetReset, "OFFSET_RESET", p.req.Offset
	case p.subscriptionChanged: // the client would filter by its old subscription: it must pull again
		status, remark, batch.NextOffset = routing.NoMatchedMessage, "SUBSCRIPTION_CHANGED", p.id.offset
	}
	to := b.route(p, batch, status)
	leaves := b.reportResult(p, batch, to)
	// A pull waits again only if its filter has rejected the records that woke it.
	rejected := p.waited && !p.subscriptionChanged && status == routing.NoMatchedMessage && batch.NextOffset == batch.MaxOffset
	if (rejected || to.Code == remoting.PullNotFound && !p.waited && !leaves) && time.Now().Before(p.deadline) {
		if rejected {
			p.req.Offset = batch.NextOffset
		}
		p.startLongPoll()
		return
	}
	answer := &remoting.Command{Code: to.Code, Remark: remark, Fields: pullFields(to, batch.NextOffset, batch.MinOffset, batch.MaxOffset, p.topicFlag, p.settings.flag)}
	if to.Code == remoting.PullOffsetMoved && batch.Lost > 0 { // they were deleted before the group read them
		answer.Fields.Set("lostMessages", strconv.FormatInt(batch.Lost, 10))
	}
	if to.Code != remoting.Success {
		b.traffic.AddMiss(&p.req, batch.NextOffset)
		again := to.Code == remoting.PullRetryImmediately && batch.NextOffset == p.req.Offset
		batch.Release()
		if again && !leaves && b.o.Rules != routing.RocketMQ {
			pause(b.ctx, retryDelay)
		}
		_ = p.ticket.Answer(answer) // fails if the client has left
		return
	}
	b.traffic.AddPull(&p.req, batch)
	_ = p.ticket.AnswerWith(answer, body{batch}) // fails if the client has left
}

// body is a batch as the body of an answer.
type body struct{ *getmessage.Batch }

func (b body) Bytes() int64 { return b.Batch.Bytes }
func (b body) Copied() int64 {
	if b.Decision.Cold {
		return b.Batch.Bytes
	}
	return 0
}
