package schedule_test

import (
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

const hour, day = 3600, 24 * 3600 // in seconds

// The timer "right" was accepted before the clock went ahead, and keeps its time.
func TestTimersWaitTheirDelayAfterTheClockIsSetBack(t *testing.T) {
	leads := map[string]int64{"less than the delay": 600, "a day": day, "decades": 20 * 365 * day}
	interruptions := map[string]func(*node){
		"running": func(*node) {}, "restarts": (*node).restart, "copies": func(n *node) { n.evict(); n.restart() },
	}
	storetest.Each(t, leads, func(t *testing.T, lead int64) {
		storetest.Each(t, interruptions, func(t *testing.T, interrupt func(*node)) {
			n := start(t, smallLog)
			right := min(lead, day) + 2*hour
			if lead <= day {
				n.at(right, "right")
			}
			n.seconds.Store(lead)
			n.at(lead+hour, "first")
			n.seconds.Store(lead + 100)
			n.at(lead+hour+10, "second") // has the shorter delay
			interrupt(n)
			n.seconds.Store(0)
			interrupt(n)
			n.expect(0, 0)
			n.at(hour, "third")
			for _, now := range []int64{1000, 2000, hour - 101} {
				n.expect(now, 0)
				interrupt(n)
			}
			n.expect(hour-90, 0, "first", "second")
			n.expect(hour, 2, "third")
			if lead <= day {
				n.expect(right-1, 3)
				n.expect(right, 3, "right")
			}
		})
	})
}

func TestTimersFollowAMasterWhoseClockIsBehind(t *testing.T) {
	master := start(t, warmlog.Options{})
	master.seconds.Store(day)
	master.at(day+10, "late")
	slave := start(t, warmlog.Options{Role: getmessage.Slave})
	slave.copyFrom(master)
	must(t, slave.store.SetRole(ctx, getmessage.Master))
	slave.expect(0, 0)
	slave.expect(9, 0)
	slave.expect(10, 0, "late")
}

func TestTimersFollowSeveralSteps(t *testing.T) {
	n := start(t, warmlog.Options{})
	n.seconds.Store(2 * day)
	n.at(2*day+100, "a")
	n.expect(day, 0)
	n.at(day+200, "b")
	n.expect(0, 0)
	n.restart()
	n.expect(99, 0)
	n.expect(100, 0, "a")
	n.expect(200, 0, "a", "b")
}

// The machine starts twice with a clock that is years behind, and corrects it.
func TestClockThatWasBehindDeliversNoTimerEarly(t *testing.T) {
	n := start(t, smallLog)
	n.at(day, "tomorrow")
	for _, behind := range []int64{50 * 365 * day, 2 * day} {
		n.seconds.Store(-behind)
		n.restart()
		n.expect(-behind, 0)
		n.evict()
		n.restart()
		n.expect(100, 0)
	}
	n.expect(day-1, 0)
	n.expect(day, 0, "tomorrow")
}
