package crash_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// onFullDisk is a store with segments of 16 MiB on a disk of 64 MiB, which other files fill up.
type onFullDisk struct {
	t    *testing.T
	disk string // mount point
	dir  string
	o    warmlog.Options
	s    *warmlog.Store
	pos  [2][]int64   // physical offsets of the messages, by queue
	gone atomic.Int32 // segments deleted by retention
}

const fullSegment = 16 << 20

// fullBody is the body of all messages. They differ in their keys.
var fullBody = storetest.Body("orders", 0, 0, 20_000)

// expire makes retention delete every segment but the last.
var expire = warmlog.Retention{MaxBytes: fullSegment / 4, Interval: time.Hour}

func newFullDisk(t *testing.T, d warmlog.Durability) *onFullDisk {
	f := &onFullDisk{t: t, disk: disktest.New(t, 64)}
	f.dir = filepath.Join(f.disk, "store")
	expired := func(warmlog.Expired) { f.gone.Add(1) }
	f.o = warmlog.Options{LockWait: time.Minute, SegmentSize: fullSegment, QueueFileSize: 20 * 300, Durability: d, Events: warmlog.Events{Expired: expired},
		IndexEntries: 1000} // so that new queue and index files are needed often
	f.open()
	return f
}

func (f *onFullDisk) open() {
	f.t.Helper()
	s, err := warmlog.Open(f.dir, f.o)
	must(f.t, err)
	f.s = s
}

// append appends eight messages to a queue.
func (f *onFullDisk) append(id int32) error {
	ms := make([]*message.Message, 8)
	for i := range ms {
		off := int64(len(f.pos[id]) + i)
		ms[i] = &message.Message{Topic: "orders", QueueID: id, Body: fullBody, Keys: fmt.Sprintf("%d/%d", id, off)}
	}
	rs, err := f.s.Put(context.Background(), warmlog.PutOptions{}, ms...)
	for _, r := range rs {
		f.pos[id] = append(f.pos[id], r.PhysicalOffset)
	}
	return err
}

// fillTo appends until the log reaches a physical offset.
func (f *onFullDisk) fillTo(end int64) {
	f.t.Helper()
	for f.s.Stats().Written < end {
		must(f.t, f.append(0))
		must(f.t, f.append(1))
	}
	must(f.t, f.s.Dispatch(context.Background()))
}

// untilFull appends from two goroutines until each was refused three times. Any error but ErrNoSpace fails the
// test.
func (f *onFullDisk) untilFull() {
	var group sync.WaitGroup
	for id := range int32(2) {
		group.Go(func() {
			for refused := 0; refused < 3; {
				err := f.append(id)
				if err == nil {
					continue
				}
				if !errors.Is(err, warmlog.ErrNoSpace) || !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), f.dir) {
					f.t.Errorf("full disk: %v", err)
					return
				}
				refused++
			}
		})
	}
	group.Wait()
	must(f.t, f.s.Dispatch(context.Background()))
}

// checkpoint tolerates ENOSPC only.
func (f *onFullDisk) checkpoint() {
	f.t.Helper()
	if err := f.s.Checkpoint(context.Background()); err != nil && !errors.Is(err, syscall.ENOSPC) {
		f.t.Errorf("checkpoint: %v", err)
	}
}

// retain runs retention and checks that a segment was deleted, now or before.
func (f *onFullDisk) retain() {
	f.t.Helper()
	_, err := f.s.Retain(context.Background())
	if f.gone.Load() == 0 {
		f.t.Fatal("retention deleted no segment on a full disk:", err)
	}
	if awaitSpace(f.t, f.s); errors.Is(err, syscall.ENOSPC) { // the next segment needed a checkpoint
		_, err = f.s.Retain(context.Background())
	}
	must(f.t, err)
}

// awaitSpace waits for the space of a deleted segment. A process that a parallel test starts holds the file until its exec.
func awaitSpace(t *testing.T, s *warmlog.Store) {
	t.Helper()
	waitfor.AtLeast(t, "free space", 512<<10, func() int64 {
		used, all, err := s.Disk()
		must(t, err)
		return all - used
	})
}

// resume appends after space was freed. Delayed writes of queues and index can take that space first; retention
// then frees more.
func (f *onFullDisk) resume() {
	f.t.Helper()
	err := f.append(0)
	for n := 0; errors.Is(err, warmlog.ErrNoSpace) && n < 5; n++ {
		f.checkpoint()
		_, retained := f.s.Retain(context.Background())
		must(f.t, retained)
		err = f.append(0)
	}
	must(f.t, err)
	must(f.t, f.append(1))
}

// check pulls all remaining messages, looks up a sample of keys, and checks that all segments are preallocated.
func (f *onFullDisk) check(s *warmlog.Store) {
	f.t.Helper()
	ctx := context.Background()
	min, _ := s.Bounds()
	for id := range f.pos {
		low := int64(0)
		for low < int64(len(f.pos[id])) && f.pos[id][low] < min {
			low++
		}
		f.pull(s, int32(id), low)
		for off := low; off < int64(len(f.pos[id])); off += 301 {
			found, err := s.FindByKey(ctx, warmlog.KeyQuery{Topic: "orders", Key: fmt.Sprintf("%d/%d", id, off)})
			if err != nil || len(found.Offsets) != 1 || found.Offsets[0] != f.pos[id][off] {
				f.t.Errorf("key %d/%d: %+v, %v, want %d", id, off, found, err, f.pos[id][off])
			}
		}
	}
	f.checkPreallocated()
}

// pull reads a queue from an offset to its end.
func (f *onFullDisk) pull(s *warmlog.Store, id int32, at int64) {
	f.t.Helper()
	var b getmessage.Batch
	defer b.Release()
	for at < int64(len(f.pos[id])) {
		must(f.t, s.Get(context.Background(), &getmessage.Request{Topic: "orders", QueueID: id, Offset: at}, &b))
		if b.Status != getmessage.Found || len(b.Corrupt) > 0 {
			f.t.Fatalf("queue %d at %d: %v, corrupt %v", id, at, b.Status, b.Corrupt)
		}
		for _, v := range b.Records() {
			if err := v.Check(); err != nil || v.QueueOffset() != at || v.PhysicalOffset() != f.pos[id][at] {
				f.t.Fatalf("queue %d at %d: message %d at %d: %v", id, at, v.QueueOffset(), v.PhysicalOffset(), err)
			}
			at++
		}
	}
}

// checkPreallocated checks that each segment has its full size, and disk space for its records.
func (f *onFullDisk) checkPreallocated() {
	f.t.Helper()
	segments, err := filepath.Glob(filepath.Join(f.dir, "commitlog", "*"))
	must(f.t, err)
	for _, path := range segments {
		var st syscall.Stat_t
		must(f.t, syscall.Stat(path, &st))
		base, _ := layout.ParseFileName(filepath.Base(path))
		records := int64(0)
		for _, pos := range slices.Concat(f.pos[0], f.pos[1]) {
			if pos < base+fullSegment {
				records = max(records, pos-base+int64(len(fullBody)))
			}
		}
		if st.Size != fullSegment || st.Blocks*512 < records {
			f.t.Errorf("%s: %d bytes, %d preallocated", path, st.Size, st.Blocks*512)
		}
	}
}

var durabilities = map[string]warmlog.Durability{"written": warmlog.Written, "flushed": warmlog.Flushed}

// The disk fills up during appends. Appends return ErrNoSpace, reads and retention work, and appends resume
// without a restart when space is free.
func TestAppendsResumeAfterFullDisk(t *testing.T) {
	t.Parallel()
	storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		f := newFullDisk(t, d)
		ctx := context.Background()
		must(t, f.s.Close())
		f.o.Retention = expire
		f.open()
		defer func() { _ = f.s.Close() }()
		f.fillTo(fullSegment + fullSegment/2)
		must(t, f.s.Checkpoint(ctx))
		var group sync.WaitGroup
		group.Go(f.untilFull)
		filler := storetest.FillDisk(t, f.s, f.disk)
		group.Wait()
		f.check(f.s)
		f.checkpoint()
		f.retain()
		disktest.Free(t, filler)
		f.resume()
		must(t, f.s.Dispatch(ctx))
		must(t, f.s.Checkpoint(ctx)) // includes the writes that failed before
		must(t, f.s.Health())
		storetest.Sound(t, f.s)
		must(t, f.s.Close())
		f.o.Retention = warmlog.Retention{}
		f.open()
		f.check(f.s)
	})
}

// The disk has too little space for the next segment. Attempts to create it never take that space, not even for a moment:
// retention needs it for a checkpoint.
func TestRefusedSegmentTakesNoSpace(t *testing.T) {
	t.Parallel()
	f := newFullDisk(t, warmlog.Written)
	defer func() { _ = f.s.Close() }()
	f.untilFull()
	var stop atomic.Bool
	var refused atomic.Int32
	var group sync.WaitGroup
	defer group.Wait()
	defer stop.Store(true)
	group.Go(func() {
		for ; !stop.Load(); refused.Add(1) {
			f.untilFull()
		}
	})
	waitfor.Spin(t, "20 refusals", func() (int32, bool) {
		used, all, err := f.s.Disk()
		if must(t, err); all-used < 512<<10 {
			t.Fatalf("%d bytes are free", all-used)
		}
		n := refused.Load()
		return n, n >= 20
	})
	must(t, f.s.Checkpoint(t.Context()))
}

// The disk fills up after the next segment was created and before its first write. The segment has all of its
// space, and no further segment exists.
func TestPreallocatedSegmentSurvivesFullDisk(t *testing.T) {
	t.Parallel()
	storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		f := newFullDisk(t, d)
		defer func() { _ = f.s.Close() }()
		f.fillTo(fullSegment * 3 / 4)
		for made := []string(nil); len(made) == 0; {
			must(t, f.append(0))
			var err error
			made, err = filepath.Glob(filepath.Join(layout.Store(f.dir).CommitLog(), layout.FileName(fullSegment)))
			must(t, err)
			if f.s.Stats().Written > fullSegment {
				made = []string{"in use already"}
			}
		}
		waitfor.AtLeast(t, "the disk space of the second segment", fullSegment, func() int64 { // it follows the name
			info, err := os.Stat(filepath.Join(layout.Store(f.dir).CommitLog(), layout.FileName(fullSegment)))
			must(t, err)
			return fsutil.Allocated(info)
		})
		disktest.Fill(t, f.disk)
		f.untilFull()
		// If a checkpoint comes between, the segment gives space to the reserve, and the log leaves the last MiB of the
		// disk instead of taking it back.
		const spare = 1 << 20
		if st := f.s.Stats(); st.Written < 2*fullSegment-spare-200_000 || st.Written >= 2*fullSegment {
			t.Errorf("the log ends at %d, want a full second segment", st.Written)
		}
		f.check(f.s)
	})
}

// A store is closed or killed while the disk is full. It opens for reading and for writing, retention frees
// space, and appends resume.
func TestOpenOnFullDisk(t *testing.T) {
	t.Parallel()
	storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		for _, orderly := range []bool{true, false} {
			t.Run(fmt.Sprintf("orderly %v", orderly), func(t *testing.T) {
				f := newFullDisk(t, d)
				f.fillTo(fullSegment + fullSegment/2)
				must(t, f.s.Checkpoint(context.Background()))
				storetest.FillDisk(t, f.s, f.disk)
				f.untilFull()
				if err := f.s.Close(); err != nil && !errors.Is(err, syscall.ENOSPC) {
					t.Errorf("close: %v", err)
				}
				if !orderly {
					must(t, layout.CreateAbort(layout.Store(f.dir).Abort()))
				}
				filler := disktest.Fill(t, f.disk) // space that Close has freed
				reader, err := warmlog.Open(f.dir, warmlog.Options{ReadOnly: true})
				must(t, err)
				f.check(reader)
				must(t, reader.Close())
				f.open()
				f.untilFull()
				f.checkPreallocated()
				if err := f.s.Close(); err != nil && !errors.Is(err, syscall.ENOSPC) {
					t.Errorf("close: %v", err)
				}
				f.o.Retention = expire
				f.open()
				defer func() { _ = f.s.Close() }()
				f.retain()
				f.check(f.s)
				disktest.Free(t, filler)
				f.resume()
				must(t, f.s.Dispatch(context.Background()))
				f.check(f.s)
			})
		}
	})
}
