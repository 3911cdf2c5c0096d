package store_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// skewedPair is a master and a slave with a window of an hour, whose clocks can differ.
type skewedPair struct {
	t               *testing.T
	master, slave   *warmlog.Store
	options         warmlog.Options // of the slave
	pass, stepSlave func(time.Duration)
}

func newSkewedPair(t *testing.T) *skewedPair {
	o, passAtMaster := agingOptions(0, nil)
	o.Deduplication.Window = time.Hour
	p := &skewedPair{t: t, master: storetest.Create(t, t.TempDir(), o)}
	p.options, p.stepSlave = agingOptions(0, nil)
	p.options.Deduplication.Window, p.options.Role = time.Hour, getmessage.Slave
	p.slave = storetest.Create(t, t.TempDir(), p.options)
	p.pass = func(d time.Duration) {
		passAtMaster(d)
		p.stepSlave(d)
	}
	return p
}

func (p *skewedPair) copyLog() { replicate(p.t, p.slave, p.master, p.master.Stats().Written) }

func (p *skewedPair) hasKey(key string, want bool) {
	p.t.Helper()
	must(p.t, p.slave.SetRole(p.t.Context(), getmessage.Master))
	if isTaken(p.t, p.slave, key) != want {
		p.t.Errorf("the key %q is taken: %v", key, !want)
	}
}

func TestSlaveHoldsKeysForTheWindowWhateverItsClockReads(t *testing.T) {
	t.Parallel()
	skews := map[string]time.Duration{"a little ahead": 20 * time.Minute, "ahead": 3 * time.Hour, "right": 0}
	restarts := map[string]func(*skewedPair) string{
		"running": nil,
		"killed":  func(p *skewedPair) string { return storetest.CopyRunning(p.t, p.slave.Dir()) },
		"closed": func(p *skewedPair) string {
			must(p.t, p.slave.Close())
			return p.slave.Dir()
		},
	}
	storetest.Each(t, skews, func(t *testing.T, skew time.Duration) {
		storetest.Each(t, restarts, func(t *testing.T, restart func(*skewedPair) string) {
			p := newSkewedPair(t)
			addKeyed(t, p.master, "orders", 0, 1)
			p.copyLog()
			p.stepSlave(skew)
			isTaken(t, p.master, "first")
			p.copyLog()
			p.pass(30 * time.Minute)
			isTaken(t, p.master, "second")
			addKeyed(t, p.master, "orders", 1, 100) // several segments
			p.copyLog()
			if restart != nil {
				p.slave = storetest.Create(t, restart(p), p.options)
			}
			p.pass(29 * time.Minute)
			p.hasKey("first", true)
			p.hasKey("own", false)
			hasWindow(t, p.slave, time.Hour, false)
			p.pass(30 * time.Minute)
			p.hasKey("first", false)
			p.hasKey("second", true)
			p.pass(31 * time.Minute)
			p.hasKey("second", false)
			p.hasKey("own", false)
		})
	})
}

func TestSlaveWhoseClockIsBehindOrSetBackKnowsKeys(t *testing.T) {
	t.Parallel()
	steps := map[string][2]time.Duration{"behind": {-3 * time.Hour, 0}, "set back": {100 * day, -100 * day}}
	storetest.Each(t, steps, func(t *testing.T, steps [2]time.Duration) {
		p := newSkewedPair(t)
		p.stepSlave(steps[0])
		isTaken(t, p.master, "charge")
		p.copyLog()
		p.stepSlave(steps[1])
		retain(t, p.slave)
		p.pass(59 * time.Minute)
		p.hasKey("charge", true)
		p.pass(2 * time.Minute)
		p.hasKey("charge", false)
	})
}

func TestSlaveThatHasCaughtUpHoldsNoOldKey(t *testing.T) {
	t.Parallel()
	p := newSkewedPair(t)
	isTaken(t, p.master, "old")
	p.pass(2 * time.Hour)
	p.copyLog()
	isTaken(t, p.master, "new")
	p.copyLog()
	p.hasKey("old", false)
	p.hasKey("new", true)
}

func TestLateSlaveWhoseClockIsAheadAdmitsTheKeysThatItLacks(t *testing.T) {
	t.Parallel()
	p := newSkewedPair(t)
	must(t, p.master.SetRetention(warmlog.Retention{MaxBytes: trimSegment}))
	addKeyed(t, p.master, "orders", 0, 200)
	must(t, p.master.Dispatch(t.Context()))
	if retain(t, p.master) == 0 {
		t.Fatal("the master has its whole log")
	}
	p.stepSlave(3 * time.Hour)
	p.copyLog()
	p.pass(time.Minute)
	hasWindow(t, p.slave, time.Minute, true)
	must(t, p.slave.Close())
	hasWindow(t, storetest.Create(t, p.slave.Dir(), p.options), time.Minute, true)
}
