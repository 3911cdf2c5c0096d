package replication_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/memlease"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// Real nodes run through random faults while each of them has a producer. No acknowledged message is lost, and
// acknowledgements resume.
//
// WARMLOG_CRASH_ROUNDS multiplies the number of groups. WARMLOG_CRASH_SEED repeats the configuration and the faults of
// a group, but not the order in which goroutines run.
func TestRandomFaultsLoseNoMessages(t *testing.T) {
	t.Parallel()
	var simulated atomic.Int64
	began := time.Now()
	t.Cleanup(func() {
		total, took := time.Duration(simulated.Load()), time.Since(began)
		t.Logf("%.0f simulated minutes in %.1f s", total.Minutes(), took.Seconds())
	})
	for i := range storetest.Rounds(8) {
		t.Run(fmt.Sprint(i), inBubble(func(t *testing.T) {
			if i >= 2 {
				long.Slow(t)
			}
			began := time.Now()
			r := newRandomRun(t)
			r.produce(500*time.Millisecond, 10)
			for range 3 {
				r.lastingFaults()
				r.repair()
				r.passingFaults()
				r.repair()
			}
			simulated.Add(int64(time.Since(began)))
		}))
	}
}

// randomRun is a group with the source of its faults.
type randomRun struct {
	*group
	random *rand.Rand
	// damaged is the member that may have lost records since the group was last in sync. A second one could have the
	// only other copy of a message.
	damaged   *machine
	snapshots map[*machine]string
}

func newRandomRun(t *testing.T) *randomRun {
	random := storetest.Chance(t)
	o := groupOptions{
		size:       2 + random.IntN(4),
		ttl:        oneOf(random, 0, 0, 3*time.Second, defaultTTL),
		deadAfter:  oneOf(random, 2*time.Second, defaultDeadAfter),
		durability: oneOf(random, warmlog.Written, warmlog.Written, warmlog.Written, warmlog.Flushed),
	}
	o.acks = random.IntN(min(o.size, 3))
	if o.ttl == 0 {
		o.acks = max(o.acks, 1) // otherwise a promotion may lose messages
	}
	return &randomRun{group: startGroup(t, o), random: random, snapshots: map[*machine]string{}}
}

func oneOf[T any](random *rand.Rand, all ...T) T { return all[random.IntN(len(all))] }

// pause waits for a random time. Short pauses let the next fault hit a take-over.
func (r *randomRun) pause() {
	limit := oneOf(r.random, 10*time.Millisecond, time.Second, 15*time.Second)
	time.Sleep(time.Duration(r.random.Int64N(int64(limit))))
}

// lastingFaults breaks members of a group that is in sync, and checks that the others continue without them.
func (r *randomRun) lastingFaults() {
	spare := r.size - 1 - r.acks
	if r.ttl == 0 {
		spare = min(spare, r.acks) // a promotion must reach so many slaves that the master cannot acknowledge
	} else {
		spare = min(spare, r.size/2) // an election needs one more member than may lack a message
	}
	healthy := slices.Clone(r.members)
	r.random.Shuffle(len(healthy), func(i, j int) { healthy[i], healthy[j] = healthy[j], healthy[i] })
	for range min(spare, 1+r.random.IntN(3)) {
		oneOf(r.random, (*machine).kill, (*machine).stop, (*machine).hang, r.isolate)(healthy[0])
		healthy = healthy[1:]
		r.pause()
	}
	if r.ttl == 0 && !slices.ContainsFunc(healthy, func(m *machine) bool { return m.node.IsMaster() }) {
		must(r.t, healthy[0].promote(false))
	}
	if !r.resumes(r.ttl+2*r.deadAfter+margin, healthy) {
		r.t.Fatal("the healthy members acknowledge nothing")
	}
	r.converge(healthy...)
	r.restart(oneOf(r.random, healthy...))
	if !r.resumes(r.ttl+3*r.deadAfter+margin, healthy) {
		r.t.Fatal("the healthy members acknowledge nothing after a restart")
	}
	r.converge(healthy...)
}

// resumes reports whether one of the members acknowledges a message in time.
func (r *randomRun) resumes(limit time.Duration, among []*machine) bool {
	before := len(r.ledger.receipts())
	for began := time.Now(); time.Since(began) < limit; time.Sleep(100 * time.Millisecond) {
		for _, got := range r.ledger.receipts()[before:] {
			if slices.ContainsFunc(among, func(m *machine) bool { return m.name == got.master }) {
				return true
			}
		}
	}
	return false
}

// isolate cuts all paths of a member, except for that of its producer.
func (r *randomRun) isolate(m *machine) {
	m.cut(r.except(m)...)
	m.setLeaseFault(memlease.Fault{Unreachable: true})
}

// passingFaults applies faults without regard to whether the group can continue.
func (r *randomRun) passingFaults() {
	for range 10 {
		m := oneOf(r.random, r.members...)
		if m.node == nil {
			m.start()
		} else {
			oneOf(r.random, (*machine).kill, (*machine).stop, (*machine).hang, (*machine).connect, r.isolate,
				r.restart, r.breakPath, r.breakPath, r.breakLease, r.damage, r.damage,
				r.changeMaster, r.changeMaster, (*machine).fillDisk)(m)
		}
		r.pause()
	}
}

func (r *randomRun) restart(m *machine) {
	oneOf(r.random, m.kill, m.stop)()
	m.start()
}

func (r *randomRun) breakPath(m *machine) {
	other := oneOf(r.random, r.except(m)...)
	f := oneOf(r.random, memnet.Fault{Cut: memnet.Silent}, memnet.Fault{Cut: memnet.Reset},
		memnet.Fault{Delay: 700 * time.Millisecond}, memnet.Fault{Rate: 200})
	m.note("path to %s: %+v", other.name, f)
	m.setPath(other, f)
}

func (r *randomRun) breakLease(m *machine) {
	if r.random.IntN(5) == 0 {
		m.note("the lease server stops")
		r.leases.Stop()
		return
	}
	f := oneOf(r.random, memlease.Fault{Unreachable: true}, memlease.Fault{LoseAnswers: true},
		memlease.Fault{Late: 2 * time.Second}, memlease.Fault{Delay: 400 * time.Millisecond})
	m.note("lease: %+v", f)
	m.setLeaseFault(f)
}

// damage restarts a member after a power cut, or with the files of an earlier time.
func (r *randomRun) damage(m *machine) {
	restores := r.random.IntN(2) == 0
	switch {
	case r.durability == warmlog.Flushed && !restores:
		m.cutPower()
	case r.acks == 0 || r.damaged != nil && r.damaged != m:
		m.kill()
	case restores:
		r.damaged = m
		m.kill()
		m.restore(r.snapshots[m])
	default:
		r.damaged = m
		m.cutPower()
	}
	m.start()
}

// changeMaster promotes a slave without force, or lets a leader hand over. Both may be refused.
func (r *randomRun) changeMaster(m *machine) {
	if r.ttl == 0 {
		_ = m.promote(false)
		return
	}
	if leader := accepting(r.members...); leader != nil {
		leader.note("hand-over: %v", leader.node.HandOver(r.t.Context()))
		leader.stop() // it would not stand for election again
		leader.start()
	}
}

// repair ends all faults, and checks that the group has one master, and each member all acknowledged messages.
func (r *randomRun) repair() {
	r.leases.Restart()
	for _, m := range r.members {
		m.connect()
		if m.node == nil {
			m.start()
		}
		m.freeDisk()
	}
	limit := 2 * (r.ttl + 2*r.deadAfter)
	if !r.resumes(limit, r.members) && r.ttl == 0 && !r.hasMaster() {
		must(r.t, oneOf(r.random, r.members...).promote(false))
	}
	if !r.resumes(limit, r.members) {
		r.t.Fatal("the group acknowledges nothing without faults")
	}
	r.converge(r.members...)
	r.damaged = nil
	for _, m := range r.members {
		if r.acks > 0 && (r.snapshots[m] == "" || r.random.IntN(4) == 0) {
			r.snapshots[m] = m.snapshot()
		}
	}
}

func (r *randomRun) hasMaster() bool {
	return slices.ContainsFunc(r.members, func(m *machine) bool { return m.node.IsMaster() })
}
