package memory_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
	"golang.org/x/sys/unix"
)

// Records on disk are copied by system call. The consumer is sent to the slave, and the page cache stays as it was.
// Records that were read ahead fill the batch, unless the caller has set a limit for records from disk.
func TestColdPullsLeaveNothingResident(t *testing.T) {
	t.Run("default", func(t *testing.T) { pullCold(t, getmessage.Limits{}, 32) })
	t.Run("DiskMessages", func(t *testing.T) { pullCold(t, getmessage.Limits{DiskMessages: 8}, 8) })
	t.Run("DiskBytes", func(t *testing.T) { pullCold(t, getmessage.Limits{DiskBytes: 64 << 10}, 8) })
}

func pullCold(t *testing.T, limits getmessage.Limits, wantLargest int) {
	const messages = 3000
	dir := coldStore(t, messages)
	s := open(t, dir, warmlog.Options{ReadOnly: true, Limits: limits})
	evict(t, dir)
	var b getmessage.Batch
	defer b.Release()
	storetest.LockProgram(t)
	before, largest := majorFaults(t), 0
	for off := int64(0); off < messages-200; off = b.NextOffset {
		d := pull(t, s, &b, off)
		if !d.Cold || !d.SuggestSlave || d.Reason != getmessage.NextOnDisk {
			t.Fatalf("%d: %d records, %+v", off, len(b.Records()), d)
		}
		largest = max(largest, len(b.Records()))
	}
	if largest != wantLargest {
		t.Errorf("the largest batch has %d records, want %d", largest, wantLargest)
	}
	b.Release()
	if n := majorFaults(t) - before; n > 0 {
		t.Errorf("%d page faults waited for the disk", n)
	}
	must(t, s.Close()) // waits for the read-ahead
	if n := residentBytes(t, dir, segments, queueFiles); n > 0 {
		t.Errorf("%d bytes are resident", n)
	}
}

// The kernel is asked once per cold batch, not once per record, even if single pages are resident.
func TestColdBatchesNeedFewQueries(t *testing.T) {
	dir := coldStore(t, 1000)
	s := open(t, dir, warmlog.Options{ReadOnly: true})
	evict(t, dir)
	eachFile(t, dir, func(f *os.File, size int64) {
		must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM)) // no read-ahead
		for at := int64(60 << 10); at < size; at += 64 << 10 {
			_, err := f.ReadAt(make([]byte, 1), at)
			must(t, err)
		}
	}, segments, queueFiles)
	var b getmessage.Batch
	defer b.Release()
	for off := int64(0); off < 900; off = b.NextOffset {
		// Two queries each, for whole regions and for the exact range: of the queue (in two parts at times), and of the
		// next record.
		if d := pull(t, s, &b, off); d.Calls > 6 {
			t.Errorf("%d: %d queries for %d records: %+v", off, d.Calls, len(b.Records()), d)
		}
	}
}

func TestKeepColdLeavesPagesResident(t *testing.T) { storetest.Retry(t, pullWithKeepCold) }

func pullWithKeepCold(t *testing.T) error {
	dir := coldStore(t, 2000)
	s := open(t, dir, warmlog.Options{ReadOnly: true, KeepCold: true})
	evict(t, dir)
	var b getmessage.Batch
	defer b.Release()
	if d := pull(t, s, &b, 0); !d.Cold {
		t.Fatalf("%+v", d)
	}
	for off := b.NextOffset; off < 2000; off = b.NextOffset {
		pull(t, s, &b, off)
	}
	if residentBytes(t, dir, segments) == 0 {
		return errors.New("nothing is resident")
	}
	awaitHot(t, s, &b, 100)
	return nil
}

// awaitHot returns when the store finds resident records: it caches for a while that they were on disk.
func awaitHot(t *testing.T, s *warmlog.Store, b *getmessage.Batch, off int64) {
	t.Helper()
	waitfor.State(t, "resident records are found", func() (getmessage.Decision, bool) {
		d := pull(t, s, b, off)
		return d, !d.Cold
	})
}

// Records that another process made resident are returned as slices of the log. After the first pulls this needs no
// system call.
func TestResidentRecordsNeedNoSystemCalls(t *testing.T) {
	const messages = 3000
	dir := coldStore(t, messages)
	s := open(t, dir, warmlog.Options{ReadOnly: true})
	load(t, dir)
	storetest.LockFiles(t, dir)
	var b getmessage.Batch
	defer b.Release()
	awaitHot(t, s, &b, 0)
	calls := 0
	for off := int64(0); off < messages-64; off = b.NextOffset {
		d := pull(t, s, &b, off)
		if d.Cold || d.SuggestSlave || d.Reason != getmessage.NextInMemory || len(b.Records()) != 32 {
			t.Fatalf("%d: %d records, %+v", off, len(b.Records()), d)
		}
		calls += d.Calls
	}
	if calls == 0 || calls > 3*messages*1200/(64<<10)+10 {
		t.Errorf("%d queries", calls)
	}
	for off := int64(0); off < messages-64; off = b.NextOffset {
		waitfor.State(t, "a cached answer", func() (getmessage.Decision, bool) {
			d := pull(t, s, &b, off)
			return d, d.Calls == 0 && d.Source == getmessage.Remembered && d.Age < time.Second
		})
	}
}

// Records that the store has just written are known to be resident. If they are evicted, the store notices.
func TestEvictedTailIsDetected(t *testing.T) { storetest.Retry(t, evictTail) }

func evictTail(t *testing.T) error {
	dir := t.TempDir()
	s := open(t, dir, warmlog.Options{SegmentSize: 16 << 20, Durability: warmlog.Flushed})
	produce := func(from, n int64) {
		var ms []*message.Message
		for off := range n {
			ms = append(ms, storetest.Message("t", 0, from+off, 1000))
		}
		_, err := s.Put(context.Background(), warmlog.PutOptions{}, ms...)
		must(t, err)
		must(t, s.Dispatch(context.Background()))
	}
	var b getmessage.Batch
	defer b.Release()
	produce(0, 500)
	if d := pull(t, s, &b, 400); d.Cold || d.SuggestSlave || d.Calls != 0 || d.Source != getmessage.Written {
		return fmt.Errorf("%+v", d)
	}
	b.Release()
	must(t, s.Checkpoint(context.Background()))
	waitfor.State(t, "evicted records are found on disk", func() (getmessage.Decision, bool) {
		eachFile(t, dir, func(f *os.File, _ int64) {
			unmap(t, f.Name())
			must(t, pagecache.Evict(f))
		}, segments, queueFiles)
		d := pull(t, s, &b, 0)
		b.Release()
		return d, d.Cold && d.SuggestSlave
	})
	produce(500, 100)
	if d := pull(t, s, &b, 510); d.Cold || d.SuggestSlave {
		return fmt.Errorf("new records: %+v", d)
	}
	return nil
}
