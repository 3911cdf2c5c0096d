package crash_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// cycled is a store on a small disk, whose producers write several queues in turn.
type cycled struct {
	*warmlog.Store
	t    *testing.T
	dir  string
	ends [4]int64
}

func newCycled(t *testing.T, queueFileSize int64) *cycled {
	c := &cycled{t: t, dir: filepath.Join(disktest.Tmpfs.New(t, 4), "store")}
	c.open(queueFileSize)
	return c
}

func (c *cycled) open(queueFileSize int64) {
	s, err := warmlog.Open(c.dir, storetest.ManualRetention(warmlog.Options{
		SegmentSize: 64 << 10, QueueFileSize: queueFileSize,
		Retention: warmlog.Retention{MaxBytes: 128 << 10},
	}))
	must(c.t, err)
	c.t.Cleanup(func() { _ = s.Close() })
	c.Store = s
}

// produce appends more entries than the disk has room for, and returns the first error.
func (c *cycled) produce() error {
	for i := range 200_000 {
		id := i % len(c.ends)
		if _, err := c.Append(c.t.Context(), storetest.Message("orders", int32(id), c.ends[id], 0)); err != nil {
			return err
		}
		if c.ends[id]++; i%2000 == 0 {
			_, err := c.Retain(c.t.Context())
			must(c.t, err)
		}
	}
	return nil
}

// checkQueues checks the numbering of all queues, and that the messages in the log can be read.
func (c *cycled) checkQueues() {
	c.t.Helper()
	_, err := c.Retain(c.t.Context())
	must(c.t, err)
	for id, want := range c.ends {
		low, end, err := c.QueueBounds(c.t.Context(), "orders", int32(id))
		offsets, errs := storetest.Messages(c.t, c.Store, "orders", int32(id))
		if err != nil || end != want || low == end || int64(len(offsets)) != end-low || errs != nil {
			c.t.Fatalf("queue %d has %d of the messages from %d to %d, want the end %d; errors: %v, %v",
				id, len(offsets), low, end, want, err, errs)
		}
	}
	if low, end, err := c.QueueBounds(c.t.Context(), "idle", 0); low != 3 || end != 3 || err != nil {
		c.t.Fatalf("the queue without messages is from %d to %d; error: %v", low, end, err)
	}
}

func TestExpiredEntriesDoNotFillASmallDisk(t *testing.T) {
	must(t, newCycled(t, 0).produce())
}

// fillWithEntries returns a closed store whose disk is full of expired entries.
func fillWithEntries(t *testing.T) *cycled {
	c := newCycled(t, consumequeue.DefaultFileSize)
	storetest.Append(t, c.Store, "idle", 0, 0, 3)
	if err := c.produce(); !errors.Is(err, warmlog.ErrNoSpace) {
		t.Fatalf("the disk is not full: %v", err)
	}
	must(t, c.Close())
	return c
}

func TestOpenShrinksQueueFilesThatFillTheDisk(t *testing.T) {
	c := fillWithEntries(t)
	c.open(0)
	killed := storetest.CopyRunning(t, c.dir)
	storetest.Sound(t, c.Store)
	c.checkQueues()
	must(t, c.produce())
	must(t, c.Close())
	c.open(0)
	c.checkQueues()
	storetest.Sound(t, c.Store)

	// Like RocketMQ, this store has only the files to tell where a queue ends.
	for i := range 2 {
		must(t, os.RemoveAll(layout.Store(killed).QueueTable(i)))
	}
	if end, err := storetest.Open(t, killed, warmlog.Options{}).QueueEnd(t.Context(), "idle", 0); end != 3 {
		t.Errorf("the queue without messages ends at %d; error: %v", end, err)
	}
}

func TestInterruptedShrinkingOfQueueFilesLosesNothing(t *testing.T) {
	long.Slow(t)
	c := fillWithEntries(t)
	before := layout.Store(storetest.CopyRunning(t, c.dir))
	c.open(0)
	c.checkQueues()
	must(t, c.Close())

	// Queue 0 has its new files, queue 1 has none, and the others have the old ones.
	c.dir = storetest.CopyRunning(t, c.dir)
	queues := layout.Store(c.dir).ConsumeQueue()
	must(t, os.RemoveAll(consumequeue.Dir(queues, "orders", 1)))
	for _, q := range []consumequeue.Named{{Topic: "orders", ID: 2}, {Topic: "orders", ID: 3}, {Topic: "idle"}} {
		dir := consumequeue.Dir(queues, q.Topic, q.ID)
		must(t, os.RemoveAll(dir))
		must(t, os.Rename(consumequeue.Dir(before.ConsumeQueue(), q.Topic, q.ID), dir))
	}
	c.open(0)
	c.checkQueues()
	must(t, c.Checkpoint(t.Context()))
	storetest.Sound(t, c.Store)
}
