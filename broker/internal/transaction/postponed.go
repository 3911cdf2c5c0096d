package transaction

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/store/work"
)

const (
	// postponedPause is the time between two attempts to send postponed checks, and audiencePause is added for each
	// audience, which costs a look at its producers.
	postponedPause = 10 * time.Millisecond
	audiencePause  = 20 * time.Microsecond
	// postponedTurn is the number of checks that one audience gets before the next one.
	postponedTurn = 32
)

// audience selects the producers that may get the check of a transaction.
type audience struct{ group, topic string }

func audienceOf(half *halfMessage) audience {
	topic, _ := realQueue(half)
	return audience{string(half.Property(propProducerGroup)), topic}
}

// postponedCheck is a check without its message, which is read again when it is sent.
type postponedCheck struct {
	half   Decision // only the offsets are set
	number int
	until  time.Time // the next check replaces it then
}

// postponedChecks has the checks whose producers have not read the earlier ones yet. The rounds of checks must not wait
// for them, because a stalled producer would delay all others. Nor may they drop them: each check counts for MaxChecks,
// also at a producer that is merely slower than a burst of checks.
type postponedChecks struct {
	added chan struct{} // has an element after add

	mu     sync.Mutex                    // taken without another lock
	queues map[audience][]postponedCheck // none is empty; guarded by mu
}

func (p *postponedChecks) add(to audience, check postponedCheck) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queues[to] = append(p.queues[to], check)
	select {
	case p.added <- struct{}{}:
	default:
	}
}

func (p *postponedChecks) audiences() []audience {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Keys(p.queues))
}

// take removes the checks of an audience that the next ones replace. If isReady, it also removes and returns the first
// remaining one.
func (p *postponedChecks) take(to audience, isReady bool) (check postponedCheck, ok bool) {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	queue := p.queues[to]
	for len(queue) > 0 && !queue[0].until.After(now) {
		queue = queue[1:]
	}
	if ok = isReady && len(queue) > 0; ok {
		check, queue = queue[0], queue[1:]
	}
	if p.queues[to] = queue; len(queue) == 0 {
		delete(p.queues, to)
	}
	return check, ok
}

// postponedLoop sends postponed checks until ctx ends.
func (c *Coordinator) postponedLoop(ctx context.Context) {
	for ctx.Err() == nil {
		c.sendPostponed(ctx)
		select {
		case <-c.postponed.added:
		case <-ctx.Done():
		}
	}
}

// sendPostponed sends postponed checks as their producers read, until none is left or ctx ends.
func (c *Coordinator) sendPostponed(ctx context.Context) {
	for all := c.postponed.audiences(); len(all) > 0 && ctx.Err() == nil; all = c.postponed.audiences() {
		progress := false
		for _, to := range all {
			for sent := 0; sent < postponedTurn && c.sendNextPostponed(ctx, to); sent++ {
				progress = true
			}
		}
		if !progress {
			wake.Pause(ctx, postponedPause+time.Duration(len(all))*audiencePause)
		}
	}
}

// sendNextPostponed reports whether it has taken a check. After a failure, the next check repeats it.
func (c *Coordinator) sendNextPostponed(ctx context.Context, to audience) bool {
	conn, _ := c.producerFor(to)
	check, ok := c.postponed.take(to, conn != nil)
	if !ok {
		return false
	}
	half, err := c.findHalf(ctx, work.Class{}, &check.half)
	if err == nil && half.PhysicalOffset() == check.half.PhysicalOffset && !c.sendCheck(conn, half, check.number) {
		c.postponed.add(to, check)
	}
	return true
}
