package store_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// expiredMaster returns a master that has lost its first segments, and with them all messages of the queue "quiet"/0,
// which ends at 7, and of "quiet"/1, which ends with a queue file. "busy"/0 has messages.
func expiredMaster(t *testing.T) *warmlog.Store {
	o := replicaOptions(warmlog.Written, getmessage.Master)
	o.Retention = warmlog.Retention{MaxBytes: 3 * replicaSegment}
	o = storetest.ManualRetention(o)
	master := storetest.Create(t, t.TempDir(), o)
	storetest.Append(t, master, "quiet", 0, 0, 7)
	storetest.Append(t, master, "quiet", 1, 0, 100)
	storetest.Append(t, master, "busy", 0, 0, 300)
	_, err := master.Retain(t.Context())
	must(t, err)
	hasBounds(t, master, "quiet", 1, 100, 100)
	return master
}

func hasBounds(t *testing.T, s *warmlog.Store, topic string, id int32, low, high int64) {
	t.Helper()
	if l, h, err := s.QueueBounds(t.Context(), topic, id); l != low || h != high || err != nil {
		t.Errorf("%s/%d has the bounds %d and %d, want %d and %d: %v", topic, id, l, h, low, high, err)
	}
}

// adopt gives a slave the numbering at the beginning of both logs.
func adopt(t *testing.T, slave, master *warmlog.Store) {
	t.Helper()
	at := max(parts.Of(master).Ends().Min, parts.Of(slave).Ends().Min)
	list, err := parts.Of(master).Numbering(t.Context(), at)
	must(t, err)
	must(t, parts.Of(slave).AdoptNumbering(t.Context(), at, list))
}

func newSlave(t *testing.T, dir string) *warmlog.Store {
	return storetest.Create(t, dir, replicaOptions(warmlog.Written, getmessage.Slave))
}

// continuesAt promotes a store, and checks the offset of its next message in a queue.
func continuesAt(t *testing.T, s *warmlog.Store, topic string, id int32, want int64) {
	t.Helper()
	must(t, s.SetRole(t.Context(), getmessage.Master))
	if at, err := s.Append(t.Context(), storetest.Message(topic, id, want, 10)); err != nil || at.QueueOffset != want {
		t.Fatalf("%s/%d continues at %d, want %d: %v", topic, id, at.QueueOffset, want, err)
	}
	if got := storetest.Drain(t, s, topic, id, want); !slices.Equal(got.Offsets, []int64{want}) {
		t.Errorf("%s/%d has the messages %v", topic, id, got.Offsets)
	}
}

func TestAdoptedNumberingLasts(t *testing.T) {
	master := expiredMaster(t)
	without := func(paths func(layout.Store) []string) func(*testing.T, *warmlog.Store) string {
		return func(t *testing.T, s *warmlog.Store) string {
			must(t, s.Close())
			for _, path := range paths(layout.Store(s.Dir())) {
				must(t, os.RemoveAll(path))
			}
			return s.Dir()
		}
	}
	withoutTables := without(func(p layout.Store) []string { return []string{filepath.Dir(p.State())} })
	for name, event := range map[string]func(*testing.T, *warmlog.Store) (dir string){
		"restart": without(func(layout.Store) []string { return nil }),
		"kill":    func(t *testing.T, s *warmlog.Store) string { return storetest.CopyRunning(t, s.Dir()) },
		"rebuild": without(func(p layout.Store) []string { return []string{p.ConsumeQueue(), p.Index()} }),

		"only the files of RocketMQ": withoutTables,
		"kill, and only the files of RocketMQ": func(t *testing.T, s *warmlog.Store) string {
			return withoutTables(t, newSlave(t, storetest.CopyRunning(t, s.Dir())))
		},
		"backup": func(t *testing.T, s *warmlog.Store) string {
			dir := filepath.Join(t.TempDir(), "backup")
			must(t, s.Snapshot(t.Context(), dir))
			return dir
		},
		"third store": func(t *testing.T, s *warmlog.Store) string {
			third := newSlave(t, t.TempDir())
			adopt(t, third, s)
			must(t, third.Close())
			return third.Dir()
		},
	} {
		for records, end := range map[string]int64{"no record": master.Stats().Min, "records": master.Stats().Written} {
			t.Run(name+"/"+records, func(t *testing.T) {
				slave := newSlave(t, t.TempDir())
				adopt(t, slave, master)
				replicate(t, slave, master, end)
				must(t, slave.Dispatch(t.Context()))
				slave = newSlave(t, event(t, slave))
				hasBounds(t, slave, "quiet", 0, 7, 7)
				replicate(t, slave, master, master.Stats().Written)
				must(t, slave.SetRole(t.Context(), getmessage.Master))
				sameQueues(t, slave, master)
				storetest.Sound(t, slave)
				continuesAt(t, slave, "quiet", 0, 7)
				continuesAt(t, slave, "quiet", 1, 100)
				continuesAt(t, slave, "busy", 0, 300)
			})
		}
	}
}

// The slave has copied the log without the numbering, and its own retention has deleted more than that of the master.
func TestNumberingIsAdoptedAfterTheCopy(t *testing.T) {
	master := expiredMaster(t)
	storetest.Append(t, master, "older", 0, 0, 3)
	storetest.Append(t, master, "busy", 0, 300, 100)
	storetest.Append(t, master, "newer", 0, 0, 3)
	slave, end := newSlave(t, t.TempDir()), master.Stats().Written
	begin := end - end%replicaSegment
	b := make([]byte, end-begin)
	_, err := parts.Of(master).ReadRaw(begin, b)
	must(t, errors.Join(err, parts.Of(slave).AppendRaw(t.Context(), begin, b)))

	adopt(t, slave, master)
	hasBounds(t, slave, "newer", 0, 0, 3)
	continuesAt(t, slave, "older", 0, 3)
	continuesAt(t, slave, "quiet", 0, 7)
	continuesAt(t, slave, "busy", 0, 400)
}

// RocketMQ finds the numbering only in the files of the queues.
func TestIdleSlaveWritesTheFilesOfAdoptedQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slave := newSlave(t, t.TempDir())
		list := []consumequeue.Start{{Topic: "quiet", Offset: 7}}
		must(t, parts.Of(slave).AdoptNumbering(t.Context(), replicaSegment, list))
		time.Sleep(time.Minute)
		synctest.Wait()
		if !consumequeue.AnyFile(layout.Store(slave.Dir()).ConsumeQueue(), slave.Queues()) {
			t.Error("the queue has no file")
		}
	})
}

func TestStartOverForgetsTheAdoption(t *testing.T) {
	master, slave := expiredMaster(t), newSlave(t, t.TempDir())
	if !parts.Of(master).IsNumbered() {
		t.Error("a store that has had the whole log does not count as numbered")
	}
	adopt(t, slave, master)
	must(t, slave.Close())
	if slave = newSlave(t, slave.Dir()); !parts.Of(slave).IsNumbered() {
		t.Error("a restart has forgotten the adoption")
	}
	must(t, parts.Of(slave).StartOver(t.Context()))
	if replicate(t, slave, master, master.Stats().Written); parts.Of(slave).IsNumbered() {
		t.Error("a new copy counts as numbered")
	}
}

// A node that waited here could not end its connection, and so would never get a further record.
func TestDispatchDoesNotWaitInALogThatBeginsLateAndShowsNothing(t *testing.T) {
	master, slave := expiredMaster(t), newSlave(t, t.TempDir())
	must(t, parts.Of(slave).SetVisibleLimit(0))
	replicate(t, slave, master, master.Stats().Written)
	waitfor.Call(t, "dispatch", slave.Dispatch)
}

func TestDeletionEndsAnAdoptedNumbering(t *testing.T) {
	for _, deleted := range []string{"before the adoption", "after it", "after it, with a kill"} {
		t.Run(deleted, func(t *testing.T) {
			master, slave := expiredMaster(t), newSlave(t, t.TempDir())
			if deleted != "before the adoption" {
				adopt(t, slave, master)
				must(t, slave.Close()) // writes the files of the queues
				slave = newSlave(t, slave.Dir())
			}
			must(t, master.DeleteQueue(t.Context(), "quiet", 0))
			if deleted == "before the adoption" {
				adopt(t, slave, master)
			}
			must(t, parts.Of(slave).ApplyDeletions(master.Deletions()))
			if deleted == "after it, with a kill" {
				slave = newSlave(t, storetest.CopyRunning(t, slave.Dir()))
			}
			replicate(t, slave, master, master.Stats().Written)
			continuesAt(t, slave, "quiet", 1, 100)
			continuesAt(t, slave, "quiet", 0, 0)
		})
	}
}

func TestRebuiltQueuesOfAMasterKeepTheirNumbering(t *testing.T) {
	master := expiredMaster(t)
	must(t, errors.Join(master.DeleteQueue(t.Context(), "quiet", 1), master.Close()))
	must(t, os.RemoveAll(layout.Store(master.Dir()).ConsumeQueue()))
	master = storetest.Create(t, master.Dir(), replicaOptions(warmlog.Written, getmessage.Master))
	continuesAt(t, master, "quiet", 0, 7)
	continuesAt(t, master, "quiet", 1, 0)
}

// The backups of a slave that has started over go on: the retention of its master has deleted the missing part.
func TestBackupFollowsASlaveThatStartsOver(t *testing.T) {
	master := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	storetest.Append(t, master, "quiet", 0, 0, 7)
	slave, backup := newSlave(t, t.TempDir()), filepath.Join(t.TempDir(), "backup")
	replicate(t, slave, master, master.Stats().Written)
	must(t, slave.Snapshot(t.Context(), backup))
	must(t, parts.Of(slave).StartOver(t.Context()))
	adopt(t, slave, expiredMaster(t))
	must(t, slave.Snapshot(t.Context(), backup))
}

func TestNumberingRefusesWrongArguments(t *testing.T) {
	master, slave := expiredMaster(t), newSlave(t, t.TempDir())
	numbering := func(at int64) error {
		_, err := parts.Of(master).Numbering(t.Context(), at)
		return err
	}
	adoption := func(s *warmlog.Store, at int64, list ...consumequeue.Start) error {
		return parts.Of(s).AdoptNumbering(t.Context(), at, list)
	}
	for i, row := range []struct{ got, want error }{
		{numbering(0), warmlog.ErrGone},
		{numbering(master.Stats().Written + 1), warmlog.ErrBeyond},
		{adoption(master, master.Stats().Min), warmlog.ErrRole},
		{adoption(slave, replicaSegment+1), commitlog.ErrDiscontinuous},
		{adoption(slave, -replicaSegment), commitlog.ErrDiscontinuous},
		{adoption(slave, replicaSegment, consumequeue.Start{Topic: "../x", Offset: 1}), warmlog.ErrInvalid},
		{adoption(slave, replicaSegment, consumequeue.Start{Topic: "x", Offset: -1}), warmlog.ErrInvalid},
	} {
		if !errors.Is(row.got, row.want) {
			t.Errorf("row %d: got %v, want %v", i, row.got, row.want)
		}
	}
	if segments := slave.Segments(); len(segments) > 0 {
		t.Errorf("the slave has the segments %v", segments)
	}
}

// The next master can have a longer history than the log that the slave has given up.
func TestSlaveThatStartsOverTakesEarlierDeletions(t *testing.T) {
	former, slave := expiredMaster(t), newSlave(t, t.TempDir())
	adopt(t, slave, former)
	must(t, parts.Of(slave).StartOver(t.Context()))

	master := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	storetest.Append(t, master, "quiet", 0, 0, 7)
	must(t, master.DeleteQueue(t.Context(), "quiet", 0))
	must(t, parts.Of(slave).ApplyDeletions(master.Deletions()))
	replicate(t, slave, master, master.Stats().Written)
	must(t, slave.Dispatch(t.Context()))
	hasBounds(t, slave, "quiet", 0, 0, 0)
}
