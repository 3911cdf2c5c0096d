package store_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// sees checks that all ways to read return the first n messages of queue 0 and no other.
func sees(t *testing.T, s *warmlog.Store, n int64) {
	t.Helper()
	ctx := context.Background()
	storetest.Whole(t, s, "orders", 0, n)
	records := int64(0)
	for _, err := range s.Records(ctx, 0) {
		must(t, err)
		records++
	}
	_, max, err := s.QueueBounds(ctx, "orders", 0)
	must(t, err)
	if records != n || max != n {
		t.Errorf("%d records, the queue ends at %d; want %d", records, max, n)
	}
	for off, want := range map[int64]int{n - 1: 1, n: 0} {
		found, err := s.FindByKey(ctx, warmlog.KeyQuery{Topic: "orders", Key: fmt.Sprint("key", off)})
		must(t, err)
		if len(found.Offsets) != want {
			t.Errorf("%d messages by the key of message %d, want %d", len(found.Offsets), off, want)
		}
	}
}

// withKeys appends messages with keys to queue 0, and returns the end offsets of their records.
func withKeys(t *testing.T, s *warmlog.Store, from, n int64) (ends []int64) {
	t.Helper()
	for off := from; off < from+n; off++ {
		m := storetest.Message("orders", 0, off, 700)
		m.Keys = fmt.Sprint("key", off)
		r, err := s.Append(context.Background(), m)
		must(t, err)
		if r.QueueOffset != off {
			t.Fatalf("message %d has the offset %d", off, r.QueueOffset)
		}
		ends = append(ends, r.PhysicalOffset+int64(r.Size))
	}
	return ends
}

// again reopens a store: after Close, or from the files of a killed process.
func again(t *testing.T, s *warmlog.Store, dir string, o warmlog.Options, kill bool) (*warmlog.Store, string) {
	t.Helper()
	if kill {
		dir = storetest.CopyRunning(t, dir)
	}
	must(t, s.Close())
	return storetest.Create(t, dir, o), dir
}

// A slave has more than its master has confirmed. After any end and restart it shows the same messages. It
// shows the rest when the watermark rises, or when it becomes the master.
func TestHighWatermarkSurvivesRestart(t *testing.T) {
	const all, shown = 100, 60
	ctx := context.Background()
	master := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	defer func() { must(t, master.Close()) }()
	ends := withKeys(t, master, 0, all+10)
	for _, row := range []struct {
		durability    warmlog.Durability
		kill, promote bool
	}{{warmlog.Written, false, false}, {warmlog.Written, true, true}, {warmlog.Flushed, false, true}, {warmlog.Flushed, true, false}} {
		t.Run(fmt.Sprintf("%+v", row), func(t *testing.T) {
			dir, o := t.TempDir(), replicaOptions(row.durability, getmessage.Slave)
			slave := storetest.Create(t, dir, o)
			must(t, parts.Of(slave).SetVisibleLimit(ends[shown-1]))
			replicate(t, slave, master, ends[all-1])
			must(t, slave.Dispatch(ctx))
			for range 2 {
				slave, dir = again(t, slave, dir, o, row.kill)
				sees(t, slave, shown)
				if _, corruption := storetest.Verify(t, dir); len(corruption) > 0 {
					t.Error(corruption)
				}
				if e := parts.Of(slave).Ends(); e.Visible != ends[shown-1] || e.Written != ends[all-1] {
					t.Errorf("it ends at %d and shows up to %d, want %d and %d", e.Written, e.Visible, ends[all-1], ends[shown-1])
				}
			}
			must(t, parts.Of(slave).SetVisibleLimit(ends[shown+4]))
			sees(t, slave, shown+5)
			replicate(t, slave, master, ends[all+9])
			slave, dir = again(t, slave, dir, o, row.kill)
			sees(t, slave, shown+5)
			next := int64(all + 10)
			if row.promote {
				must(t, slave.SetRole(ctx, getmessage.Master))
				withKeys(t, slave, next, 1)
				next++
			} else {
				must(t, parts.Of(slave).SetVisibleLimit(math.MaxInt64))
			}
			sees(t, slave, next)
			slave, dir = again(t, slave, dir, o, row.kill)
			sees(t, slave, next)
			must(t, slave.Close())
			if _, corruption := storetest.Verify(t, dir); len(corruption) > 0 {
				t.Error(corruption)
			}
		})
	}
}

// A master with unconfirmed messages returns as a slave: they may belong to an abandoned epoch, and stay
// hidden. If it returns as the master, they are visible.
func TestHighWatermarkOfFormerMaster(t *testing.T) {
	for _, kill := range []bool{false, true} {
		dir, o := t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master)
		s := storetest.Create(t, dir, o)
		ends := withKeys(t, s, 0, 30)
		must(t, parts.Of(s).SetVisibleLimit(ends[29]))
		withKeys(t, s, 30, 10)
		s, dir = again(t, s, dir, replicaOptions(warmlog.Written, getmessage.Slave), kill)
		sees(t, s, 30)
		s, dir = again(t, s, dir, o, kill)
		sees(t, s, 40)
		s, _ = again(t, s, dir, replicaOptions(warmlog.Written, getmessage.Slave), kill)
		sees(t, s, 40)
		must(t, s.Close())
	}
}

// The high watermark of a slave is lost, or its log is corrupt above it. It never shows unconfirmed messages,
// and is complete again after its master has sent them.
func TestHighWatermarkAfterCorruption(t *testing.T) {
	ctx := context.Background()
	master := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Written, getmessage.Master))
	t.Cleanup(func() { must(t, master.Close()) })
	ends := withKeys(t, master, 0, 100)
	storetest.Each(t, map[string]struct {
		corruption   func(dir layout.Store)
		shown, there int
	}{
		"none":                 {func(layout.Store) {}, 60, 100},
		"of an older release":  {func(dir layout.Store) { storetest.WriteAt(t, dir.State(), 1024, make([]byte, 24)) }, 100, 100},
		"the limit is corrupt": {func(dir layout.Store) { storetest.WriteAt(t, dir.State(), 1024+8, []byte{1}) }, 40, 100},
		"an older limit":       {func(dir layout.Store) { must(t, showAt(dir, ends[9])) }, 40, 100},
		"a record is corrupt": {func(dir layout.Store) {
			at := ends[79] + 300
			storetest.WriteAt(t, filepath.Join(dir.CommitLog(), layout.FileName(at-at%replicaSegment)), at%replicaSegment, []byte{1, 2, 3})
		}, 60, 80},
	}, func(t *testing.T, row struct {
		corruption   func(dir layout.Store)
		shown, there int
	}) {
		dir, copied, o := t.TempDir(), t.TempDir(), replicaOptions(warmlog.Written, getmessage.Slave)
		synctest.Test(t, func(t *testing.T) { // no checkpoint in the background
			slave := storetest.Create(t, dir, o)
			must(t, parts.Of(slave).SetVisibleLimit(ends[39]))
			replicate(t, slave, master, ends[99])
			must(t, slave.Dispatch(ctx))
			must(t, slave.Checkpoint(ctx))
			must(t, parts.Of(slave).SetVisibleLimit(ends[59]))
			must(t, slave.Dispatch(ctx))
			must(t, os.CopyFS(copied, os.DirFS(dir)))
			must(t, slave.Close())
		})
		row.corruption(layout.Store(copied))
		slave := storetest.Create(t, copied, o)
		sees(t, slave, int64(row.shown))
		if got := parts.Of(slave).Ends().Written; got != ends[row.there-1] {
			t.Errorf("the log ends at %d, want %d", got, ends[row.there-1])
		}
		replicate(t, slave, master, ends[99])
		must(t, parts.Of(slave).SetVisibleLimit(ends[99]))
		sees(t, slave, 100)
		must(t, slave.Close())
		if _, corruption := storetest.Verify(t, copied); len(corruption) > 0 {
			t.Error(corruption)
		}
	})
}

// showAt changes the high watermark in a state file.
func showAt(dir layout.Store, to int64) error {
	f, _, err := layout.OpenState(dir.State())
	if err != nil {
		return err
	}
	return errors.Join(f.SetWatermark(to), f.Close())
}

// Consumers see whole records below the high watermark, and none above it, on a master and on a slave.
func TestConsumersReadUpToHighWatermark(t *testing.T) {
	ctx := context.Background()
	for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		t.Run(fmt.Sprintf("durability %d", d), func(t *testing.T) {
			o := replicaOptions(d, getmessage.Master)
			s := storetest.Create(t, t.TempDir(), o)
			defer s.Close()
			must(t, parts.Of(s).SetVisibleLimit(0))
			var ends []int64
			for off := range int64(40) {
				r, err := s.Append(ctx, storetest.Message("orders", 0, off, 700))
				must(t, err)
				ends = append(ends, r.PhysicalOffset+int64(r.Size))
			}
			last := ends[len(ends)-1]
			for _, limit := range []int64{-5, 0, 1, ends[0] - 1, ends[0], ends[0] + 1, ends[2], ends[1], replicaSegment - 1, replicaSegment, replicaSegment + 1, ends[30] + 9, last - 1, last, math.MaxInt64} {
				must(t, parts.Of(s).SetVisibleLimit(limit))
				must(t, s.Dispatch(ctx))
				whole := int64(0)
				for whole < 40 && ends[whole] <= max(limit, s.Stats().Visible) {
					whole++
				}
				if whole > 0 && ends[whole-1] > limit && limit > ends[2] {
					t.Fatal("the test itself is wrong")
				}
				seen := storetest.Drain(t, s, "orders", 0, 0)
				if int64(len(seen.Offsets)) != whole {
					t.Errorf("limit %d: %d messages, want %d", limit, len(seen.Offsets), whole)
				}
				n := int64(0)
				for v, err := range s.Records(ctx, 0) {
					must(t, err)
					n++
					if end := v.PhysicalOffset() + int64(v.Size()); end > max(limit, ends[2]) {
						t.Errorf("limit %d: a record up to %d", limit, end)
					}
				}
				if n != whole {
					t.Errorf("limit %d: %d records, want %d", limit, n, whole)
				}
				if _, _, err := s.Record(ends[min(whole, 38)], nil); limit < last && !errors.Is(err, warmlog.ErrBeyond) {
					t.Errorf("limit %d: the next record: %v", limit, err)
				}
			}
			if st := s.Stats(); st.Visible != last || st.Written != last {
				t.Errorf("%+v", st)
			}
		})
	}
}

// Await returns after each append, and when the store closes.
func TestAwaitReturnsOnAppend(t *testing.T) {
	ctx := context.Background()
	s := storetest.Create(t, t.TempDir(), replicaOptions(warmlog.Flushed, getmessage.Master))
	ended := make(chan error)
	go func() {
		buf := make([]byte, 4096)
		for off := int64(0); ; {
			end := int64(0)
			err := parts.Of(s).Await(ctx, func() bool { end = parts.Of(s).Ends().Written; return end > off })
			if err != nil {
				ended <- err
				return
			}
			n, err := parts.Of(s).ReadRaw(off, buf)
			if errors.Is(err, warmlog.ErrClosed) { // closed before all was read
				ended <- err
				return
			}
			if n == 0 || err != nil || off+int64(n) > parts.Of(s).Ends().Written {
				t.Errorf("at %d of %d: %d bytes, %v", off, end, n, err)
			}
			off += int64(n)
		}
	}()
	for off := range int64(50) {
		_, err := s.Append(ctx, storetest.Message("orders", 0, off, 700))
		must(t, err)
	}
	_, end := s.Bounds()
	if n, err := parts.Of(s).ReadRaw(end, make([]byte, 10)); n != 0 || err != nil {
		t.Error("at the end:", n, err)
	}
	if _, err := parts.Of(s).ReadRaw(end+1, make([]byte, 10)); !errors.Is(err, warmlog.ErrBeyond) {
		t.Error("after the end:", err)
	}
	if _, err := parts.Of(s).ReadRaw(-1, make([]byte, 10)); !errors.Is(err, warmlog.ErrGone) {
		t.Error("before the beginning:", err)
	}
	gone, cancel := context.WithCancel(ctx)
	cancel()
	if err := parts.Of(s).Await(gone, func() bool { return false }); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	must(t, s.Close())
	if err := waitfor.Receive(t, "the end of the reader", ended); !errors.Is(err, warmlog.ErrClosed) {
		t.Error(err)
	}
}

// A store that becomes the master with hidden records numbers its next messages after them.
func TestMasterContinuesAfterHiddenRecords(t *testing.T) {
	ctx := t.Context()
	master := storetest.Create(t, t.TempDir(), warmlog.Options{})
	storetest.Append(t, master, "orders", 0, 0, 3)
	storetest.Append(t, master, "deleted", 0, 0, 3)
	storetest.Append(t, master, "renewed", 0, 0, 3)
	shown := parts.Of(master).Ends().Written
	storetest.Append(t, master, "orders", 0, 3, 2)
	storetest.Append(t, master, "deleted", 0, 3, 1)
	storetest.Append(t, master, "new", 0, 0, 2)
	must(t, master.DeleteTopic(ctx, "deleted"))
	must(t, master.DeleteTopic(ctx, "renewed"))
	storetest.Append(t, master, "renewed", 0, 0, 1)
	log := make([]byte, parts.Of(master).Ends().Written)
	_, err := parts.Of(master).ReadRaw(0, log)
	must(t, err)

	for _, reopens := range []bool{false, true} {
		dir, o := t.TempDir(), warmlog.Options{Role: getmessage.Slave}
		s := storetest.Create(t, dir, o)
		must(t, parts.Of(s).SetVisibleLimit(shown))
		must(t, parts.Of(s).AppendRaw(ctx, 0, log[:shown]))
		must(t, s.Dispatch(ctx))
		must(t, parts.Of(s).ApplyDeletions(master.Deletions()))
		must(t, parts.Of(s).AppendRaw(ctx, shown, log[shown:]))
		if reopens {
			must(t, s.Close())
			s = storetest.Create(t, dir, o)
		}
		must(t, parts.Of(s).Lead(ctx, shown))
		ends := map[string]int64{"orders": 5, "deleted": 0, "new": 2, "renewed": 1}
		for topic, end := range ends {
			at, err := s.Append(ctx, storetest.Message(topic, 0, end, 100))
			if err != nil || at.QueueOffset != end {
				t.Fatalf("reopened %v: %s continues at %d, want %d: %v", reopens, topic, at.QueueOffset, end, err)
			}
		}
		storetest.Whole(t, s, "orders", 0, 3)
		must(t, parts.Of(s).SetVisibleLimit(math.MaxInt64))
		must(t, s.Dispatch(ctx))
		for topic, end := range ends {
			storetest.Whole(t, s, topic, 0, end+1)
		}
	}
}
