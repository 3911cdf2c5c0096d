package node_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/schedule"
)

const timerDelay = 70 * time.Minute

var oneMinute = warmlog.Retention{MaxAge: time.Minute}

// withTimer gives a master a timer that is due after timerDelay, in a segment that is two minutes old and that some
// slaves have.
func (m *member) withTimer(slaves ...*member) *schedule.Scheduler {
	m.t.Helper()
	scheduler, _ := m.openWorkers()
	m.t.Cleanup(func() { _ = scheduler.Close() })
	_, err := scheduler.At(m.t.Context(), storetest.Message(topic, 0, 0, 100), time.Now().Add(timerDelay))
	storetest.Must(m.t, err)
	m.fillOther(1)
	m.pad(2 << 10)
	time.Sleep(2 * time.Minute)
	m.pad(1 << 10)
	for _, slave := range slaves {
		slave.follows(m)
	}
	return scheduler
}

// keepsTimer checks whether the first segment stays under some limits, and whether a condition says so.
func (m *member) keepsTimer(limits warmlog.Retention, want bool) {
	m.t.Helper()
	storetest.Must(m.t, m.Store().SetRetention(limits))
	m.retains()
	stats := m.Store().Stats()
	isReported := len(stats.Conditions) == 1 && stats.Conditions[0].Name == warmlog.KeptJournal
	if (stats.Min == 0) != want || want && !isReported {
		m.t.Fatalf("the log of %s begins at %d; conditions: %v", m.self().Name, stats.Min, stats.Conditions)
	}
}

// The second fail-over comes before the first new master has a scheduler that could send the timer again.
func TestWaitingWorkOutlastsTwoFailOvers(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, smallSegments, manualRetention)
		scheduler := a.withTimer(b)
		b.close()
		storetest.Must(t, a.Store().SetRetention(oneMinute))
		a.retains()
		storetest.Must(t, scheduler.Close())
		a.close()
		storetest.Must(t, b.open().Promote(t.Context(), true))
		a.rejoin(b)
		b.close()
		storetest.Must(t, a.Promote(t.Context(), true))
		a.close()
		time.Sleep(timerDelay)
		scheduler, _ = a.open().openWorkers()
		defer scheduler.Close()
		waitfor.Call(t, "the master", a.Ready)
		scheduler.Wake()
		if end, err := a.Store().QueueEnd(t.Context(), topic, 0); end != 1 {
			t.Errorf("%d messages are delivered: %v", end, err)
		}
	})
}

func TestWaitingWorkStaysUntilTheSlavesHaveItsCopies(t *testing.T) {
	type test struct {
		end        func(a, b *member)
		limits     warmlog.Retention
		isReported bool
	}
	tooLarge := oneMinute
	tooLarge.MaxBytes = 2 * smallSegment
	bubble.Each(t, map[string]test{
		"the slave returns": {func(a, b *member) { b.open().follows(a) }, oneMinute, false},
		"MaxBytes":          {func(a, _ *member) { a.fill("new", filled) }, tooLarge, true},
		"an hour passes": {func(a, _ *member) {
			long.Test(a.t)
			time.Sleep(58 * time.Minute)
			a.keepsTimer(oneMinute, true)
			time.Sleep(2 * time.Minute)
		}, oneMinute, false},
	}, func(t *testing.T, test test) {
		reports := &lineCounter{text: "before all slaves have the copies"}
		a, b := openPair(t, smallSegments, manualRetention, reports.watch)
		scheduler := a.withTimer(b)
		b.close()
		a.keepsTimer(oneMinute, true)
		storetest.Must(t, scheduler.Close())
		a.close()
		a.open().keepsTimer(oneMinute, true)
		test.end(a, b)
		a.keepsTimer(test.limits, false)
		if isReported := reports.count.Load() > 0; isReported != test.isReported {
			t.Errorf("reported: %t", isReported)
		}
	})
}

func TestConnectedSlaveDelaysNoDeletionOfWaitingWork(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, smallSegments, manualRetention)
		a.withTimer(b)
		a.reaches(b, memnet.Fault{Delay: 100 * time.Millisecond})
		a.keepsTimer(oneMinute, false)
	})
}

func TestSlaveKeepsWaitingWorkForAnotherSlave(t *testing.T) {
	bubble.Each(t, map[string]func(a, c *member){
		"that is absent": func(_, c *member) { c.close() },
		"that hangs":     func(a, c *member) { a.reaches(c, memnet.Fault{Cut: memnet.Stalled}) },
	}, func(t *testing.T, fail func(a, c *member)) {
		a, b := openPair(t, smallSegments, manualRetention)
		c := a.newSlave("c", smallSegments, manualRetention).open()
		a.withTimer(b, c)
		fail(a, c)
		a.keepsTimer(oneMinute, true)
		time.Sleep(2 * time.Second)
		b.follows(a)
		b.keepsTimer(oneMinute, true)

		c.close()
		a.reaches(c, memnet.Fault{})
		c.open().follows(a)
		time.Sleep(2 * time.Second)
		b.keepsTimer(oneMinute, false)
	})
}

// Nothing but the hour ends the wait of a slave without a master.
func TestSlaveWithoutAMasterKeepsWaitingWorkForAnHour(t *testing.T) {
	long.Test(t)
	bubble.Run(t, func(t *testing.T) {
		a, b := openPair(t, smallSegments, manualRetention)
		c := a.newSlave("c", smallSegments, manualRetention).open()
		a.withTimer(b, c)
		c.close()
		a.keepsTimer(oneMinute, true)
		b.follows(a)
		b.cutOff()
		b.keepsTimer(oneMinute, true)
		time.Sleep(time.Hour)
		b.keepsTimer(oneMinute, false)
	})
}
