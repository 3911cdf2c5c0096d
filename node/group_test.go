package node_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	workqueue "github.com/warmlog/warmlog/group"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/progress"
	"github.com/warmlog/warmlog/schedule"
)

// openWorkers opens a scheduler, and a group of package group that has the same name as the group with offsets.
func (m *member) openWorkers() (*schedule.Scheduler, *workqueue.Group) {
	m.t.Helper()
	scheduler, err := schedule.Open(m.Store(), schedule.Options{})
	storetest.Must(m.t, err)
	workers, err := workqueue.Open(scheduler, group, workqueue.Options{Topics: []string{topic}})
	storetest.Must(m.t, err)
	return scheduler, workers
}

func (m *member) isNamedBy(what string, err error) {
	m.t.Helper()
	refusal, ok := errors.AsType[*node.NotMasterError](err)
	if !ok || refusal.Master != m.self() || !errors.Is(err, warmlog.ErrRole) {
		m.t.Errorf("%s: %v, want the address of the master", what, err)
	}
}

func TestSlaveNamesTheMasterToSchedulerAndGroups(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.fill("job", 1)
		slave.follows(master)
		scheduler, workers := slave.openWorkers()
		ctx, m := t.Context(), &message.Message{Topic: topic}
		_, atErr := scheduler.At(ctx, m, time.Now())
		_, appendErr := slave.Store().Append(ctx, m)
		for what, err := range map[string]error{
			"At":           atErr,
			"Cancel":       scheduler.Cancel(ctx, 1),
			"Pull":         workers.Pull(ctx, 1, new(workqueue.Batch)),
			"Wait":         workers.Wait(ctx, workqueue.Request{Topic: topic}),
			"Ack":          workers.Ack(ctx, workqueue.Lease{Topic: topic}),
			"Seek":         workers.Seek(ctx, topic, 0, 0),
			"Store.Append": appendErr,
			"Trim":         slave.Store().Trim(ctx, topic, 0, 1),
			"DeleteTopic":  slave.Store().DeleteTopic(ctx, topic),
		} {
			master.isNamedBy(what, err)
		}
	})
}

// acknowledge takes and acknowledges some messages.
func acknowledge(t *testing.T, workers *workqueue.Group, count int) {
	t.Helper()
	var b workqueue.Batch
	defer b.Release()
	storetest.Must(t, workers.Pull(t.Context(), count, &b))
	storetest.Must(t, workers.Ack(t.Context(), b.Leases...))
}

func TestDeleteGroupDeletesTheStateOfWorkersOrFails(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.fill("job", 10)
		master.commit(8)
		scheduler, workers := master.openWorkers()
		acknowledge(t, workers, 3)
		slave.follows(master)
		master.isNamedBy("DeleteGroup without a scheduler", slave.DeleteGroup(group))
		slave.openWorkers()
		master.isNamedBy("DeleteGroup", slave.DeleteGroup(group))
		storetest.Must(t, slave.DeleteGroup("other"))

		storetest.Must(t, scheduler.Close())
		if err := master.DeleteGroup(group); err == nil || !strings.Contains(err.Error(), "schedule.Open") {
			t.Errorf("DeleteGroup after the scheduler is closed: %v", err)
		}
		storetest.Must(t, master.DeleteGroup("other"))

		_, workers = master.openWorkers()
		hasPosition := func() bool {
			p, err := workers.Position(t.Context(), topic, 0)
			storetest.Must(t, err)
			return p.Begun
		}
		if !hasPosition() {
			t.Fatal("a failed DeleteGroup has deleted the position")
		}
		storetest.Must(t, master.DeleteGroup(group))
		if hasPosition() {
			t.Error("the group keeps its position")
		}
		if lags, err := master.Lags(t.Context()); len(lags) > 0 || err != nil {
			t.Errorf("lags %v, %v", lags, err)
		}
		slave.follows(master)
		storetest.Must(t, slave.DeleteGroup(group))
	})
}

// hasLags checks the lags of a node, whatever their order.
func (m *member) hasLags(want ...progress.Lag) {
	m.t.Helper()
	got, err := m.Lags(m.t.Context())
	storetest.Must(m.t, err)
	isMissing := func(l progress.Lag) bool { return !slices.Contains(got, l) }
	if len(got) != len(want) || slices.ContainsFunc(want, isMissing) {
		m.t.Errorf("lags at %s: %+v, want %+v", m.self().Name, got, want)
	}
}

func TestLagsListWorkersBesideOffsets(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		master.fill("job", 10)
		master.commit(8)
		scheduler, workers := master.openWorkers()
		ofOffsets := progress.Lag{Topic: topic, Group: group, Offset: 8, End: 10}
		ofWorkers := progress.Lag{Topic: topic, Group: group, End: 10, WorkQueue: true}
		master.hasLags(ofOffsets, ofWorkers)

		acknowledge(t, workers, 3)
		ofWorkers.Offset = 3
		master.hasLags(ofOffsets, ofWorkers)
		slave.follows(master)
		slave.hasOffset(8)
		slave.hasLags(ofOffsets, ofWorkers)
		storetest.Must(t, scheduler.Close())
		master.hasLags(ofOffsets, ofWorkers)
	})
}
