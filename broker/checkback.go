package broker

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule/journal"
)

const (
	// checkRound is the longest pause between two rounds of checks, and the time after which a round ends. Most
	// transactions begin and end within a pause, and need no lease.
	checkRound = time.Second
	// maxFirstCheck limits the property CHECK_IMMUNITY_TIME_IN_SECONDS.
	maxFirstCheck = 24 * 60 * 60
)

// checkTransactions asks producers for the results of open transactions, until ctx ends. Without it, the crash of a
// producer or a lost request would leave a transaction open forever. Source: TransactionalMessageServiceImpl.check.
func (b *Broker) checkTransactions(ctx context.Context) {
	t := &b.transactions
	for failing := false; ctx.Err() == nil; {
		more, err := b.checkDue(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			b.o.Logger.Warn("checking transactions fails; retrying", "error", err)
		}
		if failing = err != nil; failing || !more {
			pause(ctx, min(checkRound, t.Timeout, t.CheckInterval))
		}
	}
}

// checkDue runs one round of checks. It reports whether more may be due.
func (b *Broker) checkDue(ctx context.Context) (more bool, err error) {
	if err := b.resumeTransactions(ctx); err != nil {
		return false, err
	}
	t := &b.transactions
	open, oldest, err := t.group.Backlog(ctx, protocol.HalfTopic, 0)
	if err != nil {
		return false, err
	}
	t.full.Store(open >= int64(t.MaxOpen))
	b.publishTransactions(ctx, oldest)
	var batch group.Batch
	for end := time.Now().Add(checkRound); time.Now().Before(end); {
		err := t.group.TakeFrom(ctx, group.Request{Topic: protocol.HalfTopic}, &batch)
		if batch.Lost > 0 || len(batch.Corrupt) > 0 {
			b.o.Logger.Error("half messages of transactions are lost", "deleted", batch.Lost, "corrupt", batch.Corrupt)
		}
		if batch.Release(); err != nil || len(batch.Leases) == 0 {
			return false, err
		}
		var checks sync.WaitGroup // they share syncs
		errs := make([]error, len(batch.Leases))
		for i, lease := range batch.Leases {
			checks.Go(func() {
				if err := b.checkHalf(ctx, lease, end); !errors.Is(err, group.ErrStale) {
					errs[i] = err
				}
			})
		}
		checks.Wait()
		if err := errors.Join(errs...); err != nil {
			return false, err
		}
	}
	return true, nil
}

// checkHalf handles a new lease of a half message. The first lease lasts until the first check, and each later one is a
// check. checkHalf waits for a slow producer until a deadline.
func (b *Broker) checkHalf(ctx context.Context, lease group.Lease, deadline time.Time) error {
	t := &b.transactions
	half, err := b.transactionRecord(ctx, protocol.HalfTopic, lease.Offset)
	if errors.Is(err, warmlog.ErrCorrupt) {
		b.o.Logger.Error("the half message of a transaction is corrupt and is not delivered", "error", err)
		return t.group.Ack(ctx, lease)
	} else if err != nil {
		return err
	}
	wait := t.Timeout
	if seconds := protocol.IntProperty(half, propFirstCheck); seconds >= 0 {
		wait = time.Duration(min(seconds, maxFirstCheck)) * time.Second
	}
	wait -= max(0, b.store.Now().Sub(time.UnixMilli(half.StoreTimestamp())))
	checks := lease.Attempt - 1
	if checks == 0 || checks == 1 && wait > checkRound { // a crash can prevent the first extension
		_, err := t.group.Extend(ctx, lease, max(wait, 0))
		return err
	}
	if obsolete, err := b.dropObsolete(ctx, half); obsolete || err != nil {
		return err
	}
	if checks > t.MaxChecks {
		return b.abandonHalf(ctx, half)
	}
	if conn := b.producerFor(half); conn != nil {
		request := b.checkRequest(half, checks)
		for request != nil && errors.Is(conn.SendOneWay(request), remoting.ErrSlow) && time.Now().Before(deadline) {
			if !pause(ctx, checkRound/100) {
				break
			}
		}
	}
	return nil
}

// producerFor returns the connection of a random producer that may end a transaction, or nil. Any user can join a producer
// group, and a check contains the message.
func (b *Broker) producerFor(half *message.View) *remoting.Conn {
	all := b.producers.Members(string(half.Property(propProducerGroup)))
	if b.o.Users != nil {
		all = slices.DeleteFunc(all, func(p *clients.Producer) bool {
			user, _ := b.o.Users.User(p.User)
			return !user.May(acl.Pub, acl.Topic+string(half.Property(journal.PropTopic)), addrPortOf(p.Conn.RemoteAddr()).Addr())
		})
	}
	if len(all) == 0 {
		return nil
	}
	return all[rand.N(len(all))].Conn
}

// checkRequest returns CHECK_TRANSACTION_STATE, or nil if the half message has no valid queue. The producer responds with
// END_TRANSACTION.
func (b *Broker) checkRequest(half *message.View, checks int) *remoting.Command {
	// The properties stay within their limit, because more is removed than added.
	m := restoreHalf(half, journal.PropTopic, journal.PropQueue, protocol.PropTraced)
	m.Properties = protocol.WithProperty(m.Properties, propChecks, strconv.Itoa(checks))
	if m.Validate(false) != nil {
		return nil
	}
	record := message.AppendRecord(nil, m, b.host, false)
	message.Stamp(record, half.QueueOffset(), half.PhysicalOffset(), half.StoreTimestamp(), false)
	key := string(half.Property(message.PropUniqueKey))
	return &remoting.Command{Code: remoting.CheckTransactionState, Version: remoting.Version, Body: record, Fields: remoting.Fields{
		{Name: "topic", Value: m.Topic},
		{Name: "bname", Value: b.o.Name},
		{Name: "tranStateTableOffset", Value: strconv.FormatInt(half.QueueOffset(), 10)},
		{Name: "commitLogOffset", Value: strconv.FormatInt(half.PhysicalOffset(), 10)},
		{Name: "offsetMsgId", Value: message.ID(b.host, half.PhysicalOffset())},
		{Name: "msgId", Value: key},
		{Name: "transactionId", Value: key},
	}}
}

// abandonHalf ends a transaction without a result, and keeps its message for the operator.
func (b *Broker) abandonHalf(ctx context.Context, half *message.View) error {
	b.o.Logger.Warn("no producer has reported the result of a transaction; its message moves to "+protocol.AbandonedTopic,
		"group", string(half.Property(propProducerGroup)), "offset", half.PhysicalOffset())
	_, _ = b.tables.EnsureTopic(protocol.AbandonedTopic, 1) // a full table must not keep transactions open
	m := journal.MessageOf(half)
	m.Topic = protocol.AbandonedTopic
	err := b.completeHalf(ctx, half, m)
	if errors.Is(err, warmlog.ErrInvalid) {
		b.o.Logger.Error("the message of a transaction is invalid and is dropped", "offset", half.PhysicalOffset(), "error", err)
		return b.completeHalf(ctx, half, nil)
	}
	return err
}
