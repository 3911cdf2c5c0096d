package kv_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
)

// clock is an Options.Clock that a test sets forward.
type clock struct{ ahead atomic.Int64 }

func (c *clock) now() time.Time          { return time.Now().Add(time.Duration(c.ahead.Load())) }
func (c *clock) advance(d time.Duration) { c.ahead.Add(int64(d)) }

func (f *fixture) logMin() int64 {
	low, _ := f.store.Bounds()
	return low
}

// bytesBy returns the bytes of the records from a physical offset on: those of tables and marks, and the others.
func (f *fixture) bytesBy(from int64) (ofTables, others int64) {
	for v, err := range f.store.Records(f.t.Context(), from) {
		must(f.t, err)
		if string(v.Topic()) == "orders" {
			others += int64(v.Size())
		} else {
			ofTables += int64(v.Size())
		}
	}
	return ofTables, others
}

func TestNoLimitDeletesAValue(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]warmlog.Retention{
		"size":        {MaxBytes: 2 * segment},
		"age":         {MaxAge: time.Hour},
		"disk":        {DeleteAbove: 1},
		"keep unread": {MaxBytes: 2 * segment, KeepUnread: true, Readers: storetest.StuckAt("other", 0, nil)},
		"topic":       {TopicMaxAge: map[string]time.Duration{"orders": time.Hour}},
	}, func(t *testing.T, limits warmlog.Retention) {
		var c clock
		f := newFixture(t, warmlog.Options{Retention: limits, Clock: c.now})
		want := f.setMany("k", 30, 100)
		must(t, f.Delete(t.Context(), "k00007"))
		delete(want, "k00007")
		for round := range 4 {
			f.fill(6)
			c.advance(2 * time.Hour)
			f.retain()
			f.retain()
			if n := len(f.store.Segments()); n > 4 {
				t.Fatalf("round %d leaves %d segments: %v", round, n, f.store.Health())
			}
			f.reopen() // the next round runs without a use of the table
		}
		f.has(want)
	})
}

func TestQuietStoreLosesNoValueByAge(t *testing.T) {
	t.Parallel()
	var c clock
	f := newFixture(t, warmlog.Options{Retention: warmlog.Retention{MaxAge: time.Hour}, Clock: c.now})
	want := f.setMany("k", 300, 500) // more than two segments, and nothing else
	for range 3 {
		_, end := f.store.Bounds()
		c.advance(2 * time.Hour)
		f.retain()
		if f.retain(); f.logMin() < end {
			t.Fatalf("the log begins at %d, although all up to %d has expired", f.logMin(), end)
		}
		f.has(want)
	}
}

func TestReplacedValuesFreeTheirSegmentsWithoutALimit(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{})
	want := f.setMany("quiet", 10, 100)
	for range 40 {
		maps.Copy(want, f.setMany("busy", 20, 1000))
	}
	if f.retain(); len(f.store.Segments()) > 4 {
		t.Errorf("the log has %d segments for 25 KB of values", len(f.store.Segments()))
	}
	f.reopen()
	f.has(want)
}

func TestMessagesStayWithoutALimit(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{})
	f.set("ann", "1")
	if f.fill(10); f.retain() > 0 {
		t.Error("a table has made the store delete messages")
	}
}

func TestCopiesAddAtMostAFifth(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]warmlog.Retention{
		"no limit": {}, "ten times the tables": {MaxBytes: 10 * 2 * segment},
	}, func(t *testing.T, limits warmlog.Retention) {
		f := newFixture(t, warmlog.Options{Retention: limits})
		want := f.setMany("k", 2*segment/260, 100)
		var copies, others int64
		for round := range 100 {
			_, from := f.store.Bounds()
			f.fill(1)
			f.retain()
			c, o := f.bytesBy(from)
			if copies, others = copies+c, others+o; round < 9 && copies > 1000 {
				t.Fatalf("%d bytes were copied after only %d of messages", copies, others)
			}
		}
		if copies < others/10 || copies > others/5 {
			t.Errorf("%d bytes of copies for %d of messages", copies, others)
		}
		f.has(want)
	})
}

func TestTablesAboveTheLimitAreNotCopiedForEver(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{})
	want := f.setMany("k", 500, 1000)
	must(t, f.store.SetRetention(warmlog.Retention{MaxBytes: 2 * segment}))
	_, before := f.store.Bounds()
	f.retain()
	kept := storetest.Condition(f.store, warmlog.KeptJournal, layout.Store(f.dir).CommitLog())
	if _, end := f.store.Bounds(); end != before || kept == nil {
		t.Errorf("the log has grown by %d bytes: %v", end-before, f.store.Health())
	}
	f.fill(40)
	if f.retain(); len(f.store.Segments()) > 2*9+2 {
		t.Errorf("the log has %d segments for 9 of values", len(f.store.Segments()))
	}
	f.has(want)
}

// Each writer owns its keys, and knows their state.
func TestCopiesNeverOvertakeChanges(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{
		Retention: warmlog.Retention{DeleteAbove: 1}, Tables: warmlog.TableLimits{MaxBytes: 1 << 30},
	})
	other := open(t, f.store, "dropped")
	var writers sync.WaitGroup
	var left atomic.Int64
	states := make([]state, 4)
	for w := range states {
		states[w] = state{}
		left.Add(1)
		writers.Go(func() {
			defer left.Add(-1)
			chance := rand.New(rand.NewPCG(1, uint64(w)))
			for i := 0; i < 4000 && !t.Failed(); i++ {
				key := fmt.Sprint(w, "/", chance.IntN(200))
				if err := change(f, other, states[w], key, chance.IntN(100)); err != nil {
					t.Errorf("change %d of %s: %v", i, key, err)
				}
			}
		})
	}
	deleted := 0
	for left.Load() > 0 {
		deleted += f.retain()
	}
	waitfor.Return(t, "the writers", writers.Wait)
	if deleted += f.retain(); deleted < 20 {
		t.Errorf("only %d segments were deleted", deleted)
	}
	want := state{}
	for _, s := range states {
		maps.Copy(want, s)
	}
	f.has(want)
	f.reopen()
	f.has(want)
}

// change makes the change of a key that a number below 100 selects.
func change(f *fixture, other *kv.Table, known state, key string, n int) error {
	ctx := f.t.Context()
	switch {
	case n == 0:
		if _, err := other.Set(ctx, key, nil); err != nil {
			return err
		}
		if err := other.Drop(ctx); err != nil {
			return err
		}
		if _, err := other.Get(ctx, key); !errors.Is(err, kv.ErrNotFound) {
			return fmt.Errorf("a dropped key has the result %w", err)
		}
		return nil
	case n < 30:
		defer delete(known, key)
		return f.DeleteIf(ctx, key, known[key].version)
	case n < 60:
		_, err := f.GetIf(ctx, key, known[key].version)
		if errors.Is(err, kv.ErrNotFound) {
			return nil
		}
		return err
	}
	value := strconv.Itoa(n)
	placed, err := f.store.Put(ctx, warmlog.PutOptions{}, f.SetMessage(key, []byte(value), known[key].version),
		&message.Message{Topic: "orders", Body: make([]byte, 500)})
	if err == nil {
		known[key] = held{value, kv.VersionOf(placed[0])}
	}
	return err
}

func TestTablesOutlastTheLossOfDerivedFiles(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]func(p layout.Store) []string{
		"nothing but a kill": func(layout.Store) []string { return nil },
		"all queues":         func(p layout.Store) []string { return []string{p.ConsumeQueue()} },
		"queue of the table": func(p layout.Store) []string {
			return []string{filepath.Join(p.ConsumeQueue(), topic), p.QueueTable(0), p.QueueTable(1)}
		},
		"queue of the marks": func(p layout.Store) []string {
			return []string{filepath.Join(p.ConsumeQueue(), warmlog.JournalTopic), p.QueueTable(0), p.QueueTable(1)}
		},
	}, func(t *testing.T, lost func(layout.Store) []string) {
		o := warmlog.Options{Retention: warmlog.Retention{MaxBytes: 8 * segment}, CheckBytes: 1}
		f := newFixture(t, o)
		want := f.setMany("k", 100, 500)
		f.fill(12)
		f.retain()
		f.fill(2)
		must(t, f.store.Checkpoint(t.Context()))
		dir := storetest.CopyRunning(t, f.dir)
		for _, path := range lost(layout.Store(dir)) {
			must(t, os.RemoveAll(path))
		}
		f = fixtureAt(t, dir, o)
		f.fill(12)
		f.retain()
		f.has(want)
	})
}

func TestBackupHasTheTables(t *testing.T) {
	t.Parallel()
	o := warmlog.Options{Retention: warmlog.Retention{MaxBytes: 2 * segment}}
	f := newFixture(t, o)
	want := f.setMany("k", 50, 100)
	f.fill(6)
	f.retain()
	dir := filepath.Join(t.TempDir(), "backup")
	must(t, f.store.Snapshot(t.Context(), dir))
	f.set("later", "")
	backup := fixtureAt(t, dir, o)
	backup.fill(6)
	backup.retain()
	backup.has(want)
}
