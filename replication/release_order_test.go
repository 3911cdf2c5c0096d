package replication

import (
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// A master changes two offsets in turn: the limit of the high watermark, and the offset up to which appends return.
// Both rise when the last slave leaves the in-sync set, and fall when one joins. The test stops the master between
// the two steps.
func TestNoAppendReturnsAboveTheHighWatermark(t *testing.T) {
	t.Parallel()
	// In a Flushed store, a record would also be hidden while its sync runs.
	o := warmlog.Options{SegmentSize: 4096, QueueFileSize: 2000, Role: getmessage.Slave, Durability: warmlog.Written}
	n := startNode(t, storetest.Create(t, t.TempDir(), o), Options{Listen: "127.0.0.1:0", Acks: 1})
	waitfor.Call(t, "a ready master", n.Ready)
	m, ws := &n.master, n.master.waiters.Load()
	write := func() {
		_, _, err := n.log.Submit(t.Context(), work.Class{}, n.log.Term(), storetest.Message("orders", 0, 0, 10))
		storetest.Must(t, err)
	}
	during := func(q core.Quorum, check func()) {
		var change sync.WaitGroup
		defer change.Wait()
		m.showing.lock() // so that no count with the earlier quorum is stopped instead
		ws.mu.Lock()
		defer ws.mu.Unlock()
		change.Go(func() { m.require(q) })
		waitfor.Equal(t, "the new quorum", q.Confirmed(nil), m.confirmed.Load)
		m.showing.unlock()
		waitfor.True(t, "the first step", func() bool { return len(m.showing) > 0 })
		check()
	}
	alone := core.Quorum{Acks: 1, Elected: true, Members: 1, Live: 1, Sets: []core.Set{{}}}
	joined := alone
	joined.Sets = []core.Set{{Slaves: []core.Member{{ID: "slave", Name: "slave"}}}}

	m.require(joined)
	write()
	during(alone, func() {
		waitfor.Equal(t, "the high watermark", n.log.Ends().Written, func() int64 { return n.log.Ends().Visible })
	})
	during(joined, func() {
		for range 20 {
			time.Sleep(time.Millisecond)
			write()
			if ends := n.log.Ends(); ends.Visible < ends.Written && ws.upTo.Load() >= ends.Written {
				t.Fatalf("an append up to %d returns, and the log is visible up to %d", ends.Written, ends.Visible)
			}
		}
	})
}

// The confirmation arrives between the first look of an append and its entry into the list.
func TestAppendMissesNoConfirmation(t *testing.T) {
	ws := newWaiters(time.Hour, false)
	defer ws.close()
	w := &waiter{end: 100, result: make(chan error, 1)}
	ws.confirm(w.end)
	ws.add(w)
	if len(w.result) == 0 || <-w.result != nil {
		t.Error("the append is not released as confirmed")
	}
}
