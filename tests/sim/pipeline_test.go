//go:build linux

package sim_test

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/message"
)

// pipeline is a series of calls of PutAsync for one queue, at one node.
type pipeline struct {
	*topic
	p     *process
	queue int32
	calls []*asyncCall
	// answered is the number of callbacks so far, and last the place of the last message that was stored.
	answered int
	last     warmlog.Appended
}

type asyncCall struct {
	ids                   []string
	expectedEnd           int64 // -1: any
	placed                []warmlog.Appended
	err                   error
	isAccepted, isSecured bool
	origins               []origin // of placed
}

// pipe appends about a number of messages without waiting for each. It does not repeat one that may be stored.
func (t *topic) pipe(messages int) {
	_ = t.r.atMaster(func(ctx context.Context, p *process) error {
		l := &pipeline{topic: t, p: p, queue: rand.N(t.used)}
		for range messages * 2 / 3 {
			if !l.put(ctx) && chance(2) {
				break
			}
		}
		if chance(2) {
			_ = p.sync(ctx)
		}
		l.finish()
		return finalUnlessSlave(l.calls[0].err)
	})
}

// put makes the next call, and reports whether that is accepted.
func (l *pipeline) put(ctx context.Context) bool {
	call, index, epoch := &asyncCall{expectedEnd: -1}, len(l.calls), l.p.epoch()
	l.calls = append(l.calls, call)
	first, id := l.message()
	second, other := l.message()
	batch, o := []*message.Message{first, second}[:1+rand.N(2)], warmlog.PutOptions{}
	call.ids = []string{id, other}[:len(batch)]
	first.QueueID, second.QueueID = l.queue, l.queue
	switch rand.N(8) {
	case 0:
		o.Durability = warmlog.Flushed
	case 1:
		o.UniqueKey, first.UniqueKey, second.UniqueKey = first.UniqueKey, "", ""
	case 2:
		end, _ := l.p.Store().QueueEnd(ctx, l.name, l.queue) // a new queue ends at 0
		call.expectedEnd, o.ExpectedEnd = end, &end
	}
	call.isAccepted = l.p.local().PutAsync(ctx, o, func(placed []warmlog.Appended, err error) {
		l.answer(index, placed, err)
	}, batch...)
	clear(first.Body) // the caller may reuse it
	if call.isAccepted {
		l.p.onceSafe(epoch, func() { call.isSecured = true })
	}
	return call.isAccepted
}

// answer is the callback of a call.
func (l *pipeline) answer(index int, placed []warmlog.Appended, err error) {
	if index != l.answered {
		l.fail("async-order", "%s calls back for call %d after %d callbacks", l.p.name, index, l.answered)
	}
	call := l.calls[index]
	call.placed, call.err = placed, err
	l.r.observe()
	for _, result := range placed {
		call.origins = append(call.origins, l.p.originOf(result.PhysicalOffset+int64(result.Size)))
	}
	if err == nil && !l.p.isDead {
		l.take(call)
		l.checkVisible(l.p, place{l.queue, l.last.QueueOffset})
	}
	l.answered++
}

// take notes the messages of a call that must last.
func (l *pipeline) take(call *asyncCall) {
	if len(call.placed) != len(call.ids) {
		l.fail("whole-batch", "the batch of %v has %d places", call.ids, len(call.placed))
	}
	if call.expectedEnd >= 0 && call.placed[0].QueueOffset != call.expectedEnd {
		l.fail("expected-end", "%s is at %d, expected %d", call.ids[0], call.placed[0].QueueOffset, call.expectedEnd)
	}
	for i, result := range call.placed {
		if call.err == nil && l.last.Size > 0 && result.QueueOffset <= l.last.QueueOffset {
			l.fail("async-order", "%s is at %d, after %d", call.ids[i], result.QueueOffset, l.last.QueueOffset)
		}
		l.last = result
		l.noteAppend(call.ids[i], result, call.origins[i])
	}
}

// finish waits for all callbacks. Sync makes a batch safe even if its callback gets an error.
func (l *pipeline) finish() {
	began := time.Now()
	for pause := latency; l.answered < len(l.calls); pause = min(2*pause, time.Second) {
		if time.Sleep(pause); time.Since(began) > goalLimit {
			l.r.abort("answers", "%s does not call back after PutAsync", l.p.name)
		}
	}
	for _, call := range l.calls {
		if !call.isAccepted && (call.err == nil || len(call.placed) > 0) {
			l.fail("async-refusal", "%s has refused %v, and reports %v, %v", l.p.name, call.ids, call.placed, call.err)
		}
		if call.isSecured && call.err != nil && len(call.placed) > 0 {
			l.take(call)
		}
	}
}
