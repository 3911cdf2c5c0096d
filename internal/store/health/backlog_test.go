package health_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
)

// inBubble runs a test with a simulated clock. The clock of the monitor stands still.
func inBubble(t *testing.T, test func(*testing.T, *health.Monitor, *health.Backlog)) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newMonitor(t, nil)
		test(t, m, m.Backlog())
	})
}

// awaitRoom starts a caller of AwaitRoom, and returns its result once it waits or has returned.
func awaitRoom(ctx context.Context, b *health.Backlog) <-chan error {
	result := make(chan error, 1)
	go func() { result <- b.AwaitRoom(ctx) }()
	synctest.Wait()
	return result
}

func checkNoCondition(t *testing.T, m *health.Monitor, when string) {
	t.Helper()
	if all := m.Conditions(); len(all) > 0 || m.CheckWritable() != nil {
		t.Errorf("%s: %v", when, all)
	}
}

func TestSlowCheckpointOnlyDelaysAppends(t *testing.T) {
	inBubble(t, func(t *testing.T, m *health.Monitor, b *health.Backlog) {
		b.Add(health.MaxBacklog - 1)
		for range 3 { // each wait has the whole time
			enginetest.Must(t, b.AwaitRoom(t.Context()))
			b.Add(2)
			result := awaitRoom(t.Context(), b)
			time.Sleep(9 * time.Second)
			b.Remove(1)
			if synctest.Wait(); len(result) > 0 {
				t.Fatalf("the wait has ended at the limit: %v", <-result)
			}
			b.Remove(1)
			enginetest.Must(t, <-result)
		}
		time.Sleep(time.Minute)
		checkNoCondition(t, m, "after the waits")
	})
}

func TestFullBacklogRefusesAppendsUntilEntriesAreWritten(t *testing.T) {
	inBubble(t, func(t *testing.T, m *health.Monitor, b *health.Backlog) {
		b.Add(health.MaxBacklog)
		time.Sleep(time.Hour)
		checkNoCondition(t, m, "before the first append")

		// The time runs on although the first caller gives up.
		began := time.Now()
		impatient, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := b.AwaitRoom(impatient); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the first caller gets %v", err)
		}
		for range 2 {
			if err := b.AwaitRoom(t.Context()); !errors.Is(err, health.ErrBusy) || time.Since(began) != 10*time.Second {
				t.Errorf("%v after %v", err, time.Since(began))
			}
		}
		all := m.Conditions()
		if len(all) != 1 || all[0].Name != health.CheckpointBlocked || !errors.Is(m.CheckWritable(), health.ErrBusy) {
			t.Errorf("conditions %v, appends get %v", all, m.CheckWritable())
		}
		b.Remove(1)
		enginetest.Must(t, b.AwaitRoom(t.Context()))
		checkNoCondition(t, m, "with room")
	})
}

func TestOverdueStepIsReportedUntilItEnds(t *testing.T) {
	inBubble(t, func(t *testing.T, m *health.Monitor, b *health.Backlog) {
		check := func(when string, refuses bool) {
			t.Helper()
			if all := m.Conditions(); len(all) != 1 || all[0].Refuses() != refuses || m.Restrictions() == nil {
				t.Errorf("%s: %v", when, all)
			}
		}
		err := b.Watch("a checkpoint", func() error {
			time.Sleep(29 * time.Second)
			checkNoCondition(t, m, "after 29 s")
			time.Sleep(2 * time.Second)
			check("after 31 s", false)
			enginetest.Must(t, b.Watch("a sync", func() error { time.Sleep(time.Minute); return nil }))
			check("after another step", false)
			b.Add(health.MaxBacklog)
			if err := <-awaitRoom(t.Context(), b); !errors.Is(err, health.ErrBusy) {
				t.Errorf("an append at the limit: %v", err)
			}
			check("at the limit", true)
			b.Remove(health.MaxBacklog)
			check("with room", false)
			return errFirst
		})
		if err != errFirst {
			t.Errorf("Watch returns %v", err)
		}
		checkNoCondition(t, m, "after the step")
	})
}

func TestCloseEndsTheWaitForRoom(t *testing.T) {
	inBubble(t, func(t *testing.T, m *health.Monitor, b *health.Backlog) {
		b.Add(health.MaxBacklog)
		result := awaitRoom(t.Context(), b)
		b.Close()
		for _, err := range []error{<-result, b.AwaitRoom(t.Context())} {
			if !errors.Is(err, health.ErrClosed) {
				t.Errorf("an append gets %v", err)
			}
		}
		time.Sleep(time.Minute)
		checkNoCondition(t, m, "after Close")
	})
}

// One signal for each step of dispatch would repeat a failing checkpoint without a pause.
func TestBacklogSignalsOnceThatACheckpointIsDue(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *health.Monitor, b *health.Backlog) {
		const quarter = health.MaxBacklog / 4
		for i, step := range []struct {
			change     func(int64)
			entries    int64
			signals    bool
			isDueAfter bool
		}{
			{b.Add, quarter - 1, false, false},
			{b.Add, 1, true, true},
			{b.Add, 5, false, true},
			{b.Remove, 5, true, true},
			{b.Remove, 1, false, false},
		} {
			step.change(step.entries)
			signals := len(b.Due()) > 0
			if signals {
				<-b.Due()
			}
			if signals != step.signals || b.IsDue() != step.isDueAfter {
				t.Errorf("step %d: signal %v, due %v", i, signals, b.IsDue())
			}
		}
	})
}

func TestFullBacklogIsARefusalWithoutAProducer(t *testing.T) {
	inBubble(t, func(t *testing.T, m *health.Monitor, b *health.Backlog) {
		b.Add(health.MaxBacklog)
		m.ProbeRoom(true)
		time.Sleep(11 * time.Second)
		if err := m.Refusal(); !errors.Is(err, health.ErrBusy) {
			t.Errorf("the refusal is %v", err)
		}
	})
}
