package kv_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

func TestVersionsDecideAboutChanges(t *testing.T) {
	t.Parallel()
	f, ctx := newFixture(t, warmlog.Options{}), t.Context()
	f.fails("ann", kv.ErrNotFound)
	_, err := f.SetIf(ctx, "ann", nil, 7)
	conflicts(t, err, "ann", 7, kv.Absent)
	first, err := f.SetIf(ctx, "ann", []byte("one"), kv.Absent)
	must(t, err)
	_, err = f.SetIf(ctx, "ann", nil, kv.Absent)
	conflicts(t, err, "ann", kv.Absent, first)
	second, err := f.SetIf(ctx, "ann", nil, first)
	must(t, err)
	f.has(state{"ann": {"", second}})

	_, err = f.GetIf(ctx, "ann", first)
	conflicts(t, err, "ann", first, second)
	_, err = f.GetIf(ctx, "ann", second)
	must(t, err)
	conflicts(t, f.DeleteIf(ctx, "ann", first), "ann", first, second)
	must(t, f.DeleteIf(ctx, "ann", second))
	must(t, f.Delete(ctx, "ann"))
	_, err = f.GetIf(ctx, "ann", second)
	conflicts(t, err, "ann", second, kv.Absent)
	f.reopen()
	f.has(state{})
}

func TestBatchStoresAllOrNothing(t *testing.T) {
	t.Parallel()
	f, ctx := newFixture(t, warmlog.Options{}), t.Context()
	other := open(t, f.store, "other")
	ann, bob := f.set("ann", "1"), f.set("bob", "1")
	batch := func(expected kv.Version) []*message.Message {
		return []*message.Message{
			{Topic: "orders"}, other.SetMessage("new", nil, kv.Absent), f.SetMessage("ann", []byte("2"), ann),
			f.DeleteMessage("bob", expected),
		}
	}
	_, end := f.store.Bounds()
	_, err := f.store.Put(ctx, warmlog.PutOptions{}, batch(ann)...)
	conflicts(t, err, "bob", ann, bob)
	if _, now := f.store.Bounds(); now != end {
		t.Errorf("a refused batch has written %d bytes", now-end)
	}
	placed := f.put(batch(bob)...)
	f.has(state{"ann": {"2", kv.VersionOf(placed[2])}})
	all, err := kv.Tables(ctx, f.store)
	want := []kv.Info{
		{Name: "other", Keys: 1, Bytes: int64(placed[1].Size)}, {Name: name, Keys: 1, Bytes: int64(placed[2].Size)},
	}
	if !slices.Equal(all, want) {
		t.Errorf("the tables are %v, want %v: %v", all, want, err)
	}
}

func TestRepeatedBatchSucceedsWithItsFirstVersion(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{Deduplication: warmlog.Deduplication{Window: time.Hour, MaxBytes: 1 << 20}})
	put := func(key string) ([]warmlog.Appended, error) {
		return f.store.Put(t.Context(), warmlog.PutOptions{UniqueKey: key},
			&message.Message{Topic: "orders"}, f.SetMessage("ann", []byte("1"), kv.Absent))
	}
	first, err := put("call")
	must(t, err)
	later := f.set("ann", "2")
	again, err := put("call")
	if err != nil || !again[1].Duplicate || kv.VersionOf(again[1]) != kv.VersionOf(first[1]) {
		t.Fatalf("the repetition has the places %+v, want those of %+v: %v", again, first, err)
	}
	_, err = put("another")
	conflicts(t, err, "ann", kv.Absent, later)
	f.has(state{"ann": {"2", later}})
	must(t, f.Delete(t.Context(), "ann"))
	if placed, err := put("another"); err != nil || placed[0].Duplicate {
		t.Errorf("a refused batch has taken its key: %+v, %v", placed, err)
	}
}

// In a Flushed store, no reader sees a change of PutAsync before its sync.
func TestVersionsOfUnconfirmedChangesCount(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{Durability: warmlog.Flushed})
	const pairs = 5000 // more than a writer leaves pending
	results := make(chan error, 2*pairs)
	for i := range 2 * pairs {
		done := func(_ []warmlog.Appended, err error) { results <- err }
		m := f.SetMessage(strconv.Itoa(i/2), nil, kv.Absent)
		if accepted := f.store.PutAsync(t.Context(), warmlog.PutOptions{}, done, m); accepted != (i%2 == 0) {
			t.Fatalf("call %d was accepted: %v", i, accepted)
		}
	}
	for range pairs {
		must(t, waitfor.Receive(t, "the first set", results))
		is(t, waitfor.Receive(t, "the second set", results), warmlog.ErrConflict)
	}
}

func TestConcurrentIncrementsLoseNothing(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{Durability: warmlog.Flushed})
	const callers, each = 64, 5
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for done := 0; done < each; {
				e, _ := f.Get(t.Context(), "counter")
				n, _ := strconv.Atoi(string(e.Value))
				switch _, err := f.SetIf(t.Context(), "counter", []byte(strconv.Itoa(n+1)), e.Version); {
				case err == nil:
					done++
				case !errors.Is(err, warmlog.ErrConflict):
					t.Error(err)
					return
				}
			}
		})
	}
	waitfor.Return(t, "the callers", all.Wait)
	if e, err := f.Get(t.Context(), "counter"); string(e.Value) != strconv.Itoa(callers*each) {
		t.Errorf("the counter is %q, want %d: %v", e.Value, callers*each, err)
	}
}

func TestListHasPagesInOrder(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{})
	want := []string{"a/", "a/\x00", "a/ b", "a/1", "a/10", "a/2", "a/ä", "a/\xff"}
	for _, key := range slices.Concat([]string{"a", "a0", "b/1", "a/gone"}, want[4:], want[:4]) {
		f.set(key, key)
	}
	must(t, f.Delete(t.Context(), "a/gone"))
	var got []string
	for o, pages := (kv.ListOptions{Prefix: "a/", Limit: 3}), 0; pages < 3; pages++ {
		for e, err := range f.List(t.Context(), o) {
			must(t, err)
			got, o.After = append(got, string(e.Value)), e.Key
		}
		if len(got) != min(3*(pages+1), len(want)) {
			t.Fatalf("%d pages have %q", pages+1, got)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the pages have %q, want %q", got, want)
	}
}

func TestListShowsOneMoment(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{})
	want, got := f.setMany("k", 500, 10), state{}
	for e, err := range f.List(t.Context(), kv.ListOptions{}) {
		must(t, err)
		got[e.Key] = held{string(e.Value), e.Version}
		f.set(fmt.Sprintf("k%05d", len(got)), "later")
		f.fails("absent", kv.ErrNotFound) // applies the change
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("the list has %d keys, or later values", len(got))
	}
}

func TestDroppedTableBeginsAnew(t *testing.T) {
	t.Parallel()
	f, ctx := newFixture(t, warmlog.Options{}), t.Context()
	must(t, f.Drop(ctx))
	old := f.set("ann", "1")
	f.set("bob", "1")
	must(t, f.Drop(ctx))
	if all, err := kv.Tables(ctx, f.store); len(all) > 0 || err != nil {
		t.Errorf("the tables are %v: %v", all, err)
	}
	now, err := f.SetIf(ctx, "ann", []byte("2"), kv.Absent)
	must(t, err)
	conflicts(t, f.DeleteIf(ctx, "ann", old), "ann", old, now)
	f.has(state{"ann": {"2", now}})
	f.reopen()
	f.has(state{"ann": {"2", now}})
}

func TestOnlyChangesReachATable(t *testing.T) {
	t.Parallel()
	f, ctx := newFixture(t, warmlog.Options{}), t.Context()
	want := f.setMany("k", 3, 10)
	changed := func(change func(*message.Message)) *message.Message {
		m := f.SetMessage("k00000", nil, kv.Any)
		change(m)
		return m
	}
	for what, m := range map[string]*message.Message{
		"ordinary":      {Topic: topic, Body: []byte("an ordinary message")},
		"other queue":   changed(func(m *message.Message) { m.QueueID = 1 }),
		"prepared":      changed(func(m *message.Message) { m.SysFlag = message.SysFlagPrepared }),
		"other tag":     changed(func(m *message.Message) { m.Tags = "mine" }),
		"copy":          changed(func(m *message.Message) { m.Body[0] = 3 }),
		"empty key":     f.SetMessage("", nil, kv.Any),
		"long key":      f.DeleteMessage(strings.Repeat("k", 1<<16+1), kv.Any),
		"large value":   f.SetMessage("k", make([]byte, segment-500), kv.Any),
		"wrong version": f.SetMessage("k", nil, -2),
	} {
		if _, err := f.store.Append(ctx, m); !errors.Is(err, warmlog.ErrInvalid) {
			t.Errorf("%s: %v", what, err)
		}
	}
	is(t, f.store.Trim(ctx, topic, 0, 2), warmlog.ErrInvalid)
	if f.store.SetRetention(warmlog.Retention{TopicMaxAge: map[string]time.Duration{topic: time.Second}}) == nil {
		t.Error("the table has got an age")
	}
	scheduler, err := schedule.Open(f.store, schedule.Options{})
	must(t, err)
	_, err = scheduler.At(ctx, f.DeleteMessage("k00000", kv.Any), time.Now().Add(time.Hour))
	is(t, err, warmlog.ErrInvalid)
	must(t, scheduler.Close())
	f.has(want)
	for _, bad := range []string{"", "a/b", "\xff", strings.Repeat("n", 245)} {
		_, err := kv.Open(f.store, bad)
		is(t, err, warmlog.ErrInvalid)
	}
}

func TestLimitsRefuseOnlyGrowth(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]warmlog.Options{
		"keys":              {Tables: warmlog.TableLimits{MaxKeys: 50}},
		"bytes":             {Tables: warmlog.TableLimits{MaxBytes: 50 * 1165}},
		"half of retention": {Retention: warmlog.Retention{MaxBytes: 2 * 50 * 1165}},
	}, func(t *testing.T, o warmlog.Options) {
		f, ctx, value := newFixture(t, o), t.Context(), make([]byte, 1000)
		f.setMany("k", 50, len(value))
		for range 2 {
			_, err := open(t, f.store, "other").Set(ctx, "k00050", value)
			is(t, err, kv.ErrFull)
			f.set("k00000", string(value))
			f.reopen()
		}
		must(t, f.Delete(ctx, "k00000"))
		f.set("k00050", string(value))
		must(t, f.Drop(ctx))
		f.setMany("n", 50, len(value))
	})
}

func TestLongKeysCountSeveralTimes(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{Tables: warmlog.TableLimits{MaxKeys: 41}})
	f.set(strings.Repeat("k", kv.MaxKey), "")
	_, err := f.Set(t.Context(), "k", nil)
	is(t, err, kv.ErrFull)
}

func TestOnlyATableRaisesTheFormat(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{})
	slots := func() int {
		text, err := os.ReadFile(layout.Store(f.dir).State())
		must(t, err)
		return strings.Count(string(text), "warmlog4")
	}
	f.fill(1)
	f.fails("ann", kv.ErrNotFound)
	_, err := f.Set(t.Context(), "", nil)
	is(t, err, warmlog.ErrInvalid)
	if f.reopen(); slots() != 0 {
		t.Error("a store without a table has format 4")
	}
	if f.set("ann", "1"); slots() != 2 {
		t.Errorf("%d slots have format 4", slots())
	}
	f.close()
	must(t, os.Remove(layout.Store(f.dir).State()))
	if f.open(); slots() != 2 {
		t.Errorf("%d slots of a new state file have format 4", slots())
	}
}

func TestReadOnlyStoreFollowsItsWriter(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 2 * segment}})
	reader := &fixture{t: t, Table: open(t, storetest.Open(t, f.dir, warmlog.Options{}), name)}
	want := f.setMany("k", 20, 100)
	reader.has(want)
	f.fill(8)
	f.retain()
	want["k00000"] = held{"later", f.set("k00000", "later")}
	reader.has(want)
	_, err := reader.Set(t.Context(), "k", nil)
	is(t, err, warmlog.ErrReadOnly)
}
