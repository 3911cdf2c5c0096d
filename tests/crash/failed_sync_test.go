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

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// writers is the number of concurrent producers. Each has its own queue.
const writers = 8

// maxAppends limits the messages of a producer if no sync fails.
const maxAppends = 2000

// failedFlush appends from several producers until a sync fails with one of the given causes. It then checks
// that
//
//   - all producers get an error, and all later calls report the same cause,
//   - the durable offset does not move any more,
//   - all acknowledged messages can be read.
//
// begun is called when all producers are at work. In a Written store every second append asks for Flushed.
func failedFlush(t *testing.T, s *warmlog.Store, flushed bool, begun func(acks []acknowledged), causes ...error) (acks []acknowledged) {
	ctx := context.Background()
	var mu sync.Mutex // guards acks and failed
	var group, first sync.WaitGroup
	type failure struct {
		at  warmlog.Appended
		err error
	}
	var failed []failure
	var failing atomic.Bool // begun has returned
	first.Add(writers)
	for id := range int32(writers) {
		next := int64(0)
		if _, end, err := s.QueueBounds(ctx, crashTopic, id); err == nil {
			next = end
		}
		group.Go(func() {
			ready := sync.OnceFunc(first.Done) // after four acknowledged messages
			defer ready()
			for off, left := next, maxAppends; left > 0; off++ {
				if failing.Load() {
					left--
				}
				d := warmlog.Written
				if flushed || off%2 == 1 {
					d = warmlog.Flushed
				}
				r, err := storetest.PutOne(ctx, s, d, crashMessage(id, off))
				mu.Lock()
				if err == nil {
					acks = append(acks, acknowledged{id, r.QueueOffset, r.PhysicalOffset, d == warmlog.Flushed})
				} else {
					failed = append(failed, failure{r, err})
				}
				mu.Unlock()
				if off == next+3 {
					ready()
				}
				if err != nil {
					return
				}
			}
		})
	}
	first.Wait()
	mu.Lock()
	before := slices.Clone(acks)
	mu.Unlock()
	begun(before)
	failing.Store(true)
	group.Wait()
	durable := s.Stats().OnDisk.Durable
	why := s.Health()
	caused := func(err error) bool {
		return slices.ContainsFunc(causes, func(c error) bool { return errors.Is(err, c) })
	}
	if !caused(why) {
		t.Fatalf("health: %v, want one of %v", why, causes)
	}
	refused := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, warmlog.ErrFailed) || !strings.Contains(err.Error(), why.Error()) {
			t.Errorf("%s: %v, want %v", what, err, why)
		}
	}
	if len(failed) != writers {
		t.Errorf("%d of %d writers got an error", len(failed), writers)
	}
	for _, f := range failed {
		if errors.Is(f.err, warmlog.ErrFailed) || !caused(f.err) {
			refused("an append", f.err)
		} // else it failed on its way to the next segment, before the failed sync
		if f.at.Size > 0 && f.at.PhysicalOffset < durable {
			t.Errorf("failed below the durable offset %d: %+v", durable, f.at)
		}
	}
	for _, a := range acks {
		if a.flushed && a.pos >= durable {
			t.Errorf("acknowledged above the durable offset %d: %+v", durable, a)
		}
	}
	// Later calls of every kind fail, too.
	end := s.Stats().Written
	for range 3 {
		_, err := s.Append(ctx, crashMessage(0, 0))
		refused("a later append", err)
		_, err = s.Put(ctx, warmlog.PutOptions{Durability: warmlog.Flushed}, crashMessage(0, 0), crashMessage(1, 0))
		refused("a later batch", err)
		parts.Of(s).AppendAsync(crashMessage(0, 0), false, func(_ parts.Appended, err error) {
			refused("a later asynchronous append", err)
		})
		refused("health", s.Health())
	}
	refused("a deletion", s.DeleteQueue(ctx, crashTopic, 0))
	_ = s.Checkpoint(ctx) // may fail, and must not move the durable offset
	must(t, s.Dispatch(ctx))
	if st := s.Stats(); st.OnDisk.Durable != durable || st.Written != end {
		t.Errorf("durable offset %d, want %d; end %d, want %d", st.OnDisk.Durable, durable, st.Written, end)
	}
	checkStore(t, s, acks)
	return acks
}

// failedFlushJob is the job of the child in TestFailedSyncStopsAppends.
func failedFlushJob(t *testing.T, p *plan, s *warmlog.Store, report func(string, ...any)) {
	for _, a := range failedFlush(t, s, p.Flushed, func([]acknowledged) {}, syscall.EIO) {
		flushed := 0
		if a.flushed {
			flushed = 1
		}
		report("A %d %d %d %d", a.id, a.off, a.pos, flushed)
	}
}

// A sync fails under eight producers. After a restart all acknowledged messages are there.
func TestFailedSyncStopsAppends(t *testing.T) {
	t.Parallel()
	path := strace(t)
	for _, flushed := range []bool{true, false} {
		t.Run(fmt.Sprintf("flushed %v", flushed), func(t *testing.T) {
			p := plan{Dir: t.TempDir(), Flushed: flushed, Job: "failed flush"}
			var j journal
			for range 2 { // the second run starts from a store with a failed sync
				c := j.start(t, p, path, "-f", "--seccomp-bpf", "-o", os.DevNull, "-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO:when=3")
				must(t, j.finish(c))
				if len(j.errors) == 0 {
					t.Error("Close reported no error after a failed sync")
				}
				if _, err := os.Stat(layout.Store(p.Dir).Abort()); err != nil {
					t.Errorf("no abort marker: %v", err)
				}
			}
			reopen(t, p, j.acked(false))
		})
	}
}

// ext4 remounts read-only under eight producers, as after a journal error.
func TestReadOnlyRemountStopsAppends(t *testing.T) {
	t.Parallel()
	for _, flushed := range []bool{true, false} {
		t.Run(fmt.Sprintf("flushed %v", flushed), func(t *testing.T) {
			d := newDisk(t, 96)
			p := plan{Dir: filepath.Join(d.dir, "store"), Flushed: flushed}
			s, err := warmlog.Open(p.Dir, p.options())
			must(t, err)
			// While ext4 aborts its journal, a sync can succeed although the file's metadata is lost (1 in 50 runs,
			// Linux 6). So only earlier acknowledgements count.
			var acks []acknowledged
			failedFlush(t, s, flushed, func(before []acknowledged) {
				acks = before
				disktest.Run(t, "mount", "-o", "remount,abort", d.dir)
			}, syscall.EROFS, syscall.EIO)
			if err := s.Close(); !errors.Is(err, warmlog.ErrFailed) && !errors.Is(err, syscall.EROFS) {
				t.Errorf("close: %v", err)
			}
			if s, err := warmlog.Open(p.Dir, p.options()); !errors.Is(err, syscall.EROFS) {
				t.Errorf("open on a read-only file system: %v", err)
				_ = s.Close()
			}
			reader, err := openCrashed(p)
			must(t, err)
			must(t, reader.Close())
			disktest.Unmount(t, d.dir)
			disktest.Run(t, "mount", "-o", "loop", d.image, d.dir)
			var flushedAcks []acknowledged
			for _, a := range acks {
				if a.flushed {
					flushedAcks = append(flushedAcks, a)
				}
			}
			reopen(t, p, flushedAcks)
		})
	}
}

// After a failed sync of a Written store the kernel treats pages as clean that are not on disk. The store is
// opened again without a new mount. All messages that were acknowledged before, or are acknowledged as Flushed
// now, survive a power cut.
func TestFlushedMessagesSurviveReopenAfterFailedSync(t *testing.T) {
	t.Parallel()
	path := strace(t)
	d := newDisk(t, 96)
	p := plan{Dir: filepath.Join(d.dir, "store"), Job: "failed flush"}
	for range 2 {
		var j journal
		c := j.start(t, p, path, "-f", "--seccomp-bpf", "-o", os.DevNull, "-e", "trace=fdatasync", "-e", "inject=fdatasync:error=EIO:when=3")
		must(t, j.finish(c))
		acks := j.acked(false)
		disktest.Run(t, "sync", "-f", d.dir) // marks all pages clean
		segments, err := filepath.Glob(filepath.Join(layout.Store(p.Dir).CommitLog(), "*"))
		must(t, err)
		d.zeroBlocks(t, segments[len(segments)-1])
		s, err := warmlog.Open(p.Dir, p.options())
		must(t, err)
		_, next, err := s.QueueBounds(context.Background(), crashTopic, 0)
		if !errors.Is(err, warmlog.ErrUnknownQueue) { // the sync can fail before the first append to this queue
			must(t, err)
		}
		for off := next; off < next+20; off++ {
			r, err := storetest.PutOne(context.Background(), s, warmlog.Flushed, crashMessage(0, off))
			must(t, err)
			acks = append(acks, acknowledged{0, r.QueueOffset, r.PhysicalOffset, true})
		}
		image := d.cut(t)
		must(t, s.Close())
		reopen(t, plan{Dir: filepath.Join(disktest.Mount(t, image), "store")}, acks)
	}
}
