//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// produce adds a producer that pauses for up to a time, and now and then sends many messages at once.
func (t *topic) produce(pause time.Duration) {
	t.isProduced = true
	t.r.operation(pause, func() {
		if chance(25) {
			t.used = min(t.used+1, t.queues)
			oneOf(t.burst, t.pipe)(5 + rand.N(15))
		} else {
			_, _ = t.send()
		}
	})
}

// stock gives a topic that has a producer a backlog in most of its queues, also in new ones.
func (t *topic) stock() {
	if t.isProduced {
		t.used = t.queues
		t.burst(20 + 2*int(t.queues))
	}
}

// flood sends large messages, which fill two small segments or most of a large one.
func (t *topic) flood() {
	const count = 24
	for range count {
		m, id := t.message()
		m.Body = append(m.Body, make([]byte, min(2*t.r.segment, 3<<20)/count)...)
		_ = t.sendMessage(m, id)
	}
}

// burst sends messages concurrently.
func (t *topic) burst(n int) {
	concurrently(n, func() { _, _ = t.send() })
}

// send appends a new message.
func (t *topic) send() (id string, err error) {
	m, id := t.message()
	return id, t.sendMessage(m, id)
}

// sendMessage appends a message in one of the ways that a node offers.
func (t *topic) sendMessage(m *message.Message, id string) error {
	return t.store(id, m.UniqueKey != "", func(ctx context.Context, p *process) (mayBeStored bool, err error) {
		result, err := oneOf(appendOne, appendOne, appendFlushed, appendAsync)(ctx, p, m)
		if err == nil {
			t.acknowledgeAt(p, id, result)
		}
		if err == nil && !t.isRenumbered {
			t.checkVisible(p, place{result.QueueID, result.QueueOffset})
		}
		return result.Size > 0, err
	})
}

// checkVisible checks that the readers at a master find a message whose append has succeeded.
func (t *topic) checkVisible(p *process, at place) {
	b, err := t.boundsAt(p.Store(), at.queue)
	isExcused := p.Store().Role() != getmessage.Master || p.hasLostFiles
	if err == nil && t.r.judges("shows", isExcused) && b.end <= at.offset {
		t.fail("shows", "%s has acknowledged %v, but its queue ends at %d", p.name, at, b.end)
	}
}

// write is an attempt to store a message. mayBeStored is set if the message can be in the log in spite of an error.
type write func(context.Context, *process) (mayBeStored bool, err error)

// attempts is what a producer knows of its attempts to store a message.
type attempts struct {
	isUncertain bool  // one of them may have stored it
	lowest      int64 // of the physical offsets at which that may have happened
	last        error
}

// note adds an attempt that began when the log had a length.
func (a *attempts) note(p *process, end int64, mayBeStored bool, err error) {
	isSlave := errors.Is(err, warmlog.ErrRole)
	if mayBeStored || !isSlave {
		a.lowest = min(a.lowest, end)
	}
	a.isUncertain = a.isUncertain || mayBeStored || p.isDead || errors.Is(err, warmlog.ErrFailed)
	if err == nil {
		a.last = errDown // the answer is lost if another attempt follows
	} else if !isSlave || a.isUncertain {
		a.last = err
	}
}

// store repeats a write until the master acknowledges it. A write without a key is repeated only if it has stored
// nothing. The producer must not pause for longer than a drill allows.
func (t *topic) store(id string, hasKey bool, attempt write) error {
	r, began, limit, mustAccept := t.r, time.Now(), t.r.round.maxPause, t.r.round.mustAccept
	a := attempts{lowest: math.MaxInt64}
	err := r.atMaster(func(ctx context.Context, p *process) error {
		if a.isUncertain && !hasKey {
			return finalError{a.last}
		}
		end := p.logEnd()
		mayBeStored, err := attempt(ctx, p)
		if a.isUncertain && (mayBeStored || p.isDead) {
			r.wasRetried[id] = true
			if p.mayForgetKey(began, a.lowest) {
				r.mayRepeat[id] = true
			}
		}
		a.note(p, end, mayBeStored, err)
		isRefusal := err != nil && p.state.Role == node.Master && !errors.Is(err, warmlog.ErrConflict)
		if isRefusal && mustAccept && r.round.mustAccept {
			t.fail("accepts", "%s refuses %s: %v", p.name, id, err)
		}
		return err
	})
	if err != nil {
		r.log("%s: %s has failed, uncertain: %v", t.name, id, a.isUncertain)
	}
	if took := time.Since(began); limit > 0 && r.round.maxPause > 0 && took > limit {
		t.fail("pause", "the append of %s has taken %v, more than %v; last error: %v", id, took, limit, a.last)
	}
	return err
}

// mayForgetKey reports whether a node may have forgotten a key that was stored after a time and a physical offset, for
// one of the causes of the condition deduplication-shortened.
func (p *process) mayForgetKey(since time.Time, physical int64) bool {
	r := p.r
	isDeleted := r.limits.isSet && parts.Of(p.Store()).Log.Min() > physical
	return isDeleted || !r.hasSteadyClock(period{from: since}) || r.round.hasCorruption && r.round.damaged == p.machine
}

// appendOne now and then begins with a context that has ended, which must not fail an append that has written.
func appendOne(ctx context.Context, p *process, m *message.Message) (warmlog.Appended, error) {
	if chance(10) {
		ended, cancel := context.WithCancel(ctx)
		cancel()
		at, err := p.local().Append(ended, m)
		if !errors.Is(err, context.Canceled) {
			return at, err
		}
		if at.Size > 0 && !at.Duplicate && !p.isDead {
			p.r.fail(violation{"ended-context", m.Topic, fmt.Sprintf("%s writes %+v, and returns %v", p.name, at, err)})
		}
	}
	return p.local().Append(ctx, m)
}

func appendFlushed(ctx context.Context, p *process, m *message.Message) (warmlog.Appended, error) {
	all, err := p.local().Put(ctx, warmlog.PutOptions{Durability: warmlog.Flushed}, m)
	if len(all) == 0 {
		return warmlog.Appended{}, err
	}
	return all[0], err
}

func appendAsync(_ context.Context, p *process, m *message.Message) (result warmlog.Appended, err error) {
	done := make(chan struct{})
	parts.Of(p.Store()).AppendAsync(m, false, func(a parts.Appended, failure error) {
		result, err = warmlog.Appended(a), failure
		close(done)
	})
	select {
	case <-done:
	case <-time.After(goalLimit):
		p.r.abort("answers", "%s does not call back after AppendAsync", p.name)
	}
	return result, err
}
