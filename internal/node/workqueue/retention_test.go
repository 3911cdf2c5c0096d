package workqueue_test

import (
	"errors"
	"iter"
	"math"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// keepUnnamed keeps unread messages, and names no group.
var keepUnnamed = warmlog.Retention{
	MaxBytes: 1, KeepUnread: true, Interval: time.Hour,
	Readers: func(string, int32) iter.Seq2[string, int64] { return nil },
}

// leaseInFirstSegment leaves a lease in the first segment, and the keep point of the journal above it.
func (n *node) leaseInFirstSegment() workqueue.Lease {
	n.send(0, "a")
	lease := n.expect(one, "a1")[0]
	must(n.t, n.fill(8, 40<<10))
	_, err := n.store.Retain(ctx)
	must(n.t, err)
	return lease
}

// checkKept applies retention, and checks the condition for which the first segment stays.
func (n *node) checkKept(condition string) {
	n.t.Helper()
	must(n.t, n.store.Dispatch(ctx))
	_, err := n.store.Retain(ctx)
	must(n.t, err)
	kept := storetest.Condition(n.store, condition, filepath.Join(n.store.Dir(), "commitlog"))
	if stats := n.store.Stats(); stats.Min > 0 || kept == nil {
		n.t.Fatalf("the first segment is not kept with the condition %s: %+v", condition, stats)
	}
}

func (n *node) checkReleased() {
	n.t.Helper()
	must(n.t, n.store.Dispatch(ctx))
	if _, err := n.store.Retain(ctx); err != nil || n.store.Stats().Min == 0 {
		n.t.Fatalf("nothing is deleted: %v", errors.Join(err, n.store.Health()))
	}
}

func TestKeepUnreadKnowsGroupsFromTheFirstRun(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	lease := n.leaseInFirstSegment()
	must(t, n.store.Close())

	n.store = storetest.Create(t, n.store.Dir(), warmlog.Options{Retention: keepUnnamed})
	n.checkKept(warmlog.KeptJournal)
	n.replay()
	n.checkKept(warmlog.KeptUnread)
	must(t, n.Ack(ctx, lease))
	n.checkReleased()
}

func TestOpenGroupHoldsMessagesUntilItIsDeleted(t *testing.T) {
	n := start(t, warmlog.Options{Retention: keepUnnamed}, workqueue.Options{})
	n.send(2, "a")
	must(t, n.fill(8, 40<<10))
	n.checkKept(warmlog.KeptUnread)
	must(t, n.Delete(ctx))
	n.checkReleased()
}

func TestReadersOverrideThePositionOfAGroup(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	n.leaseInFirstSegment()
	limits := keepUnnamed
	limits.Readers = storetest.StuckAt("jobs", 0, map[string]int64{"g": math.MaxInt64})
	must(t, n.store.SetRetention(limits))
	n.checkReleased()
}

func TestSlaveKeepsUnacknowledgedMessages(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	lease := n.leaseInFirstSegment()
	must(t, n.store.SetRole(ctx, getmessage.Slave))
	limits := keepUnnamed
	limits.Readers = n.Readers
	must(t, n.store.SetRetention(limits))
	n.checkKept(warmlog.KeptUnread)

	must(t, n.store.SetRetention(warmlog.Retention{Interval: time.Hour}))
	must(t, n.store.SetRole(ctx, getmessage.Master))
	must(t, n.Ack(ctx, lease))
	must(t, n.store.SetRole(ctx, getmessage.Slave))
	must(t, n.store.SetRetention(limits))
	n.checkReleased()
}

func TestDeletionOfUnacknowledgedMessagesIsReported(t *testing.T) {
	var unread []warmlog.Unread
	events := warmlog.Events{Expired: func(e warmlog.Expired) { unread = append(unread, e.Unread...) }}
	n := start(t, warmlog.Options{Events: events}, workqueue.Options{})
	n.leaseInFirstSegment()
	n.expire()
	if want := (warmlog.Unread{Group: "g", Topic: "jobs", Messages: 1}); len(unread) != 1 || unread[0] != want {
		t.Errorf("reported %v, want %v", unread, want)
	}
}

// The keep point is in the last record of the journal, and an earlier record may have none.
func TestCorruptLastRecordKeepsTheLog(t *testing.T) {
	n := start(t, warmlog.Options{}, workqueue.Options{})
	n.send(0, "a")
	record := n.store.Stats().Written
	n.expect(one, "a1")
	must(t, errors.Join(n.fill(8, 40<<10), n.scheduler.Close()))
	storetest.Flip(t, n.store.Segments()[0].File, record+100, 0)
	must(t, n.store.SetRetention(warmlog.Retention{MaxBytes: 1, Interval: time.Hour}))
	n.checkKept(warmlog.KeptJournal)
}
