package replication

import (
	"context"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
)

// committer writes and syncs the records of a Flushed master, so that each append waits only once: until its record is
// both on this disk and confirmed. An append that first waited for the sync and then for the slaves would return at
// another time than its neighbours. The groups would split, and a turn of all writers would take 5 to 7 syncs at three
// nodes instead of 3.
//
// The slaves get a group as soon as it is written, and sync it while the master does.
type committer struct {
	m        *master
	log      *commitlog.Appender
	syncTime average // of a commit
	patience *time.Timer
}

const (
	// fullCommit is the size, in bytes, from which a group waits for no further appends.
	fullCommit = 1 << 20
	// maxLanding limits the wait for the confirmation of the last group.
	maxLanding = 10 * time.Millisecond
)

// commit commits the records for which appends wait, until ctx ends.
func (m *master) commit(ctx context.Context) {
	c := committer{m: m, log: m.n.log.Appender, patience: time.NewTimer(maxLanding)}
	defer c.patience.Stop()
	for last := int64(0); ; {
		select {
		case <-m.due:
		case <-ctx.Done():
			return
		}
		ws := m.waiters.Load()
		c.awaitLanding(ctx, ws, last)
		ws.gather(ctx, c.isFull)
		end, began := c.log.End(), clock()
		isNew := c.log.Durable() < end
		if err := c.log.Commit(ctx, end); err != nil && ctx.Err() == nil {
			ws.fail(c.log.Durable(), err)
		}
		if last = end; isNew {
			c.syncTime.add(time.Duration(clock() - began))
		}
		ws.setDurable(c.log.Durable())
		m.count()
	}
}

func (c *committer) isFull() bool { return c.log.End()-c.log.Written() >= fullCommit }

// awaitLanding waits until the log is confirmed up to the end of the last group, so that the callers of that group can
// join the next one. That pays only if it takes about as long as the sync that it saves. On a longer link, groups leave
// without it, and many are in flight.
func (c *committer) awaitLanding(ctx context.Context, ws *waiters, end int64) {
	if ws.upTo.Load() >= end || c.isFull() || ws.lag.get() > max(soon, 2*c.syncTime.get()) {
		return
	}
	c.patience.Reset(maxLanding)
	defer c.patience.Stop()
	for ws.upTo.Load() < end {
		select {
		case <-ws.landed:
		case <-c.patience.C:
			return
		case <-ctx.Done():
			return
		}
	}
}
