package replication_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

func TestTrimmedSegmentsStayWhileAConnectedSlaveLacksThem(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master := start(t, t.TempDir(), masterOptions(replication.Options{}))
		awaitReady(t, master)
		p := newProxy(t, master.node.Address().String(), always(faults{down: at(5000, stall)}))
		slave := start(t, t.TempDir(), through(p, "slave"))
		connected := func() int { return len(master.node.Others(nil)) }
		waitfor.Equal(t, "connected slaves", 1, connected)
		var end int64
		for len(master.store.Segments()) < 3 {
			end = storetest.Append(t, master.store, "orders", 0, end, 100)
		}
		storetest.Must(t, master.store.Trim(t.Context(), "orders", 0, end))
		if gone, err := master.store.Retain(t.Context()); len(gone) > 0 || err != nil {
			t.Fatalf("%d segments were deleted: %v", len(gone), err)
		}
		slave.stop()
		waitfor.Equal(t, "connected slaves", 0, connected)
		time.Sleep(time.Hour) // the master no longer expects it
		if _, err := master.store.Retain(t.Context()); len(master.store.Segments()) > 1 || err != nil {
			t.Errorf("%d segments are left: %v", len(master.store.Segments()), err)
		}
	})
}

// trimJobs lets the master append three segments of jobs, and trims them.
func (m *machine) trimJobs() {
	t := m.g.t
	t.Helper()
	m.appendSegments("jobs", 3)
	end, err := m.store.QueueEnd(t.Context(), "jobs", 0)
	must(t, err)
	must(t, m.store.Trim(t.Context(), "jobs", 0, end))
}

// leaveTrimmed returns a group whose third member has missed trimmed segments. No segment has a live record.
func leaveTrimmed(t *testing.T, ttl time.Duration) (master, standby, absent *machine) {
	g := newGroup(t, groupOptions{size: 3, acks: 1, ttl: ttl})
	for _, m := range g.members {
		m.start()
	}
	master, standby, absent = g.converge(g.members...), g.members[1], g.members[2]
	master.trimJobs()
	g.converge(g.members...)
	time.Sleep(defaultDeadAfter) // the slaves report that their logs are on disk
	absent.stop()
	master.trimJobs()
	g.converge(master, standby)
	return master, standby, absent
}

func TestTrimmedSegmentsStayForAnAbsentSlave(t *testing.T) {
	events := map[string]func(master, standby *machine){
		"at the master": func(_, _ *machine) {},
		"after a restart": func(master, _ *machine) {
			master.stop()
			master.start()
			master.retain() // before it has a role
		},
		"after a kill": func(master, _ *machine) {
			master.kill()
			master.start()
		},
		"after a promotion": func(master, standby *machine) {
			if master.g.ttl == 0 {
				must(master.g.t, standby.promote(false))
			} else {
				must(master.g.t, master.node.HandOver(master.g.t.Context()))
			}
		},
	}
	for mode, ttl := range bothModes {
		for name, event := range events {
			t.Run(mode+", "+name, inBubble(func(t *testing.T) {
				master, standby, absent := leaveTrimmed(t, ttl)
				g, kept := master.g, 3*master.store.SegmentSize()
				wantKept := func() {
					t.Helper()
					for _, m := range g.except(absent) {
						if begin := m.retain(); begin != kept {
							t.Errorf("the log of %s begins at %d", m.name, begin)
						}
					}
				}
				wantKept()
				event(master, standby)
				g.converge(master, standby)
				wantKept()

				absent.start()
				g.converge(g.members...)
				if lines := absent.logLines("starts over"); len(lines) > 0 {
					t.Error(lines)
				}
				time.Sleep(2 * time.Second)
				for _, m := range g.members {
					if m.retain(); len(m.store.Segments()) > 1 {
						t.Errorf("%s keeps %d segments although all have them", m.name, len(m.store.Segments()))
					}
				}
			}))
		}
	}
}

func TestAbsentSlaveKeepsNoSegmentAgainstALimit(t *testing.T) {
	long.WithoutRace(t)
	causes := map[string]func(*machine){
		"size":      func(m *machine) { m.limit(warmlog.Retention{MaxBytes: 1}) },
		"disk":      func(m *machine) { m.limit(warmlog.Retention{DeleteAbove: 1}) },
		"full disk": (*machine).fillDisk,
		"age": func(m *machine) {
			m.limit(warmlog.Retention{MaxAge: time.Minute})
			time.Sleep(3 * time.Minute)
		},
		"forgotten": func(*machine) { time.Sleep(time.Hour + time.Minute) },
	}
	for name, cause := range causes {
		t.Run(name, inBubble(func(t *testing.T) {
			master, _, _ := leaveTrimmed(t, 0)
			cause(master)
			time.Sleep(2 * time.Second) // for a measurement of the disk
			if begin := master.retain(); begin < 6*master.store.SegmentSize() {
				t.Errorf("the log begins at %d", begin)
			}
		}))
	}
}

// startSlowTrio returns a group whose third member gets the log too slowly to stay in the in-sync set.
func startSlowTrio(t *testing.T, ttl time.Duration) (master, standby, slow *machine) {
	g := startGroup(t, groupOptions{size: 3, acks: 1, ttl: ttl})
	master, standby, slow = g.members[0], g.members[1], g.members[2]
	master.appendSegments("events", 1)
	g.converge(g.members...)
	time.Sleep(defaultDeadAfter) // the slaves report that their logs are on disk
	master.setPath(slow, memnet.Fault{Rate: 10_000})
	return master, standby, slow
}

// outrun appends segments that a slow slave lacks, and waits until the master has told the other slaves of it.
func (m *machine) outrun() {
	m.appendSegments("events", 4)
	time.Sleep(3 * time.Second)
}

func (m *machine) wantLogFrom(segment int64) {
	m.g.t.Helper()
	if begin := m.retain(); begin != segment*groupSegment {
		m.g.t.Errorf("the log of %s begins at %d, and not with segment %d", m.name, begin, segment)
	}
}

func (m *machine) wantWholeLog() {
	m.g.t.Helper()
	if begin := parts.Of(m.store).Ends().Min; begin > 0 {
		m.g.t.Errorf("the log of %s begins at %d: %v", m.name, begin, m.logLines("starts over"))
	}
}

func TestLimitsKeepTheSegmentsThatASlowSlaveLacks(t *testing.T) {
	limits := map[string]warmlog.Retention{"size": {MaxBytes: 1}, "age": {MaxAge: 2 * time.Second}}
	for name, limit := range limits {
		t.Run(name, inBubble(func(t *testing.T) {
			master, standby, slow := startSlowTrio(t, defaultTTL)
			master.outrun()
			for _, m := range []*machine{master, standby} {
				m.limit(limit)
				m.wantLogFrom(1)
			}
			slow.stop()
			time.Sleep(time.Second)
			master.wantLogFrom(1)
			slow.start()
			slow.connect()
			master.g.converge(master.g.members...)
			slow.wantWholeLog()
			time.Sleep(3 * time.Second)
			for _, m := range []*machine{master, standby} {
				if begin := m.retain(); begin < 5*groupSegment {
					t.Errorf("the log of %s begins at %d although all have it", m.name, begin)
				}
			}
		}))
	}
}

func TestSlowSlaveKeepsNoSegmentAgainstALimit(t *testing.T) {
	for name, row := range map[string]struct {
		ttl   time.Duration
		cause func(master, slow *machine)
	}{
		"static": {0, func(_, _ *machine) {}},
		"disk":   {defaultTTL, func(m, _ *machine) { m.limit(warmlog.Retention{MaxBytes: 1, DeleteAbove: 1}) }},
		"gone": {defaultTTL, func(_, slow *machine) {
			slow.stop()
			time.Sleep(2 * defaultDeadAfter)
		}},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			master, standby, slow := startSlowTrio(t, row.ttl)
			master.outrun()
			master.limit(warmlog.Retention{MaxBytes: 1})
			row.cause(master, slow)
			master.wantLogFrom(5)
			if slow.node == nil { // the master has given it up
				time.Sleep(3 * time.Second)
				standby.limit(warmlog.Retention{MaxBytes: 1})
				standby.wantLogFrom(5)
			}
		}))
	}
}

func TestSlowSlaveGetsAllWorkAfterAFailOver(t *testing.T) {
	bubble(t, func(t *testing.T) {
		master, standby, slow := startSlowTrio(t, defaultTTL)
		g, scheduler := master.g, master.openScheduler()
		_, err := scheduler.At(t.Context(), storetest.Message("timers", 0, 0, 10), time.Now().Add(time.Hour))
		must(t, err)
		o := workqueue.Options{Topics: []string{"jobs"}, AckWait: time.Hour}
		workers, err := workqueue.Open(master.store, "workers", o)
		must(t, err)
		_, err = master.store.Append(t.Context(), storetest.Message("jobs", 0, 0, 10))
		must(t, err)
		var b workqueue.Batch
		must(t, workers.Pull(t.Context(), 1, &b))
		b.Release()
		slow.connect()
		master.appendSegments("events", 1)
		g.converge(g.members...)
		master.setPath(slow, memnet.Fault{Rate: 10_000})
		master.outrun()
		for _, m := range []*machine{master, standby} { // the master copies the work to the end of its log
			m.limit(warmlog.Retention{MaxBytes: 1})
			m.wantLogFrom(2)
		}

		must(t, scheduler.Close())
		master.kill()
		time.Sleep(defaultDeadAfter)
		standby.wantLogFrom(2)
		g.converge(standby, slow)
		slow.wantWholeLog()
		if !slow.node.IsMaster() {
			must(t, standby.node.HandOver(t.Context()))
		}
		g.await("the slow slave as the master", func() bool { return accepting(slow) != nil })
		g.converge(standby, slow)
		slow.limit(warmlog.Retention{MaxBytes: 1})
		slow.openScheduler()
		slow.retain()
		workers, err = workqueue.Open(slow.store, "workers", o)
		must(t, err)
		must(t, workers.Ack(t.Context(), b.Leases...))
		time.Sleep(time.Hour)
		if end, err := slow.store.QueueEnd(t.Context(), "timers", 0); end != 1 {
			t.Errorf("%d timers are delivered: %v", end, err)
		}
	})
}
