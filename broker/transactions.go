package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule/journal"
)

// Source: TransactionalMessageUtil, MessageConst.
const (
	markTag          = "d"
	transactionGroup = "CID_RMQ_SYS_TRANS"

	propProducerGroup = "PGROUP"
	propTransactionID = "__transactionId__"
	propChecks        = "TRANSACTION_CHECK_TIMES"
	propFirstCheck    = "CHECK_IMMUNITY_TIME_IN_SECONDS"
	propFirstHalf     = "TRAN_PREPARED_QUEUE_OFFSET"
)

// TransactionOptions configure the check-back, in which the broker asks a producer for the result of an open
// transaction. A field with the zero value has its default.
type TransactionOptions struct {
	// Timeout is the age of a transaction at its first check, unless its message has the property
	// CHECK_IMMUNITY_TIME_IN_SECONDS. 0: 6 s.
	Timeout time.Duration
	// CheckInterval is the time between two checks. 0: 30 s.
	CheckInterval time.Duration
	// MaxChecks is the number of checks after which the message moves to TRANS_CHECK_MAX_TIME_TOPIC. A check also counts
	// if no producer of the group is connected. 0: 15.
	MaxChecks int
	// MaxOpen is the number of open transactions from which new ones are refused. They are counted once a second, and
	// each takes about 100 bytes of memory. 0: 1,000,000.
	MaxOpen int
}

// maxEnding limits the requests that have a half message in memory. They share syncs.
const maxEnding = 64

// transactions has the state of transactions: a group reads the half messages, and those that it has not completed are
// open. Their leases time the checks.
type transactions struct {
	TransactionOptions
	group  *group.Group
	full   atomic.Bool   // MaxOpen is reached
	ending chan struct{} // has an element for each running END_TRANSACTION

	mu        sync.Mutex   // held while the marks of a RocketMQ broker are read; before the locks of the store
	term      int64        // of the store when they were read; guarded by mu
	inherited atomic.Int64 // the end of the log at that time
}

func (b *Broker) openTransactions() (err error) {
	t, o := &b.transactions, b.o.Transactions
	if o.Timeout < 0 || o.CheckInterval < 0 || o.MaxChecks < 0 || o.MaxOpen < 0 {
		return fmt.Errorf("a field of Transactions is negative: %+v", o)
	}
	t.Timeout, t.CheckInterval = cmp.Or(o.Timeout, 6*time.Second), cmp.Or(o.CheckInterval, 30*time.Second)
	t.MaxChecks, t.MaxOpen = cmp.Or(o.MaxChecks, 15), cmp.Or(o.MaxOpen, 1_000_000)
	t.ending = make(chan struct{}, maxEnding)
	// Clients cannot use this name for a group.
	t.group, err = group.Open(b.scheduler, "broker.transactions", group.Options{AckWait: t.CheckInterval, MaxPending: t.MaxOpen, DeadLetterTopic: protocol.AbandonedTopic})
	return err
}

// prepareHalf redirects the message that begins a transaction. Source: TransactionalMessageBridge.
func (b *Broker) prepareHalf(m *message.Message) error {
	if b.transactions.full.Load() {
		return protocol.Refuse(remoting.ServiceNotAvailable, "too many open transactions: the limit is %d",
			b.transactions.MaxOpen)
	}
	m.Properties = append(protocol.WithoutProperties(m.Properties, propTransactionID, journal.PropTopic, journal.PropQueue, propChecks, propFirstHalf),
		message.Property{Name: propTransactionID, Value: protocol.Property(m.Properties, message.PropUniqueKey)},
		message.Property{Name: journal.PropTopic, Value: m.Topic},
		message.Property{Name: journal.PropQueue, Value: strconv.Itoa(int(m.QueueID))})
	m.Topic, m.QueueID = protocol.HalfTopic, 0
	return nil
}

// endTransaction handles END_TRANSACTION. The first commit or rollback counts, and later ones have no effect. Producers
// do not wait for the answer: after a failure, the next check repeats the request. Source: EndTransactionProcessor.
func (b *Broker) endTransaction(r *remoting.Request, _ *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	producers, result := h.String("producerGroup"), h.Int32("commitOrRollback")
	offset, physical := h.Int64("tranStateTableOffset"), h.Int64("commitLogOffset")
	if h.Err != nil || result == 0 { // 0: the producer does not know the result yet
		return h.Err
	}
	if result != message.SysFlagCommit && result != message.SysFlagRollback {
		return protocol.Refuse(remoting.InvalidParameter, "field commitOrRollback is %d, not 0, 8 or 12", result)
	}
	if err := b.requireMaster(); err != nil {
		return err
	}
	b.transactions.ending <- struct{}{}
	defer func() { <-b.transactions.ending }()
	ctx := b.ctx
	if err := b.resumeTransactions(ctx); err != nil {
		return err
	}
	half, err := b.transactionRecord(ctx, protocol.HalfTopic, offset)
	if err != nil {
		return err
	}
	if err := b.authorizeRecord(r, half, acl.Pub); err != nil {
		return err
	}
	// After a fail-over, another transaction may have both offsets.
	key := string(half.Property(message.PropUniqueKey))
	if half.PhysicalOffset() != physical || string(half.Property(propProducerGroup)) != producers ||
		key != "" && key != h.OptionalString("transactionId") && key != h.OptionalString("msgId") {
		return protocol.Refuse(remoting.SystemError,
			"half message %d has another commitLogOffset, producerGroup or transactionId", offset)
	}
	if result == message.SysFlagRollback {
		return b.completeHalf(ctx, half, nil)
	}
	if obsolete, err := b.dropObsolete(ctx, half); obsolete || err != nil {
		return err
	}
	m := restoreHalf(half, protocol.PropHalf, journal.PropTopic, journal.PropQueue)
	m.SysFlag, m.PreparedTransactionOffset = m.SysFlag|message.SysFlagCommit, physical
	return b.completeHalf(ctx, half, m)
}

// transactionRecord reads a half message or a mark by its queue offset. A physical offset from a client could point to a
// forged record within a body.
func (b *Broker) transactionRecord(ctx context.Context, topic string, offset int64) (*message.View, error) {
	for v, err := range b.store.Messages(ctx, topic, 0, offset) {
		if err != nil || v.QueueOffset() == offset {
			return v, err
		}
		break
	}
	return nil, fmt.Errorf("topic %s has no message at offset %d", topic, offset)
}

// restoreHalf returns a half message with its real queue, and without the named properties.
func restoreHalf(half *message.View, without ...string) *message.Message {
	m := journal.MessageOf(half, without...)
	m.Topic, m.QueueID = string(half.Property(journal.PropTopic)), int32(protocol.IntProperty(half, journal.PropQueue))
	return m
}

// dropObsolete ends a transaction whose queue was deleted since it began, or that a RocketMQ broker has ended or replaced.
func (b *Broker) dropObsolete(ctx context.Context, half *message.View) (obsolete bool, err error) {
	topic, queue := string(half.Property(journal.PropTopic)), int32(protocol.IntProperty(half, journal.PropQueue))
	err = b.scheduler.Journal().Do(ctx, func(st *journal.State) error {
		obsolete = half.PhysicalOffset() < st.Generation(topic, queue)
		return nil
	})
	if err == nil && !obsolete {
		obsolete, err = b.copiedByRocketMQ(ctx, half)
	}
	if err == nil && obsolete {
		err = b.completeHalf(ctx, half, nil)
	}
	return obsolete, err
}

// completeHalf ends a transaction and appends m, which may be nil, unless the transaction has ended before. Only RocketMQ
// brokers need the mark that follows.
func (b *Broker) completeHalf(ctx context.Context, half *message.View, m *message.Message) error {
	all := []*message.Message{{
		Topic: protocol.MarkTopic, Tags: markTag, Body: strconv.AppendInt(nil, half.QueueOffset(), 10),
		BornTimestamp: b.store.Now().UnixMilli(), BornHost: b.host,
	}}
	if m != nil {
		all = slices.Insert(all, 0, m)
	}
	for _, m := range all {
		m.Properties = protocol.WithProperty(m.Properties, journal.PropSource, strconv.FormatInt(half.PhysicalOffset(), 10))
	}
	if err := b.transactions.group.Complete(ctx, protocol.HalfTopic, 0, half.QueueOffset(), all[0], all[1:]...); !errors.Is(err, group.ErrStale) {
		return err
	}
	return nil
}
