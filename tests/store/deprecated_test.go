//lint:file-ignore SA1019 these tests protect the deprecated names

package store_test

import (
	"context"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// A program copies a log with the methods of Store, as release 0.1 had them.
func TestDeprecatedMethodsCopyALog(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	master := storetest.Create(t, t.TempDir(), warmlog.Options{})
	slave, err := warmlog.Open(t.TempDir(), warmlog.Options{Role: getmessage.Slave, IndexEntries: 200})
	must(t, err)
	defer slave.Close()
	sees := func(when string, want int) {
		t.Helper()
		must(t, slave.Dispatched(ctx))
		if st := slave.Stats(); st.Dispatched != st.Visible {
			t.Errorf("%s: %+v", when, st)
		}
		if got := storetest.Drain(t, slave, "orders", 0, 0).Offsets; len(got) != want {
			t.Errorf("%s: messages %v, want %d", when, got, want)
		}
	}
	storetest.Append(t, master, "orders", 0, 0, 2)
	middle := master.Ends().Written
	storetest.Append(t, master, "orders", 0, 2, 3)
	end := master.Stats().Written

	raw := make([]byte, 1<<16)
	n, err := master.ReadRaw(0, raw)
	must(t, err)
	must(t, slave.SetSegmentSize(master.SegmentSize()))
	must(t, slave.SetVisibleLimit(middle))
	must(t, slave.AppendRaw(ctx, 0, raw[:n]))
	must(t, slave.Flush(ctx, end))
	if e := slave.Ends(); e.Written != end || e.Durable != end || e.Visible != middle || slave.SegmentSize() != 1<<16 {
		t.Errorf("%+v with segments of %d bytes, want %d of %d visible", e, slave.SegmentSize(), middle, end)
	}
	sees("below the limit", 2)

	raised := make(chan error, 1)
	go func() { raised <- slave.SetVisibleLimit(end) }()
	waitfor.Call(t, "the visible end", func(ctx context.Context) error {
		return slave.Await(ctx, func() bool { return slave.Ends().Visible == end })
	})
	sees("without a limit", 5)
	must(t, waitfor.Receive(t, "the new limit", raised))

	must(t, slave.Truncate(ctx, middle))
	sees("truncated", 2)
	must(t, slave.ApplyDeletions([]warmlog.Deletion{{Topic: "orders", Position: middle}}))
	sees("deleted", 0)
	must(t, slave.StartOver(ctx))
	if e := slave.Ends(); e.Written != 0 {
		t.Errorf("after StartOver: %+v", e)
	}
}

func TestDeprecatedMethodsOfAReadOnlyStore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	storetest.Append(t, storetest.Create(t, dir, warmlog.Options{}), "orders", 0, 0, 1)
	s := storetest.Open(t, dir, warmlog.Options{})
	if err := s.Await(t.Context(), func() bool { return true }); !errors.Is(err, warmlog.ErrReadOnly) {
		t.Errorf("Store.Await: %v", err)
	}
	must(t, s.Replica().Await(t.Context(), func() bool { return true }))
	if p := s.Residency(); p == nil || p != s.Prober() {
		t.Errorf("Residency is %v, Prober %v", p, s.Prober())
	}
}

func TestDeprecatedSetReplicasDecidesOnAppends(t *testing.T) {
	t.Parallel()
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	var refusal error
	s.SetReplicas(func() error { return refusal }, func(context.Context, int64) (int, error) { return 3, nil })
	if placed, err := s.Append(t.Context(), storetest.Message("orders", 0, 0, 10)); err != nil || placed.Replicas != 3 {
		t.Errorf("%+v, %v", placed, err)
	}
	refusal = errors.New("too few")
	if _, err := s.Append(t.Context(), storetest.Message("orders", 0, 1, 10)); !errors.Is(err, refusal) {
		t.Errorf("refused append: %v", err)
	}
}

func TestDeprecatedWaitEndsWithMessageContextOrClose(t *testing.T) {
	t.Parallel()
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	storetest.Append(t, s, "orders", 0, 0, 1)
	type result struct {
		woken getmessage.Woken
		err   error
	}
	wait := func(ctx context.Context, offset int64, event func()) result {
		done := make(chan result, 1)
		go func() {
			woken, err := s.Wait(ctx, &getmessage.Request{Topic: "orders", Offset: offset})
			done <- result{woken, err}
		}()
		event()
		return waitfor.Receive(t, "the result of Wait", done)
	}
	r := wait(t.Context(), 1, func() { storetest.Append(t, s, "orders", 0, 1, 1) })
	if r.err != nil || r.woken.Cause != getmessage.Arrived {
		t.Errorf("after an append: %+v", r)
	}
	ctx, cancel := context.WithCancel(t.Context())
	if r := wait(ctx, 2, cancel); !errors.Is(r.err, context.Canceled) {
		t.Errorf("after the end of the context: %+v", r)
	}
	if r := wait(t.Context(), 2, func() { must(t, s.Close()) }); !errors.Is(r.err, warmlog.ErrClosed) {
		t.Errorf("after Close: %+v", r)
	}
}

// eventCounts counts the calls of callbacks by their names.
type eventCounts struct {
	mu    sync.Mutex
	calls map[string]int // guarded by mu
}

func (c *eventCounts) add(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls[name]++
}

func countedEvents() (map[string]int, warmlog.Events) {
	c := &eventCounts{calls: map[string]int{}}
	return c.calls, warmlog.Events{
		Progress: func(warmlog.Progress) { c.add("Progress") },
		Closing:  func(string) { c.add("Closing") },
		Failed:   func(error) { c.add("Failed") },
		Expiring: func(warmlog.Expired) { c.add("Expiring") },
		Expired:  func(warmlog.Expired) { c.add("Expired") },
		Deleted:  func(warmlog.Deletion) { c.add("Deleted") },
	}
}

// causeAllEvents waits for the lock of a store, lets segments expire, deletes a queue, makes the store fail, and closes
// it. Both the log and the store report that failure.
func causeAllEvents(t *testing.T, o warmlog.Options) {
	ctx, dir := t.Context(), t.TempDir()
	first := storetest.Create(t, dir, warmlog.Options{})
	storetest.Append(t, first, "orders", 0, 0, 1000)
	ended, cancel := context.WithCancel(ctx)
	cancel()
	o.LockWait = time.Hour
	if _, err := warmlog.OpenContext(ended, dir, o); !errors.Is(err, warmlog.ErrInUse) {
		t.Fatalf("second writer: %v", err)
	}
	must(t, first.Close())

	o.Retention.MaxBytes = 3 << 16
	s := storetest.Create(t, dir, o)
	_, err := s.Retain(ctx)
	must(t, err)
	must(t, s.DeleteQueue(ctx, "orders", 0))
	must(t, s.SetRole(ctx, getmessage.Slave))
	log := filepath.Join(dir, "commitlog")
	must(t, os.Rename(log, filepath.Join(t.TempDir(), "log"))) // at once: the store may be creating its next segment
	must(t, os.WriteFile(log, nil, 0o644))
	if err := s.Replica().StartOver(ctx); !errors.Is(err, warmlog.ErrFailed) {
		t.Fatalf("StartOver with a file in place of the log: %v", err)
	}
	_ = s.Close() // reports the failure
}

func TestDeprecatedCallbacksAreCalled(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]bool{"alone": false, "beside Events": true}, func(t *testing.T, both bool) {
		old, e := countedEvents()
		o := warmlog.Options{Progress: e.Progress, Closing: e.Closing, Failed: e.Failed, Expiring: e.Expiring,
			Expired: e.Expired, Deleted: e.Deleted}
		current := old
		if both {
			current, o.Events = countedEvents()
		}
		causeAllEvents(t, o)
		for _, name := range []string{"Progress", "Closing", "Failed", "Expiring", "Expired", "Deleted"} {
			if old[name] == 0 || old[name] != current[name] {
				t.Errorf("%s: %d calls, and %d of the one in Events", name, old[name], current[name])
			}
		}
		if old["Failed"] != 1 || old["Deleted"] != 1 {
			t.Errorf("calls: %v", old)
		}
	})
}

// indexOneKey opens a new store, appends a message with the key "k", closes the store, and returns its index file.
func indexOneKey(t *testing.T, dir string, o warmlog.Options) string {
	o.SegmentSize = 1 << 16
	s, err := warmlog.Open(dir, o)
	must(t, err)
	_, err = s.Append(t.Context(), &message.Message{Topic: "orders", Keys: "k", Body: []byte("one")})
	must(t, errors.Join(err, s.Close()))
	files, err := filepath.Glob(filepath.Join(dir, "index", "*"))
	if err != nil || len(files) != 1 {
		t.Fatalf("index files %v: %v", files, err)
	}
	return files[0]
}

func TestDeprecatedIndexSetsTheSizeOfIndexFiles(t *testing.T) {
	t.Parallel()
	type row struct {
		slots, entries     int32
		indexEntries, want int
	}
	storetest.Each(t, map[string]row{
		"four entries for each slot": {slots: 50, entries: 200, want: 200},
		"another ratio":              {slots: 7, entries: 201, want: 204},
		"the smallest":               {slots: 1, entries: 2, want: 4},
		"beside IndexEntries":        {slots: 50, entries: 200, indexEntries: 400, want: 400},
	}, func(t *testing.T, r row) {
		dir, o := t.TempDir(), warmlog.Options{IndexEntries: r.indexEntries}
		o.Index.Slots, o.Index.Entries = r.slots, r.entries
		info, err := os.Stat(indexOneKey(t, dir, o))
		must(t, err)
		if want := keyindex.LayoutOf(r.want).Size(); info.Size() != want {
			t.Errorf("%d bytes, want %d", info.Size(), want)
		}
		if _, corrupt := storetest.Verify(t, dir); len(corrupt) > 0 {
			t.Error(corrupt)
		}
	})
	for _, invalid := range []keyindex.Layout{{Entries: 8}, {Slots: 1, Entries: 1}, {Slots: 1, Entries: 1<<31 - 1}} {
		_, err := warmlog.Open(t.TempDir(), warmlog.Options{Index: invalid})
		if err == nil || !strings.Contains(err.Error(), "Options.Index is") {
			t.Errorf("%+v: %v", invalid, err)
		}
	}
}

func TestDeprecatedKeyResultListsCorruptIndexFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := indexOneKey(t, dir, warmlog.Options{IndexEntries: 200})
	must(t, os.Truncate(file, 1001))
	s := storetest.Open(t, dir, warmlog.Options{})
	found, err := s.FindByKey(t.Context(), warmlog.KeyQuery{Topic: "orders", Key: "k"})
	must(t, err)
	if len(found.Damaged) != 1 || found.Damaged[0].File != file || !slices.Equal(found.Damaged, found.Corrupt) {
		t.Errorf("%+v", found)
	}
}

func TestDeprecatedDamagedListsWhatOpenSkipped(t *testing.T) {
	t.Parallel()
	built := storetest.New(t, t.TempDir(), storetest.Options{})
	built.Add("orders", 0, 100)
	file, at := built.Segment(built.Add("orders", 0, 100).Offset)
	built.Add("orders", 0, 100)
	built.Close()
	storetest.Flip(t, file, at+4, 0) // the magic number
	damaged := storetest.Open(t, built.Dir(), warmlog.Options{}).Damaged()
	if len(damaged) != 1 || damaged[0].Offset != at || !errors.Is(damaged[0], warmlog.ErrDamaged) {
		t.Errorf("%v, want a corruption at byte %d", damaged, at)
	}
}

func TestDeprecatedAppendsKeepTheirDurability(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), storetest.Create(t, t.TempDir(), warmlog.Options{})
	m := &message.Message{Topic: "orders"}
	isDurable := func(at warmlog.Appended) bool { return s.Stats().OnDisk.Durable > at.PhysicalOffset }
	one, err := s.AppendWith(ctx, m, warmlog.Flushed)
	if err != nil || one.Size == 0 || !isDurable(one) {
		t.Errorf("AppendWith: %+v, %v", one, err)
	}
	all, err := s.AppendAll(ctx, []*message.Message{m, m}, warmlog.Flushed)
	if err != nil || len(all) != 2 || all[1].QueueOffset != 2 || !isDurable(all[1]) {
		t.Errorf("AppendAll: %+v, %v", all, err)
	}
}

func TestDeprecatedIteratorsBeginAtTheirOffset(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), storetest.Create(t, t.TempDir(), warmlog.Options{})
	all := storetest.AppendWanted(t, s, "orders", 3, 10)
	for want, items := range []iter.Seq2[warmlog.Item, error]{
		s.Follow(ctx, "orders", 0, -1), s.Follow(ctx, "orders", 0, 1), s.FollowLog(ctx, all[2].Physical),
	} {
		for item, err := range items {
			if must(t, err); item.QueueOffset() != int64(want) {
				t.Errorf("the first offset is %d, want %d", item.QueueOffset(), want)
			}
			break
		}
	}
}

func TestDeprecatedSubmissionsAppendAndDelete(t *testing.T) {
	t.Parallel()
	ctx, r := t.Context(), storetest.Create(t, t.TempDir(), warmlog.Options{}).Replica()
	_, appended, err := r.SubmitAs(ctx, work.Class{}, r.Term(), warmlog.Ordinary, &message.Message{Topic: "orders"})
	must(t, err)
	must(t, appended(ctx, work.Class{}))
	_, deleted, err := r.SubmitDeletion(ctx, work.Deletion{Topic: "orders", Term: r.Term()})
	must(t, err)
	must(t, deleted(ctx))
	if got := r.Deletions(); len(got) != 1 || got[0].Topic != "orders" {
		t.Errorf("the deletions are %+v", got)
	}
}
