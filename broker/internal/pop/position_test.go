package pop

import (
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// Without saved progress, a group has no lag after a kill.
func TestOnlyTheFirstPopOfAGroupSaves(t *testing.T) {
	f := start(t, 5)
	for first := int64(0); first < 4; first += 2 {
		f.expectPop(StartFirst, first, first+1)
		if n := f.saves.Load(); n != 1 {
			t.Errorf("%d saves after the pop of offset %d, want 1", n, first)
		}
	}
	f.consumers = tables.NewConsumers(nil) // a crash that loses the save
	f.expectPop(StartFirst, 4)
}

func TestQueueIsIdleOnlyWithoutMessagesAndLeases(t *testing.T) {
	f := start(t, 0)
	expectIdle := func(when string, want bool) {
		t.Helper()
		r := f.reader(0)
		r.start = StartFirst
		req, _, err := r.resume(t.Context(), target)
		must(t, err)
		if got := r.isIdle(t.Context(), &req); got != want {
			t.Errorf("%s: idle is %t", when, got)
		}
	}
	expectIdle("before the first message", true)
	f.send()
	expectIdle("with a message", false)
	f.expectPop(StartFirst, 0)
	expectIdle("with a lease", false)
	behind := f.consumers.Offsets()
	f.ack(0)
	expectIdle("after the acknowledgement", true)
	f.consumers = tables.NewConsumers(behind)
	expectIdle("with old progress", false)
	f.expectPop(StartFirst)
	expectIdle("when the progress has caught up", true)
	f.WithGroup("g", func() { f.consumers.Reset("T", "g", 0, 0) })
	expectIdle("after a reset", false)
}

// The progress of RocketMQ has passed the messages that were popped and not acknowledged.
func TestInheritedLeaseAtTheEndOfAQueueExpires(t *testing.T) {
	f := start(t, 1)
	f.expectPop(StartFirst, 0)
	f.consumers.Commit("T", "g", 0, 1)
	must(t, f.o.Journal.Do(t.Context(), work.Class{}, func(st *journal.State) error {
		key := journal.Key{Kind: journal.Versions, Group: "g", Topic: "T"}
		imported := journal.Change{Key: key, Row: journal.Row{Due: 1}}
		return st.Write(t.Context(), work.Class{}, nil, imported)
	}))
	f.expectPop(StartFirst)
	f.seconds.Add(11)
	f.expectPop(StartFirst, 0)
}

func TestConcurrentCallsShareASave(t *testing.T) {
	f := start(t, 0)
	var calls sync.WaitGroup
	f.saving.Lock() // an earlier save, which lacks their changes
	for range 10 {
		calls.Go(f.saveProgress)
	}
	waitfor.Equal(t, "the calls", 10, f.saveCalls.Load)
	f.saving.Unlock()
	calls.Wait()
	f.saveProgress()
	if n := f.saves.Load(); n != 2 {
		t.Errorf("%d saves, want one for the concurrent calls and one for the later call", n)
	}
}
