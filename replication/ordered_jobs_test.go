package replication_test

import (
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/schedule"
)

func (m *machine) openScheduler() *schedule.Scheduler {
	s, err := schedule.Open(m.store, schedule.Options{})
	must(m.g.t, err)
	m.g.t.Cleanup(func() { _ = s.Close() }) // the test may have closed it
	return s
}

// orderedJobs appends a job to each of three queues of a master, and returns a function that takes one.
func (m *machine) orderedJobs() (take func() ([]workqueue.Lease, error)) {
	t := m.g.t
	o := workqueue.Options{Topics: []string{"jobs"}, Ordered: true, AckWait: time.Hour}
	workers, err := workqueue.Open(m.openScheduler().Store(), "workers", o)
	must(t, err)
	for queue := range int32(3) {
		_, err := m.store.Append(t.Context(), storetest.Message("jobs", queue, 0, 10))
		must(t, err)
	}
	return func() ([]workqueue.Lease, error) {
		var b workqueue.Batch
		defer b.Release()
		err := workers.Pull(t.Context(), 1, &b)
		return b.Leases, err
	}
}

// The master cannot tell these slaves from ones that have elected another master.
func TestElectedMasterHandsOutNoOrderedJobWithoutSlaves(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, acks: 1, ttl: defaultTTL, durability: warmlog.Flushed})
		master := g.members[0]
		take := master.orderedJobs()
		master.cut(g.except(master)...)
		for _, slaves := range []string{"silent", "missing"} {
			if leases, err := take(); len(leases) > 0 || !errors.Is(err, replication.ErrTooFew) {
				t.Errorf("with %s slaves: %+v, %v", slaves, leases, err)
			}
		}
		master.connect()
		g.converge(g.members...)
		for range 2 { // the refused call has leased nothing
			began := time.Now()
			if _, err := take(); err != nil || time.Since(began) > moment {
				t.Errorf("with slaves: %v after %v", err, time.Since(began))
			}
		}
	})
}

func TestStaticMasterHandsOutOrderedJobsOnceItsSlaveIsDown(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1, durability: warmlog.Flushed})
		master := g.members[0]
		take := master.orderedJobs()
		g.members[1].hang()
		_, err := take()
		if must(t, err); len(master.node.Others(nil)) > 0 && master.node.Others(nil)[0].Connected {
			t.Error("a job is handed out while the slave is only silent")
		}
		began := time.Now()
		if _, err := take(); err != nil || time.Since(began) > 0 {
			t.Errorf("without the slave: %v after %v", err, time.Since(began))
		}
	})
}

func TestElectedMasterHandsOutOrderedJobsWhileAFullSlaveFollows(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2, acks: 1, ttl: defaultTTL})
		master, slave := g.members[0], g.members[1]
		take := master.orderedJobs()
		slave.fillDisk()
		g.await("a refusal", func() bool { return errors.Is(master.send(10), replication.ErrTooFew) })
		_, err := take()
		must(t, err)
		master.cut(slave)
		time.Sleep(defaultDeadAfter)
		if leases, err := take(); len(leases) > 0 || !errors.Is(err, replication.ErrTooFew) {
			t.Errorf("with a silent slave: %+v, %v", leases, err)
		}
	})
}
