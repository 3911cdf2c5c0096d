package replication_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

var flushedPair = groupOptions{size: 2, acks: 1, durability: warmlog.Flushed}

// slowSyncs counts the syncs of a log, and lets each take some time.
type slowSyncs struct {
	syncGate
	time time.Duration
}

func (s *slowSyncs) Synced(time.Duration) {
	s.syncs.Add(1)
	time.Sleep(s.time)
}

func (m *machine) slowSyncs(d time.Duration) *slowSyncs {
	s := &slowSyncs{time: d}
	m.store.Observe(s)
	return s
}

// The sync of the master ends before the slave's. Callers that have missed a group would keep a second one going.
func TestWritersShareOneSyncAtEachNode(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const rounds = 50
		g, master, slave := startLinked(t, flushedPair, shortLink)
		syncs := []*slowSyncs{master.slowSyncs(time.Millisecond), slave.slowSyncs(time.Millisecond)}
		var hasEnded atomic.Bool
		arrive(t, callers, every(20*time.Microsecond), func() (err error) {
			for i := 0; i < rounds && err == nil; i++ {
				err = master.send(100)
			}
			// Split groups would cost each caller two syncs. The later callers also count the groups that they have
			// missed because the scheduler has held them up.
			isFirst := !hasEnded.Swap(true)
			for _, s := range syncs {
				if count := s.syncs.Load(); isFirst && count > rounds*5/4 {
					t.Errorf("%d syncs for %d appends of a caller", count, rounds)
				}
			}
			return err
		})
		g.converge(g.members...)
	})
}

func TestLongLinkHasManyCommitsInFlight(t *testing.T) {
	t.Parallel()
	const syncTime = 200 * time.Microsecond
	for _, oneWay := range []time.Duration{time.Millisecond, 15 * time.Millisecond} {
		t.Run(oneWay.String(), inBubble(func(t *testing.T) {
			g, master, slave := startLinked(t, flushedPair, oneWay)
			master.slowSyncs(syncTime)
			slave.slowSyncs(syncTime)
			g.confirm(5)
			rng := rand.New(rand.NewPCG(1, 2))
			pause := func() time.Duration { return time.Duration(rng.Int64N(int64(oneWay / 10))) }
			slowest := arrive(t, 500, pause, func() error { return master.send(10) })
			if slowest > 2*oneWay+3*syncTime {
				t.Errorf("an append has taken %v, and an exchange takes %v", slowest, 2*oneWay)
			}
		}))
	}
}

func TestTimeoutForSlavesBeginsAfterTheSync(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1, durability: warmlog.Flushed, deadAfter: time.Hour})
		master, slave := g.members[0], g.members[1]
		resume := master.stallSyncs()
		confirmed := master.beginSend()
		time.Sleep(moment)
		master.setPath(slave, memnet.Fault{Cut: memnet.Stalled})
		unconfirmed := master.beginSend()
		time.Sleep(longWait)
		wantWaiting(t, "an append before its sync", confirmed)

		resume()
		began := time.Now()
		must(t, waitfor.Receive(t, "the append that the slave has", confirmed))
		err := waitfor.Receive(t, "the other append", unconfirmed)
		took := time.Since(began)
		if !errors.Is(err, replication.ErrNotHeld) || took.Round(time.Second) != 3*time.Second {
			t.Errorf("%v after the sync: %v", took, err)
		}
	})
}

func TestContextEndsTheWaitForTheCommitter(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, flushedPair)
		master := g.members[0]
		resume := master.stallSyncs()
		ctx, cancel := context.WithTimeout(t.Context(), moment)
		defer cancel()
		at, err := master.store.Append(ctx, anyMessage())
		if !errors.Is(err, context.DeadlineExceeded) || at.Size == 0 {
			t.Errorf("%+v, %v", at, err)
		}
		resume()
		g.confirm(1)
		g.converge(g.members...)
	})
}

// The log fails during the commit, whose records the slave has confirmed.
func TestFailedCommitFailsItsAppendsAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := startGroup(t, flushedPair).members[0]
		resume := master.stallSyncs()
		result := master.beginSend()
		time.Sleep(moment)
		defer master.kill()
		must(t, parts.Of(master.store).Appender.Close())
		resume()
		began := time.Now()
		err := waitfor.Receive(t, "the append", result)
		if !errors.Is(err, warmlog.ErrFailed) || errors.Is(err, replication.ErrNotHeld) || time.Since(began) > moment {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
