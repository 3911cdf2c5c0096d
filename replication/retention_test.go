package replication_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/long"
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
