package kv_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/kv"
)

// watcher is a watch that runs only while the test asks for its next event.
type watcher struct {
	t    *testing.T
	next func() (kv.Event, error, bool)
}

func (f *fixture) watch(ctx context.Context, prefix string, after kv.Version) watcher {
	ctx, cancel := context.WithTimeout(ctx, waitfor.Limit)
	next, stop := iter.Pull2(f.Watch(ctx, prefix, after))
	f.t.Cleanup(func() { stop(); cancel() })
	return watcher{f.t, next}
}

func (w watcher) gets(kind kv.EventKind, key, value string) kv.Version {
	w.t.Helper()
	e, err, _ := w.next()
	if err != nil || e.Kind != kind || e.Key != key || string(e.Value) != value {
		w.t.Fatalf("the event is %+v, want kind %d with %q=%q: %v", e, kind, key, value, err)
	}
	return e.Version
}

func (w watcher) ends(want error) {
	w.t.Helper()
	_, err, _ := w.next()
	is(w.t, err, want)
	if e, err, ok := w.next(); ok {
		w.t.Fatalf("the watch goes on with %+v: %v", e, err)
	}
}

func TestWatchHasTheStateAndThenEachChange(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{})
	f.set("a/2", "replaced")
	f.set("a/gone", "")
	first, second := f.set("a/2", "first"), f.set("a/1", "second")
	f.set("b", "other prefix")
	must(t, f.Delete(t.Context(), "a/gone"))
	w := f.watch(t.Context(), "a/", kv.PresentState)
	if version := w.gets(kv.KeySet, "a/2", "first"); version != first {
		t.Errorf("the version is %d, want %d", version, first)
	}
	f.set("a/1", "third") // during the state
	w.gets(kv.KeySet, "a/1", "second")
	w.gets(kv.KeySet, "a/1", "third")
	caughtUp := w.gets(kv.CaughtUp, "", "")
	f.set("b", "")
	must(t, f.Delete(t.Context(), "a/2"))
	w.gets(kv.KeyDeleted, "a/2", "")

	w = f.watch(t.Context(), "a/", second)
	w.gets(kv.KeyDeleted, "a/gone", "")
	w.gets(kv.KeySet, "a/1", "third")
	f.watch(t.Context(), "a/", caughtUp).gets(kv.KeyDeleted, "a/2", "")
}

func TestWatchWaitsForTheFirstChange(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]bool{"writer": false, "read-only": true}, func(t *testing.T, isReadOnly bool) {
		f := newFixture(t, warmlog.Options{})
		watched := f
		if isReadOnly {
			watched = &fixture{t: t, Table: open(t, storetest.Open(t, f.dir, warmlog.Options{}), name)}
		}
		w := watched.watch(t.Context(), "", kv.PresentState)
		w.gets(kv.CaughtUp, "", "")
		const changes = 200
		done := make(chan error, 1)
		go func() {
			var err error
			for i := 0; i < changes && err == nil; i++ {
				_, err = f.Set(t.Context(), "k", fmt.Append(nil, i))
			}
			done <- err
		}()
		for i := range changes {
			w.gets(kv.KeySet, "k", fmt.Sprint(i))
		}
		must(t, waitfor.Receive(t, "the writer", done))
	})
}

func TestCopiesAreNoEvents(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 2 * segment}})
	version := f.set("ann", "1")
	w := f.watch(t.Context(), "", kv.PresentState)
	w.gets(kv.KeySet, "ann", "1")
	w.gets(kv.CaughtUp, "", "")
	f.pass()
	f.set("bob", "1")
	w.gets(kv.KeySet, "bob", "1")
	if got := f.watch(t.Context(), "", kv.PresentState).gets(kv.KeySet, "ann", "1"); got != version {
		t.Errorf("the copy has version %d, want %d", got, version)
	}
}

func TestWatchOfTheStateFindsValuesThatHaveMoved(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 2 * segment}})
	for _, key := range []string{"ann", "bob", "cy"} {
		f.set(key, "1")
	}
	w := f.watch(t.Context(), "", kv.PresentState)
	w.gets(kv.KeySet, "ann", "1")
	f.pass()
	f.set("bob", "2")
	w.gets(kv.KeySet, "cy", "1")
	w.gets(kv.KeySet, "bob", "2")
	w.gets(kv.CaughtUp, "", "")
}

func TestWatchEndsInsteadOfLeavingAGap(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]func(*fixture){
		"retention": func(f *fixture) {
			f.set("missed", "")
			f.pass()
		},
		"drop": func(f *fixture) { must(f.t, f.Drop(f.t.Context())) },
		"drop and new keys": func(f *fixture) {
			must(f.t, f.Drop(f.t.Context()))
			f.setMany("k", 5, 1)
		},
	}, func(t *testing.T, overtake func(*fixture)) {
		f := newFixture(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 2 * segment}})
		version := f.set("ann", "1")
		w := f.watch(t.Context(), "", version)
		w.gets(kv.CaughtUp, "", "")
		overtake(f)
		w.ends(kv.ErrTooOld)
		f.watch(t.Context(), "", version).ends(kv.ErrTooOld)
	})
}

func TestWatchOfAnEmptyTableSkipsNoDroppedValue(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{})
	for e, err := range f.Watch(t.Context(), "", kv.PresentState) {
		if e.Kind != kv.CaughtUp {
			if !errors.Is(err, kv.ErrTooOld) {
				t.Errorf("the watch goes on with %+v, %v", e, err)
			}
			break
		}
		f.set("ann", "dropped")
		must(t, f.Drop(t.Context()))
		f.set("ann", "new")
	}
}

func TestWatchRefusesAVersionThatABackupLacks(t *testing.T) {
	t.Parallel()
	original, backup := newFixture(t, warmlog.Options{}), newFixture(t, warmlog.Options{})
	original.set("ann", "1")
	backup.set("ann", "1")
	original.set("ann", "2")
	backup.watch(t.Context(), "", original.set("ann", "3")).ends(kv.ErrTooOld)
}

func TestWatchEndsWithItsContextAndItsStore(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{})
	ctx, cancel := context.WithCancel(t.Context())
	cancelled, closed := f.watch(ctx, "", kv.PresentState), f.watch(t.Context(), "", kv.PresentState)
	cancelled.gets(kv.CaughtUp, "", "")
	closed.gets(kv.CaughtUp, "", "")
	go cancel()
	cancelled.ends(context.Canceled)
	done := make(chan error, 1)
	go func() { done <- f.store.Close() }()
	closed.ends(warmlog.ErrClosed)
	must(t, waitfor.Receive(t, "Close", done))
}

func TestWatchReportsACorruptChangeAndGoesOn(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{})
	version := f.set("ann", "1")
	flipAt(-60)(f, f.put(f.SetMessage("ann", []byte("a corrupt value"), kv.Any))[0])
	f.set("bob", "1")
	w := f.watch(t.Context(), "", version)
	_, err, _ := w.next()
	is(t, err, warmlog.ErrCorrupt)
	w.gets(kv.KeySet, "bob", "1")
}

// caughtUp returns the last version of a watcher that has the present state.
func (f *fixture) caughtUp() kv.Version {
	f.t.Helper()
	for w := f.watch(f.t.Context(), "", kv.PresentState); ; {
		e, err, _ := w.next()
		if must(f.t, err); e.Kind == kv.CaughtUp {
			return e.Version
		}
	}
}

// passBesideOtherTables is pass while other tables change and are dropped.
func (f *fixture) passBesideOtherTables() {
	f.t.Helper()
	for range 3 {
		busy, dropped := open(f.t, f.store, "busy"), open(f.t, f.store, "dropped")
		f.put(busy.SetMessage("k", nil, kv.Any), busy.DeleteMessage("k", kv.Any), dropped.SetMessage("k", nil, kv.Any))
		must(f.t, dropped.Drop(f.t.Context()))
		f.pass()
		f.reopen()
	}
}

// tablePasts are what a table can have been through.
var tablePasts = map[string]func(*fixture){
	"never changed": func(*fixture) {},
	"set":           func(f *fixture) { f.set("ann", "1") },
	"emptied": func(f *fixture) {
		f.set("bob", "1")
		must(f.t, f.Delete(f.t.Context(), "bob"))
	},
	"dropped": func(f *fixture) {
		f.set("bob", "1")
		must(f.t, f.Drop(f.t.Context()))
	},
}

func TestWatchResumesExactlyIfItHasMissedNothing(t *testing.T) {
	t.Parallel()
	storetest.Each(t, tablePasts, func(t *testing.T, past func(*fixture)) {
		f := newFixture(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 2 * segment}})
		f.fill(1)
		before := f.caughtUp()
		f.pass()
		f.watch(t.Context(), "", before).gets(kv.CaughtUp, "", "") // the store has no table yet
		_, end := f.store.Bounds()
		past(f)
		_, newEnd := f.store.Bounds()
		after := f.caughtUp()
		f.passBesideOtherTables()
		f.set("cy", "next")
		readOnly := &fixture{t: t, Table: open(t, storetest.Open(t, f.dir, warmlog.Options{}), name)}
		for _, at := range []*fixture{f, readOnly} {
			w := at.watch(t.Context(), "", after)
			w.gets(kv.KeySet, "cy", "next")
			w.gets(kv.CaughtUp, "", "")
			if w = at.watch(t.Context(), "", before); newEnd > end {
				w.ends(kv.ErrTooOld)
			} else {
				w.gets(kv.KeySet, "cy", "next")
			}
		}
	})
}

// The keep point runs ahead of the beginning of the log, so the last change below the one is not that below the other.
func TestWatchResumesWhereverTheLogBegins(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 5 * segment}})
	var versions []kv.Version
	for round := range 12 {
		versions = append(versions, f.set("ann", fmt.Sprint(round)))
		f.fill(1 + round%2)
		if round%3 != 0 {
			f.retain()
		}
		for i, after := range versions[:round] {
			if w := f.watch(t.Context(), "", after); int64(versions[i+1]) <= f.logMin() {
				w.ends(kv.ErrTooOld)
			} else {
				w.gets(kv.KeySet, "ann", fmt.Sprint(i+1))
			}
		}
	}
}

func TestSlowWatcherMissesNothingButCopies(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 2 * segment}})
	w := f.watch(t.Context(), "a", f.set("ann", "1"))
	f.set("bob", "of another prefix")
	w.gets(kv.CaughtUp, "", "")
	f.pass()
	f.pass()
	f.set("ann", "2")
	w.gets(kv.KeySet, "ann", "2")
}

func TestWatchSkipsNoDropAmongMoreTablesThanASummaryHolds(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 2 * segment}})
	quiet := &fixture{t: t, Table: open(t, f.store, "quiet")}
	quietVersion, version := quiet.set("ann", "1"), f.set("ann", "1")
	must(t, f.Drop(t.Context()))
	for i := range 300 {
		other := open(t, f.store, fmt.Sprint(i))
		f.put(other.SetMessage("k", nil, kv.Any))
		must(t, other.Drop(t.Context()))
	}
	f.pass()
	f.pass()
	f.watch(t.Context(), "", version).ends(kv.ErrTooOld)
	quiet.watch(t.Context(), "", quietVersion).gets(kv.CaughtUp, "", "")
}

func TestLargestValueIsCopiedBesideTheSummaryOfManyTables(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 8 * segment}})
	want := held{strings.Repeat("x", segment-1300), 0}
	want.version = f.set("large", want.value)
	for i := range 50 {
		f.put(open(t, f.store, fmt.Sprint(i)).SetMessage("k", nil, kv.Any))
	}
	f.fill(12)
	if f.retain(); f.logMin() < int64(want.version) {
		t.Errorf("the value keeps its segment: %v", f.store.Health())
	}
	f.reads("large", want)
}
