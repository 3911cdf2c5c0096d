package crash_test

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// Disk usage follows content. A queue with one message takes a few blocks, although queue files have RocketMQ's
// size. WARMLOG_SCALE=1 tests 40,000 queues.
func TestDiskUsageFollowsContent(t *testing.T) {
	t.Parallel()
	topics, ctx, dir := 500, context.Background(), t.TempDir()
	if os.Getenv("WARMLOG_SCALE") != "" {
		topics = 10_000
	}
	s, err := warmlog.Open(dir, warmlog.Options{})
	must(t, err)
	for n := range topics {
		for id := range int32(4) {
			_, err := s.Append(ctx, storetest.Message(fmt.Sprint("topic", n), id, 0, 50))
			must(t, err)
		}
	}
	must(t, s.Checkpoint(ctx))
	written := s.Stats().Written
	must(t, s.Close())
	queues := int64(4 * topics)
	used := blocks(t, layout.Store(dir).ConsumeQueue())
	// One block for the file, one for its directory, and a quarter for the topic's directory.
	if most := queues*(4096+4096+1024) + 1<<20; used > most {
		t.Errorf("%d queues with a message each take %d bytes on disk, more than %d", queues, used, most)
	}
	t.Logf("%d queues: %d bytes each", queues, used/queues)
	// The log takes its content.
	if used, most := blocks(t, layout.Store(dir).CommitLog()), written+1<<20; used > most {
		t.Errorf("a log of %d bytes takes %d on disk", written, used)
	}
}

// A store with one message takes at most 1 MiB, open and closed.
func TestSmallStoreIsSmall(t *testing.T) {
	t.Parallel()
	for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		dir := t.TempDir()
		s, err := warmlog.Open(dir, warmlog.Options{Durability: d})
		must(t, err)
		began := time.Now()
		_, err = s.Append(t.Context(), &message.Message{Topic: "orders", Keys: "key", Body: make([]byte, 1000)})
		must(t, err)
		took := time.Since(began)
		must(t, s.Dispatch(t.Context()))
		must(t, s.Checkpoint(t.Context()))
		time.Sleep(200 * time.Millisecond) // preallocation runs in the background
		open := blocks(t, dir)
		must(t, s.Close())
		t.Logf("durability %d: %d bytes open, %d closed; the append took %v", d, open, blocks(t, dir), took)
		if max(open, blocks(t, dir)) > 1<<20 {
			t.Error("more than 1 MiB")
		}
	}
}

// blocks returns the disk usage of a directory tree in bytes.
func blocks(t *testing.T, dir string) (n int64) {
	t.Helper()
	must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		st, err := e.Info()
		if err == nil {
			n += st.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return err
	}))
	return n
}

// Appends to a segment continue while preallocation takes more than a second.
func TestAppendsDoNotWaitForPreallocation(t *testing.T) {
	t.Parallel()
	path := strace(t)
	// Preallocation grows with the log. Each step begins while half of the space is left.
	p := plan{Dir: t.TempDir(), SegmentSize: 256 << 20, Queues: 1, Body: 4 << 10, Messages: 160, Pause: 12_000}
	log := filepath.Join(t.TempDir(), "strace")
	var j journal
	// The child's reports are writes, so that the strace log orders them and the allocations.
	c := j.start(t, p, path, "-f", "--seccomp-bpf", "-ttt", "-o", log, "-e", "trace=fallocate,write", "-e", "inject=fallocate:delay_enter=1500000")
	must(t, j.finish(c))
	b, err := os.ReadFile(log)
	must(t, err)
	acks := duringAllocations(string(b))
	t.Logf("acknowledged during each allocation but the first: %d; %d in all", acks, len(j.acked(false)))
	if len(acks) == 0 {
		t.Fatal("nothing was allocated after the first append")
	}
	acks = acks[:max(1, len(acks)-1)] // the last call is that of Close
	// At the start of an allocation there is space for 30 more messages. A slow sync can take as long as one allocation.
	if slices.Sort(acks); acks[min(1, len(acks)-1)] < 2 {
		t.Errorf("only %d messages were acknowledged during the allocations", acks)
	}
}

// duringAllocations returns the number of acknowledgements during each delayed fallocate in an strace log. It
// omits the first one, which an append needs.
func duringAllocations(log string) (all []int) {
	pending := map[string]*int{}
	for line := range strings.Lines(log) {
		f := strings.Fields(line)
		if len(f) < 3 {
			continue
		}
		pid, call := f[0], strings.Join(f[2:], " ")
		switch {
		case strings.HasPrefix(call, "fallocate(") && strings.Contains(call, "unfinished"):
			pending[pid] = new(int)
		case strings.HasPrefix(call, "fallocate("):
			all = append(all, 0) // no other call in between
		case strings.HasPrefix(call, "<... fallocate resumed>"):
			all = append(all, *pending[pid])
			delete(pending, pid)
		case strings.Contains(call, `"A `):
			for _, acks := range pending {
				*acks++
			}
		}
	}
	if len(all) > 0 {
		all = all[1:]
	}
	return all
}

// An idle store changes no file, and readers do not see preallocated space.
func TestIdleStoreWritesNothing(t *testing.T) {
	t.Parallel()
	ctx, dir := context.Background(), t.TempDir()
	storetest.Each(t, map[string]warmlog.Durability{"written": warmlog.Written, "flushed": warmlog.Flushed}, func(t *testing.T, d warmlog.Durability) {
		dir := filepath.Join(dir, t.Name())
		s := storetest.Create(t, dir, warmlog.Options{Durability: d, SegmentSize: 4 << 20})
		next := storetest.Append(t, s, "orders", 0, 0, 2000)
		must(t, s.Checkpoint(ctx))
		_, end := s.Bounds()
		// Background work (sync, preallocation, zero-filling) ends without a notification. The store is idle when no
		// file changes for three sync intervals.
		still, before := picture(t, dir), ""
		for range 40 {
			time.Sleep(1500 * time.Millisecond)
			if before, still = still, picture(t, dir); before == still {
				break
			}
		}
		if before != still {
			t.Errorf("files change after a minute without appends:\n%s\nbefore:\n%s", still, before)
		}
		if _, now := s.Bounds(); now != end {
			t.Errorf("the log's end moved from %d to %d", end, now)
		}
		// All bytes after the end are zero.
		seg := filepath.Join(layout.Store(dir).CommitLog(), layout.FileName(0))
		b, err := os.ReadFile(seg)
		must(t, err)
		if n := len(strings.TrimRight(string(b), "\x00")); int64(n) > end {
			t.Errorf("%d bytes are written, the log ends at %d", n, end)
		}
		reader, err := warmlog.Open(dir, warmlog.Options{ReadOnly: true})
		must(t, err)
		if _, got := reader.Bounds(); got != end || len(reader.Corruptions()) > 0 {
			t.Errorf("a reader sees the end at %d, want %d; %v", got, end, reader.Corruptions())
		}
		must(t, reader.Close())
		storetest.Append(t, s, "orders", 0, next, 10)
		must(t, s.Close())
	})
}

// picture lists all files of a store with size, times and blocks.
func picture(t *testing.T, dir string) string {
	t.Helper()
	var b strings.Builder
	must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		st, err := e.Info()
		if err == nil {
			sys := st.Sys().(*syscall.Stat_t)
			fmt.Fprintln(&b, path, st.Size(), st.ModTime().UnixNano(), sys.Ctim.Nano(), sys.Blocks)
		}
		return err
	}))
	return b.String()
}
