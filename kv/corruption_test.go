package kv_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/kv"
)

// damage changes the record at a place of a log.
type damage func(f *fixture, at warmlog.Appended)

func flipAt(offset int64) damage {
	return func(f *fixture, at warmlog.Appended) {
		storetest.FlipInLog(f.t, f.dir, segment, at.PhysicalOffset+(offset+int64(at.Size))%int64(at.Size))
	}
}

func zero(f *fixture, at warmlog.Appended) {
	path := filepath.Join(layout.Store(f.dir).CommitLog(), layout.FileName(at.PhysicalOffset/segment*segment))
	storetest.WriteAt(f.t, path, at.PhysicalOffset%segment, make([]byte, at.Size))
}

var damages = map[string]damage{
	"magic": flipAt(framing.AtMagic), "kind": flipAt(framing.MinHeader), "key": flipAt(framing.MinHeader + 12),
	"end of the body": flipAt(-60), "checksum": flipAt(-3), "whole record": zero,
}

// damaged returns a table whose key "ann" has had a value, and then a change that is corrupt now. It also returns the
// other keys.
func damaged(t *testing.T, d damage, isDelete, reopens bool) (*fixture, state) {
	f := newFixture(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 2 * segment}})
	others := f.setMany("k", 20, 50)
	f.set("ann", "older value")
	m := f.SetMessage("ann", []byte("newer value"), kv.Any)
	if isDelete {
		m = f.DeleteMessage("ann", kv.Any)
	}
	at := f.put(m)[0]
	others["later"] = held{"1", f.set("later", "1")}
	f.reads("later", others["later"])
	if !reopens {
		d(f, at)
		return f, others
	}
	f.close()
	d(f, at)
	f.open()
	return f, others
}

// pass lets retention delete the whole log.
func (f *fixture) pass() {
	f.t.Helper()
	_, end := f.store.Bounds()
	f.fill(6)
	if f.retain(); f.logMin() < end {
		f.t.Fatalf("the log still begins at %d, below %d: %v", f.logMin(), end, f.store.Health())
	}
}

// listed returns the intact entries of a list, and the keys that come with a corruption.
func (f *fixture) listed() (intact int, lost []string) {
	for e, err := range f.List(f.t.Context(), kv.ListOptions{}) {
		if errors.Is(err, warmlog.ErrCorrupt) && e.Value == nil {
			lost = append(lost, e.Key)
			continue
		}
		must(f.t, err)
		intact++
	}
	return intact, lost
}

func TestCorruptChangeHidesOnlyItsKeyUntilTheNextOne(t *testing.T) {
	t.Parallel()
	for how, c := range map[string]struct{ isDelete, reopens bool }{
		"set in an open store": {}, "set": {reopens: true}, "delete": {isDelete: true, reopens: true},
	} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			storetest.Each(t, damages, func(t *testing.T, d damage) {
				f, others := damaged(t, d, c.isDelete, c.reopens)
				version := f.fails("ann", warmlog.ErrCorrupt)
				for _, step := range []func(){f.reopen, f.reopen, f.pass, f.reopen, f.pass} {
					step()
					if now := f.fails("ann", warmlog.ErrCorrupt); now != version {
						t.Fatalf("the lost key has version %d, and had %d", now, version)
					}
					f.fails("bob", kv.ErrNotFound)
					if intact, lost := f.listed(); intact != len(others) || len(lost) != 1 || lost[0] != "ann" {
						t.Fatalf("the list has %d intact keys and the lost ones %q", intact, lost)
					}
				}
				_, err := f.SetIf(t.Context(), "ann", nil, kv.Absent)
				conflicts(t, err, "ann", kv.Absent, version)
				must(t, f.DeleteIf(t.Context(), "ann", version))
				for _, step := range []func(){f.reopen, f.pass, f.reopen, f.pass} {
					f.fails("ann", kv.ErrNotFound)
					step()
					f.has(others)
				}
			})
		})
	}
}

func TestKeyWhoseOnlyRecordIsGoneIsNotAbsent(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 2 * segment}})
	at := f.put(f.SetMessage("ann", []byte("1"), kv.Any))[0]
	want := f.setMany("k", 5, 10)
	f.close()
	zero(f, at)
	f.open()
	for _, step := range []func(){f.reopen, f.pass, f.reopen} {
		step()
		f.fails("ann", warmlog.ErrCorrupt)
		if intact, lost := f.listed(); intact != len(want) || len(lost) != 1 || lost[0] != "" {
			t.Fatalf("the list has %d intact keys and the lost ones %q", intact, lost)
		}
	}
	want["ann"] = held{"2", f.set("ann", "2")}
	f.pass()
	f.has(want)
}

func TestRecordThatNothingIdentifiesHidesAllOlderKeys(t *testing.T) {
	t.Parallel()
	f, others := damaged(t, func(f *fixture, at warmlog.Appended) {
		zero(f, at)
		must(t, os.RemoveAll(layout.Store(f.dir).ConsumeQueue()))
	}, false, true)
	cured := held{"2", f.set("k00001", "2")}
	must(t, f.Delete(t.Context(), "k00002"))
	for _, step := range []func(){func() {}, f.reopen, f.pass, f.reopen, f.pass, f.reopen} {
		step()
		f.fails("ann", warmlog.ErrCorrupt)
		f.fails("k00000", warmlog.ErrCorrupt)
		f.fails("bob", warmlog.ErrCorrupt)
		f.fails("k00002", kv.ErrNotFound)
		f.reads("k00001", cured)
		f.reads("later", others["later"])
	}
	must(t, f.Drop(t.Context()))
	f.pass()
	f.has(state{})
	f.fails("ann", kv.ErrNotFound)
}

func TestCorruptMarkLosesNothing(t *testing.T) {
	t.Parallel()
	f := newFixture(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 2 * segment}})
	want := f.setMany("k", 20, 50)
	f.pass()
	f.fill(1)
	var marks []warmlog.Appended
	for v, err := range f.store.Records(t.Context(), f.logMin()) {
		if must(t, err); string(v.Topic()) == warmlog.JournalTopic {
			marks = append(marks, warmlog.Appended{PhysicalOffset: v.PhysicalOffset(), Size: v.Size()})
		}
	}
	f.close()
	zero(f, marks[len(marks)-1])
	f.open()
	for range 2 {
		f.has(want)
		f.fails("bob", kv.ErrNotFound)
		f.pass()
	}
}
