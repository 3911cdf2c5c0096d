package pop

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/parts"
)

// maxFillTime limits the search for further messages once a pop has some, because their invisible time is running. A
// filter can reject a long backlog.
const maxFillTime = 5 * time.Second

// filling adds leased messages to the result of a pop.
type filling struct {
	*Reader
	ctx    context.Context // ends maxFillTime after the first lease
	cancel func()          // nil before that lease
	result *Result
	batch  workqueue.Batch
}

func (f *filling) end() {
	f.batch.Release()
	if f.result.Messages == 0 && f.request.Room != nil {
		f.request.Room.TryReserve(0, 0) // another consumer was faster, and the pop may wait long
	}
	if f.cancel != nil {
		f.cancel()
	}
}

// take leases messages of one queue while the result has room, and counts the rest of the queue. One read is not
// enough: it ends at a gap between retries, at the end of a file, and at the store's limits.
func (f *filling) take(req workqueue.Request) error {
	t := Target{f.request.Group, req.Topic, req.QueueID}
	next, isAtLimit := req.Start, false
	for req.Max = f.result.room(f.request.Max); req.Max > 0; req.Max = f.result.room(f.request.Max) {
		if err := f.lease(t, req); errors.Is(err, errShrink) {
			f.result.isTight = true
			continue
		} else if err != nil {
			return err
		}
		next = max(next, f.s.commitPosition(f.ctx, f.leases, t).Next)
		isAtLimit = f.batch.IsAtLimit
		if len(f.batch.Leases) == 0 {
			break
		}
		req.Continue = f.batch.NextOffset
		f.batch.NextOffset = next // also after a redelivery
		f.s.o.Traffic.AddPull(&getmessage.Request{Group: t.Group, Topic: t.Topic, QueueID: t.Queue}, &f.batch.Batch)
	}
	end, _ := f.s.o.Store.QueueEnd(f.ctx, req.Topic, req.QueueID) // 0 if unknown
	f.result.Rest += max(end-next, 0)
	if isAtLimit && end > next {
		f.result.Remark = f.s.reportLimit(t, end-next)
	}
	return nil
}

// lease takes one batch, and adds it to the result.
func (f *filling) lease(t Target, req workqueue.Request) error {
	admit := func(messages int, bytes int64) error { return f.admit(f.result, messages, bytes) }
	req.IsAddition = f.result.Messages > 0
	confirmation, err := f.leases.Admitting(admit).Reserve(f.ctx, req, &f.batch)
	if confirmation != nil {
		f.result.confirmations = append(f.result.confirmations, confirmation)
	}
	for _, corrupt := range f.batch.Corrupt { // the protocol cannot tell the consumer
		what := fmt.Sprintf("message of %s/%d for group %s", t.Topic, t.Queue, t.Group)
		parts.Of(f.s.o.Store).Health.ReportLoss(health.Loss{What: what, Offset: -1, Cause: corrupt})
	}
	if f.batch.Lost > 0 && f.s.mayWarn(warning{group: t.Group, topic: t.Topic, isOfSkip: true}) {
		f.s.o.Logger.Warn("pops skip messages that have expired or were trimmed",
			"group", t.Group, "topic", t.Topic, "queue", t.Queue, "messages", f.batch.Lost)
	}
	if f.batch.DeadLetters > 0 {
		f.noteDeadLetters(t)
	}
	if err != nil || len(f.batch.Leases) == 0 {
		return err
	}
	f.result.isAlone = f.leases.IsLastAttempt(&req, f.batch.Leases[0])
	if f.cancel == nil {
		f.ctx, f.cancel = context.WithTimeout(f.ctx, maxFillTime)
	}
	return f.addTo(f.result, &f.batch)
}

func (f *filling) noteDeadLetters(t Target) {
	// If the table is full, the next start restores the topic from the log.
	if _, err := f.s.o.Tables.EnsureDeadTopic(t.Group); err != nil && f.s.mayWarn(warning{group: t.Group}) {
		f.s.o.Logger.Warn("dead letters are stored, but their topic cannot be created", "group", t.Group, "err", err)
	}
	for range f.batch.DeadLetters {
		f.s.o.Traffic.AddDead(t.Topic, t.Group)
	}
}
