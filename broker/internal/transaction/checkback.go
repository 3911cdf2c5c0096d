package transaction

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/clients"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

const (
	// checkRound is the longest pause between two rounds of checks, and the time after which a round ends. Most
	// transactions begin and end within a pause, and need no lease.
	checkRound = time.Second
	// maxFirstCheck limits the property CHECK_IMMUNITY_TIME_IN_SECONDS.
	maxFirstCheck = 24 * 60 * 60
)

// CheckLoop asks producers for the results of open transactions, until ctx ends. Without it, the crash of a
// producer or a lost request would leave a transaction open forever. Source: TransactionalMessageServiceImpl.check.
func (c *Coordinator) CheckLoop(ctx context.Context) {
	var sender sync.WaitGroup
	defer sender.Wait()
	sender.Go(func() { c.postponedLoop(ctx) })
	for failing := false; ctx.Err() == nil; {
		more, err := c.checkDue(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			c.o.Logger.Warn("checking transactions fails; retrying", "error", err)
		}
		failing = err != nil
		if failing || !more {
			wake.Pause(ctx, min(checkRound, c.o.Timeout, c.o.CheckInterval))
		}
	}
}

// checkDue runs one round of checks. It reports whether more may be due.
func (c *Coordinator) checkDue(ctx context.Context) (more bool, err error) {
	if err := c.resume(ctx, work.Class{}); err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, c.publishClaim(ctx)) }()
	open, oldest, err := c.group.Backlog(ctx, protocol.HalfTopic, 0)
	if err != nil {
		return false, err
	}
	copied, oldestCopied, err := c.copiedBacklog(ctx)
	if err != nil {
		return false, err
	}
	c.setCount(ctx, open+copied)
	c.publishProgress(ctx, min(oldest, oldestCopied))
	if err := errors.Join(c.capChecks(ctx), c.pruneSettled(ctx)); err != nil {
		return false, err
	}
	more = true
	for end := time.Now().Add(checkRound); more && err == nil && time.Now().Before(end); {
		moreCopies, copiesErr := c.checkCopies(ctx)
		more, err = c.checkOriginals(ctx)
		more, err = more || moreCopies, errors.Join(copiesErr, err)
	}
	return more, err
}

// checkOriginals leases a batch of half messages and checks them. It reports whether there were any.
func (c *Coordinator) checkOriginals(ctx context.Context) (found bool, err error) {
	var batch workqueue.Batch
	err = c.group.As(owed).TakeFrom(ctx, workqueue.Request{Topic: protocol.HalfTopic}, &batch)
	if batch.Lost > 0 {
		c.reportLoss(batch.Lost, -1, warmlog.ErrGone)
	}
	for _, corrupt := range batch.Corrupt {
		c.reportLoss(1, -1, corrupt)
	}
	batch.Release()
	if err != nil || len(batch.Leases) == 0 {
		return false, err
	}
	return true, c.checkAll(ctx, batch.Leases)
}

// checkAll checks half messages concurrently, so that they share syncs. It ignores stale leases.
func (c *Coordinator) checkAll(ctx context.Context, leases []workqueue.Lease) error {
	var checks sync.WaitGroup
	errs := make([]error, len(leases))
	for i, lease := range leases {
		checks.Go(func() {
			if err := c.checkHalf(ctx, lease); !errors.Is(err, workqueue.ErrStale) {
				errs[i] = err
			}
		})
	}
	checks.Wait()
	return errors.Join(errs...)
}

// checkHalf handles a new lease of a half message. The first lease lasts until the first check, and each later one is a
// check.
func (c *Coordinator) checkHalf(ctx context.Context, lease workqueue.Lease) error {
	half, err := c.readHalf(ctx, lease.Offset)
	if errors.Is(err, warmlog.ErrCorrupt) || errors.Is(err, errNoRecord) {
		return c.giveUp(ctx, owed, lease.Offset, err)
	}
	if err != nil {
		return err
	}
	wait := c.untilFirstCheck(half)
	checks := lease.Attempt - 1
	// A crash can prevent the first extension. After the clock was set back, the store time cannot show that.
	isEarly := wait > checkRound && half.StoreTimestamp() <= c.o.Store.Now().UnixMilli()
	if checks == 0 || checks == 1 && isEarly {
		_, err := c.group.As(owed).Extend(ctx, lease, max(wait, 0))
		return err
	}
	return c.check(ctx, half, checks)
}

// untilFirstCheck returns the time until the first check of a transaction, which is negative if that has passed.
func (c *Coordinator) untilFirstCheck(half *halfMessage) time.Duration {
	wait := c.o.Timeout
	if seconds := protocol.IntProperty(half.View, propFirstCheck); seconds >= 0 {
		wait = time.Duration(min(seconds, maxFirstCheck)) * time.Second
	}
	return wait - max(0, c.o.Store.Now().Sub(time.UnixMilli(half.StoreTimestamp())))
}

// check makes the check with a number from 1 on, or ends the transaction.
func (c *Coordinator) check(ctx context.Context, half *halfMessage, checks int) error {
	if obsolete, err := c.dropObsolete(ctx, owed, half); obsolete || err != nil {
		return err
	}
	if checks > c.o.MaxChecks {
		return c.abandonHalf(ctx, half)
	}
	c.askProducer(half, checks)
	return nil
}

// askProducer sends a check to a producer, if one is connected. It postpones the check if all are slow.
func (c *Coordinator) askProducer(half *halfMessage, checks int) {
	to := audienceOf(half)
	conn, connected := c.producerFor(to)
	if connected && (conn == nil || !c.sendCheck(conn, half, checks)) {
		offsets := Decision{QueueOffset: half.QueueOffset(), PhysicalOffset: half.PhysicalOffset()}
		c.postponed.add(to, postponedCheck{offsets, checks, time.Now().Add(max(c.o.CheckInterval, checkRound))})
	}
}

// sendCheck sends a check. It returns false if the producer is slow.
func (c *Coordinator) sendCheck(conn *remoting.Conn, half *halfMessage, checks int) bool {
	request := c.checkRequest(half, checks)
	return request == nil || !errors.Is(conn.SendOneWay(request), remoting.ErrSlow)
}

// producerFor returns the connection of a random producer that may end a transaction and is not slow, or nil. connected
// also counts slow ones. Any user can join a producer group, and a check contains the message.
func (c *Coordinator) producerFor(to audience) (conn *remoting.Conn, connected bool) {
	all := c.o.Producers.Members(to.group)
	all = slices.DeleteFunc(all, func(p *clients.Producer) bool { return !c.o.MayPublish(p, to.topic) })
	connected = len(all) > 0
	if all = slices.DeleteFunc(all, func(p *clients.Producer) bool { return p.Conn.IsSlow() }); len(all) > 0 {
		conn = all[rand.N(len(all))].Conn
	}
	return conn, connected
}

// checkRequest returns CHECK_TRANSACTION_STATE, or nil if the half message has no valid queue. The producer responds
// with END_TRANSACTION.
func (c *Coordinator) checkRequest(half *halfMessage, checks int) *remoting.Command {
	m := restoreHalf(half, journal.PropTopic, journal.PropQueue, protocol.PropTraced)
	m.Properties = protocol.WithProperty(m.Properties, propChecks, strconv.Itoa(checks))
	m = work.Fit(m, false)
	if m.Validate(false) != nil {
		return nil
	}
	record := message.AppendRecord(nil, m, c.o.Host, false)
	message.Stamp(record, half.QueueOffset(), half.PhysicalOffset(), half.StoreTimestamp(), false)
	key := string(half.UniqueKey())
	fields := remoting.Fields{
		{Name: "topic", Value: m.Topic},
		{Name: "bname", Value: c.o.BrokerName},
		{Name: "tranStateTableOffset", Value: strconv.FormatInt(half.QueueOffset(), 10)},
		{Name: "commitLogOffset", Value: strconv.FormatInt(half.PhysicalOffset(), 10)},
		{Name: "offsetMsgId", Value: message.ID(c.o.Host, half.PhysicalOffset())},
		{Name: "msgId", Value: key},
		{Name: "transactionId", Value: key},
	}
	return &remoting.Command{
		Code:    remoting.CheckTransactionState,
		Version: remoting.Version,
		Fields:  fields,
		Body:    record,
	}
}

// abandonHalf ends the checks of a transaction, and keeps its message for the operator and for a late commit.
func (c *Coordinator) abandonHalf(ctx context.Context, half *halfMessage) error {
	c.o.Logger.Warn(
		"no producer has reported the result of a transaction; its message moves to "+protocol.AbandonedTopic,
		"group", string(half.Property(propProducerGroup)), "offset", half.PhysicalOffset())
	_, _ = c.o.Tables.EnsureTopic(protocol.AbandonedTopic, 1) // a full table must not keep transactions open
	cause := c.completeHalf(ctx, owed, half, half.abandoned())
	if !errors.Is(cause, warmlog.ErrInvalid) {
		return cause
	}
	err := c.completeHalf(ctx, owed, half, nil)
	if err == nil {
		c.reportLoss(1, half.View.PhysicalOffset(), cause)
	}
	return err
}
