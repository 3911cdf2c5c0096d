package store_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestDeletedQueuesLeaveMemoryAndDisk(t *testing.T) {
	long.Slow(t)
	master := storetest.Create(t, t.TempDir(), expiringOptions())
	o := expiringOptions()
	o.Role = getmessage.Slave
	slave := storetest.Create(t, t.TempDir(), o)
	reader := storetest.Open(t, master.Dir(), warmlog.Options{})
	follow := func() {
		must(t, parts.Of(slave).ApplyDeletions(master.Deletions()))
		replicate(t, slave, master, master.Stats().Written)
		must(t, slave.Dispatch(t.Context()))
		reader.Bounds()
	}
	storetest.Append(t, master, "reply", 0, 0, 1)
	must(t, master.Checkpoint(t.Context()))
	var before int64
	for round := range 4 {
		topic := fmt.Sprint("reply", round)
		for id := range int32(1000) {
			_, err := master.Append(t.Context(), &message.Message{Topic: topic, QueueID: id})
			must(t, err)
		}
		follow()
		must(t, master.DeleteTopic(t.Context(), topic))
		if round == 0 {
			must(t, master.DeleteTopic(t.Context(), "reply"))
		}
		follow()
		fillLog(t, master)
		follow()
		retained(t, master)
		must(t, master.Checkpoint(t.Context()))
		retained(t, slave)
		must(t, slave.Checkpoint(t.Context()))
		if round == 0 {
			before = liveHeap()
		}
	}
	if grown := liveHeap() - before; grown > 1<<20 {
		t.Errorf("3000 deleted queues take %d KiB in three stores", grown>>10)
	}
	for _, s := range []*warmlog.Store{master, slave} {
		paths := layout.Store(s.Dir())
		topics, err := os.ReadDir(paths.ConsumeQueue())
		must(t, err)
		table, err := os.Stat(paths.QueueTable(0))
		must(t, err)
		if len(topics) != 2 || table.Size() > 120 || len(s.Deletions()) > 0 { // the filler and the deletion records
			t.Errorf("directories %v, a table of %d bytes, %d tombstones", topics, table.Size(), len(s.Deletions()))
		}
	}
}

func TestDeletedQueueIsNotListedAfterAKill(t *testing.T) {
	s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: replicaSegment, NoIndex: true})
	storetest.Append(t, s, "orders", 0, 0, 1)
	must(t, s.Checkpoint(t.Context()))
	killed := storetest.CopyRunning(t, s.Dir())
	deleteOrders(t, s)
	tombstones, err := os.ReadFile(layout.Store(s.Dir()).Deleted())
	must(t, err)
	must(t, os.WriteFile(layout.Store(killed).Deleted(), tombstones, 0o644))

	s = storetest.Create(t, killed, warmlog.Options{SegmentSize: replicaSegment, NoIndex: true})
	_, err = os.Stat(filepath.Join(layout.Store(killed).ConsumeQueue(), "orders"))
	if len(s.Queues()) > 0 || !errors.Is(err, os.ErrNotExist) {
		t.Errorf("queues %v; their directory: %v", s.Queues(), err)
	}
}

// pausingHolder calls a function once, when the store asks for its topic. An append does so after it has encoded a
// record that nearly fills a segment.
type pausingHolder struct{ pause *atomic.Pointer[func()] }

func (h pausingHolder) Topic() string {
	if pause := h.pause.Swap(nil); pause != nil {
		(*pause)()
	}
	return "held"
}

func (pausingHolder) Oldest(context.Context, work.Class) (int64, error) { return work.Nothing, nil }
func (pausingHolder) Release(context.Context, work.Class, int64) error  { return nil }
func (pausingHolder) Claims() []work.Claim                              { return nil }

// The append has looked up the queue of its first message when the queue is deleted and used again.
func TestAppendThatHoldsADeletedQueueContinuesTheNewOne(t *testing.T) {
	const segment = 64 << 10
	s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: segment})
	storetest.Append(t, s, "orders", 0, 0, 5)
	h := pausingHolder{new(atomic.Pointer[func()])}
	parts.Of(s).Work.AddHolder(h)
	h.pause.Store(new(func() {
		deleteOrders(t, s)
		storetest.Append(t, s, "orders", 0, 0, 2)
	}))
	r := parts.Of(s)
	large := &message.Message{Topic: "others", Body: make([]byte, segment-1000)}
	at, wait, err := r.Submit(t.Context(), work.Class{}, r.Term(), storetest.Message("orders", 0, 2, 200), large)
	must(t, err)
	must(t, wait(t.Context(), work.Class{}))
	if at[0].QueueOffset != 2 || len(s.Deletions()) != 1 {
		t.Errorf("the message has offset %d after the deletions %v", at[0].QueueOffset, s.Deletions())
	}
	storetest.Append(t, s, "orders", 0, 3, 1)
	storetest.Whole(t, s, "orders", 0, 4)
}
