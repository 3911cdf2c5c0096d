package store_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// history is the log of a master with three queues over several segments.
type history struct {
	raw  []byte  // the whole log
	ends []int64 // of each record
	dir  string  // of a store with the whole log
}

func newHistory(t testing.TB, n int64, salt int) *history {
	t.Helper()
	h := &history{dir: t.TempDir()}
	s := storetest.Create(t, h.dir, replicaOptions(warmlog.Written, getmessage.Master))
	defer s.Close()
	for i := range n {
		m := storetest.Message("orders", int32(i%3), i/3, 100+(int(i)*97+salt)%900)
		m.Keys = fmt.Sprintf("k%d", i)
		r, err := s.Append(context.Background(), m)
		must(t, err)
		h.ends = append(h.ends, r.PhysicalOffset+int64(r.Size))
	}
	_, end := s.Bounds()
	h.raw = make([]byte, end)
	for at := 0; at < len(h.raw); {
		n, err := parts.Of(s).ReadRaw(int64(at), h.raw[at:])
		must(t, err)
		at += n
	}
	return h
}

// slave creates a store with the log up to a physical offset.
func (h *history) slave(t testing.TB, dir string, d warmlog.Durability, to int64) *warmlog.Store {
	t.Helper()
	s := storetest.Create(t, dir, replicaOptions(d, getmessage.Slave))
	must(t, parts.Of(s).AppendRaw(context.Background(), 0, h.raw[:to]))
	return s
}

// check checks that a store has the log up to a physical offset, and no more.
func (h *history) check(t testing.TB, s *warmlog.Store, to int64) {
	t.Helper()
	want := h.slave(t, t.TempDir(), warmlog.Written, to)
	defer want.Close()
	sameQueues(t, want, s)
	if min, max := s.Bounds(); min != 0 || max != to {
		t.Errorf("log %d to %d, want to %d", min, max, to)
	}
	for i := range h.ends {
		found, err := s.FindByKey(context.Background(), warmlog.KeyQuery{Topic: "orders", Key: fmt.Sprintf("k%d", i)})
		must(t, err)
		if there := len(found.Offsets) > 0; there != (h.ends[i] <= to) {
			t.Errorf("key of record %d, which ends at %d: found %v; the log ends at %d", i, h.ends[i], there, to)
		}
	}
}

// A log can be truncated wherever a record or blank ends. The result equals a store that never had more.
func TestTruncate(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	h := newHistory(t, 90, 0)
	cuts := []int64{0, replicaSegment, 2 * replicaSegment}
	for i := 0; i < len(h.ends); i += 17 {
		cuts = append(cuts, h.ends[i])
	}
	for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		for i, cut := range cuts {
			t.Run(fmt.Sprintf("durability %d at %d", d, cut), func(t *testing.T) {
				dir := t.TempDir()
				s := h.slave(t, dir, d, int64(len(h.raw)))
				defer func() { must(t, s.Close()) }()
				must(t, s.Dispatch(ctx))
				if i%2 == 0 {
					must(t, s.Checkpoint(ctx))
				}
				var held getmessage.Batch
				defer held.Release()
				must(t, s.Get(ctx, &getmessage.Request{Topic: "orders", QueueID: 1, Offset: 29, MaxMessages: 1}, &held))
				body := bytes.Clone(held.Records()[0].Body())
				must(t, parts.Of(s).Truncate(ctx, cut))
				if !bytes.Equal(body, held.Records()[0].Body()) {
					t.Error("a slice that was held has changed")
				}
				h.check(t, s, cut)
				storetest.Sound(t, s)
				if st := s.Stats(); st.Written != cut || st.OnDisk.Durable != cut || st.Dispatched != cut {
					t.Errorf("%+v", st)
				}
				removed, err := filepath.Glob(filepath.Join(dir, "warmlog", "quarantine", "*"))
				must(t, err)
				var kept int64
				for _, name := range removed {
					st, err := os.Stat(name)
					must(t, err)
					kept += st.Size()
				}
				if kept < int64(len(h.raw))-cut-2*replicaSegment/10 {
					t.Errorf("%d bytes in quarantine, %d truncated", kept, int64(len(h.raw))-cut)
				}
				// It continues with the same records, and then as a master.
				must(t, parts.Of(s).AppendRaw(ctx, cut, h.raw[cut:]))
				h.check(t, s, int64(len(h.raw)))
				must(t, parts.Of(s).Truncate(ctx, cut))
				must(t, s.SetRole(ctx, getmessage.Master))
				low := int64(0)
				for _, end := range h.ends {
					if end <= cut {
						low++
					}
				}
				for id := range int32(3) {
					r, err := s.Append(ctx, storetest.Message("orders", id, (low+2-int64(id))/3, 50))
					must(t, err)
					if want := (low + 2 - int64(id)) / 3; r.QueueOffset != want {
						t.Errorf("queue %d continues with %d, want %d", id, r.QueueOffset, want)
					}
				}
				must(t, s.Close())
				if _, corruption := storetest.Verify(t, dir); len(corruption) > 0 {
					t.Error(corruption)
				}
				s = storetest.Create(t, dir, replicaOptions(d, getmessage.Slave))
				for id := range int32(3) {
					storetest.Whole(t, s, "orders", id, (low+2-int64(id))/3+1)
				}
				storetest.Sound(t, s)
			})
		}
	}
}

func TestTruncateRefuses(t *testing.T) {
	ctx := context.Background()
	h := newHistory(t, 60, 3)
	dir := t.TempDir()
	s := h.slave(t, dir, warmlog.Written, int64(len(h.raw)))
	must(t, s.Dispatch(ctx))
	for off, want := range map[int64]error{
		-1:                       warmlog.ErrGone,
		1:                        segments.ErrNoBoundary,
		h.ends[0] - 1:            segments.ErrNoBoundary,
		h.ends[0] + 1:            segments.ErrNoBoundary,
		replicaSegment - 1:       segments.ErrNoBoundary, // within the blank
		int64(len(h.raw)) - 1:    segments.ErrNoBoundary,
		int64(len(h.raw)) + 1:    warmlog.ErrBeyond,
		int64(len(h.raw)) + 1000: warmlog.ErrBeyond,
		int64(len(h.raw)):        nil,
	} {
		if err := parts.Of(s).Truncate(ctx, off); !errors.Is(err, want) {
			t.Errorf("at %d: %v, want %v", off, err, want)
		}
	}
	must(t, s.SetRole(ctx, getmessage.Master))
	if err := parts.Of(s).Truncate(ctx, h.ends[3]); !errors.Is(err, warmlog.ErrRole) {
		t.Error("a master is truncated:", err)
	}
	must(t, s.SetRole(ctx, getmessage.Slave))
	h.check(t, s, int64(len(h.raw)))
	must(t, s.Close())
	if err := parts.Of(s).Truncate(ctx, h.ends[3]); !errors.Is(err, warmlog.ErrClosed) {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "warmlog", "quarantine")); !os.IsNotExist(err) {
		t.Error("there is a quarantine directory:", err)
	}
}

// The process dies during a truncation. The next Open completes it, whatever was done before.
func TestTruncateContinuesAfterAKill(t *testing.T) {
	h := newHistory(t, 90, 5)
	cut := h.ends[35]
	whole := int64(len(h.raw))
	note := func(t *testing.T, dir string) {
		state, _, err := layout.OpenState(layout.Store(dir).State())
		must(t, err)
		must(t, state.Update(func(s *layout.State) { s.Truncating, s.TruncateTo = true, cut }))
		must(t, state.Close())
	}
	storetest.Each(t, map[string]func(t *testing.T, dir string){
		"nothing done": note,
		"the last segment gone": func(t *testing.T, dir string) {
			note(t, dir)
			must(t, os.Remove(filepath.Join(dir, "commitlog", layout.FileName((whole-1)/replicaSegment*replicaSegment))))
		},
		"all cut but the queues": func(t *testing.T, dir string) {
			note(t, dir)
			for base := (whole - 1) / replicaSegment * replicaSegment; base > cut; base -= replicaSegment {
				must(t, os.Remove(filepath.Join(dir, "commitlog", layout.FileName(base))))
			}
			storetest.WriteAt(t, filepath.Join(dir, "commitlog", layout.FileName(cut-cut%replicaSegment)), cut%replicaSegment, make([]byte, replicaSegment-cut%replicaSegment))
		},
	}, func(t *testing.T, leave func(*testing.T, string)) {
		for _, stopped := range []bool{false, true} {
			for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
				dir := t.TempDir()
				s := h.slave(t, dir, d, whole)
				must(t, s.Dispatch(context.Background()))
				must(t, s.Close())
				if !stopped {
					must(t, layout.CreateAbort(filepath.Join(dir, "abort")))
				}
				leave(t, dir)
				for range 2 { // the second time nothing is left to do
					s = storetest.Create(t, dir, replicaOptions(d, getmessage.Slave))
					h.check(t, s, cut)
					storetest.Sound(t, s)
					must(t, s.Close())
				}
				if state, err := layout.ReadState(layout.Store(dir).State()); err != nil || state.Truncating {
					t.Errorf("the truncation is still noted: %+v, %v", state, err)
				}
				if _, corruption := storetest.Verify(t, dir); len(corruption) > 0 {
					t.Error(corruption)
				}
				s = storetest.Create(t, dir, replicaOptions(d, getmessage.Slave))
				must(t, parts.Of(s).AppendRaw(context.Background(), cut, h.raw[cut:]))
				h.check(t, s, whole)
				must(t, s.Close())
			}
		}
	})
}

// A deletion above the truncated end does not delete later messages.
func TestTruncateBelowADeletion(t *testing.T) {
	ctx := context.Background()
	h := newHistory(t, 60, 7)
	dir := t.TempDir()
	s := h.slave(t, dir, warmlog.Written, h.ends[40])
	must(t, parts.Of(s).ApplyDeletions([]warmlog.Deletion{{Topic: "orders", QueueID: 1, Position: h.ends[40]}}))
	must(t, parts.Of(s).AppendRaw(ctx, h.ends[40], h.raw[h.ends[40]:h.ends[50]]))
	must(t, s.Dispatch(ctx))
	must(t, parts.Of(s).Truncate(ctx, h.ends[20]))
	if list := s.Deletions(); len(list) != 1 || list[0].Position != h.ends[20] {
		t.Errorf("deletions %+v", list)
	}
	must(t, parts.Of(s).AppendRaw(ctx, h.ends[20], h.raw[h.ends[20]:]))
	must(t, s.Dispatch(ctx))
	low, high, err := s.QueueBounds(ctx, "orders", 1)
	must(t, err)
	if low != 7 || high != 20 {
		t.Errorf("queue 1 has %d to %d", low, high)
	}
	storetest.Whole(t, s, "orders", 0, 20)
	must(t, s.Close())
	if _, corruption := storetest.Verify(t, dir); len(corruption) > 0 {
		t.Error(corruption)
	}
}

// A checkpoint writes some entries of a queue, and then finds no disk space. A truncation removes them from
// the file, because a RocketMQ broker would take them for messages.
func TestTruncateAfterAFailedCheckpoint(t *testing.T) {
	synctest.Test(t, truncateAfterAFailedCheckpoint) // no checkpoint in the background
}

func truncateAfterAFailedCheckpoint(t *testing.T) {
	ctx := context.Background()
	h := newHistory(t, 60, 0)
	o := replicaOptions(warmlog.Written, getmessage.Slave)
	o.QueueFileSize = 20 * 10
	dir := t.TempDir()
	s := storetest.Create(t, dir, o)
	must(t, parts.Of(s).AppendRaw(ctx, 0, h.raw))
	must(t, s.Dispatch(ctx))
	queue := filepath.Join(dir, "consumequeue", "orders", "0")
	obstacle := filepath.Join(queue, layout.FileName(20*10))
	must(t, os.MkdirAll(obstacle, 0o755))
	if s.Checkpoint(ctx) == nil {
		t.Fatal("the second file of the queue was written")
	}
	must(t, os.Remove(obstacle))
	must(t, parts.Of(s).Truncate(ctx, h.ends[14])) // five messages of each queue remain
	must(t, s.Checkpoint(ctx))
	if left := storetest.ReadAt(t, filepath.Join(queue, layout.FileName(0)), 5*20, 5*20); len(bytes.Trim(left, "\x00")) > 0 {
		t.Errorf("entries after the end: %x", left)
	}
}

// A log is truncated while consumers read the removed messages. No queue keeps its old end, nothing is
// reported as corrupt, and consumers get the new messages at the same offsets.
func TestTruncateUnderReaders(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	old, next := newHistory(t, 300, 3), newHistory(t, 300, 3) // with the same boundaries
	cut := old.ends[149]
	for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		for _, saved := range []bool{false, true} { // whether the entries are in the queue files
			t.Run(fmt.Sprintf("durability %d, checkpoint %v", d, saved), func(t *testing.T) {
				dir := t.TempDir()
				s := old.slave(t, dir, d, int64(len(old.raw)))
				var done atomic.Bool
				var pulls [3]atomic.Int64
				var readers sync.WaitGroup
				for id := range int32(3) {
					readers.Go(func() {
						var b getmessage.Batch
						defer b.Release()
						for off := int64(50); !done.Load(); pulls[id].Add(1) {
							must(t, s.Get(ctx, &getmessage.Request{Topic: "orders", QueueID: id, Offset: off, MaxMessages: 2}, &b))
							if len(b.Corrupt) > 0 {
								t.Errorf("a pull at %d: corrupt %v", off, b.Corrupt)
								return
							}
							if off = b.NextOffset; len(b.Records()) == 0 {
								off = 40
							}
							runtime.Gosched() // or each system call of other goroutines waits for a time slice
						}
					})
				}
				for round := range 4 {
					if saved {
						must(t, s.Checkpoint(ctx))
					}
					for id := range pulls { // each reads during the truncations
						was := pulls[id].Load()
						waitfor.Spin(t, "20 more pulls", func() (int64, bool) {
							must(t, s.Dispatch(ctx))
							more := int64(pulls[id].Load() - was)
							return more, more >= 20 || t.Failed()
						})
					}
					must(t, parts.Of(s).Truncate(ctx, cut))
					for id := range int32(3) {
						if _, end, err := s.QueueBounds(ctx, "orders", id); err != nil || end != 50 {
							t.Fatalf("round %d: after the truncation queue %d ends at %d, %v", round, id, end, err)
						}
					}
					must(t, parts.Of(s).AppendRaw(ctx, cut, next.raw[cut:]))
				}
				done.Store(true)
				readers.Wait()
				must(t, parts.Of(s).Truncate(ctx, cut))
				s, dir = again(t, s, dir, replicaOptions(d, getmessage.Slave), saved)
				must(t, s.SetRole(ctx, getmessage.Master))
				for id := range int32(3) {
					r, err := s.Append(ctx, storetest.Message("orders", id, 50, 100))
					must(t, err)
					if r.QueueOffset != 50 {
						t.Errorf("the next message of queue %d has offset %d", id, r.QueueOffset)
					}
					storetest.Whole(t, s, "orders", id, 51)
				}
				storetest.Sound(t, s)
				must(t, s.Close())
				if _, corruption := storetest.Verify(t, dir); len(corruption) > 0 {
					t.Error(corruption)
				}
			})
		}
	}
}

// Queues and index are on other disks, behind links. After a kill, Open deletes them there and keeps the links.
func TestStartOverAfterKillKeepsLinkedDirectories(t *testing.T) {
	dir, o := t.TempDir(), replicaOptions(warmlog.Written, getmessage.Slave)
	paths := layout.Store(dir)
	for _, link := range []string{paths.ConsumeQueue(), paths.Index()} {
		must(t, os.Symlink(t.TempDir(), link))
	}
	leader := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	storetest.Append(t, leader, "orders", 0, 0, 100)
	s := storetest.Create(t, dir, o)
	replicate(t, s, leader, leader.Stats().Written)
	must(t, s.Close())
	state, _, err := layout.OpenState(paths.State())
	must(t, err)
	must(t, state.Update(func(st *layout.State) { st.StartingOver = true }))
	must(t, state.Close())
	s = storetest.Create(t, dir, o)
	for _, link := range []string{paths.ConsumeQueue(), paths.Index()} {
		if to, err := os.Readlink(link); err != nil {
			t.Error(err)
		} else if left, err := os.ReadDir(to); err != nil || len(left) > 0 {
			t.Errorf("%s has %v: %v", to, left, err)
		}
	}
	replicate(t, s, leader, leader.Stats().Written)
	storetest.Whole(t, s, "orders", 0, 100)
}
