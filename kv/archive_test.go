package kv_test

import (
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/buckettest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/offline"
)

func (f *fixture) flushArchive() {
	f.t.Helper()
	waitfor.Call(f.t, "the archive", f.store.FlushArchive)
}

// restored returns a store that is restored from the archive, with the report.
func (f *fixture) restored() (*fixture, *offline.Restored) {
	f.t.Helper()
	dir := f.t.TempDir()
	r, err := offline.RestoreArchive(f.t.Context(), f.options.Archive.Bucket, dir, offline.RestoreOptions{
		QueueFileSize: 2000,
	})
	must(f.t, err)
	return fixtureAt(f.t, dir, f.options), r
}

func TestRestoreHasTheTablesWhateverHasExpired(t *testing.T) {
	t.Parallel()
	var c clock
	f := newFixture(t, warmlog.Options{
		Retention: warmlog.Retention{MaxBytes: 2 * segment}, Clock: c.now,
		Archive: warmlog.Archive{Bucket: buckettest.New(t), MaxAge: time.Hour},
	})
	dropped := open(t, f.store, "dropped")
	_, err := dropped.Set(t.Context(), "k", nil)
	must(t, err)
	want := f.setMany("quiet", 30, 100)
	for round := range 3 {
		maps.Copy(want, f.setMany("busy", 10, round))
		f.fill(6)
		c.advance(2 * time.Hour)
		f.flushArchive()
		f.retain()
	}
	must(t, f.Delete(t.Context(), "quiet00003"))
	delete(want, "quiet00003")
	must(t, dropped.Drop(t.Context()))
	f.flushArchive()
	f.close()

	for range 2 { // the second restore has the copies of the first
		var r *offline.Restored
		if f, r = f.restored(); r.Keys != int64(len(want)) || r.Queues != 1 {
			t.Errorf("the restore reports %d keys and %d queues, want %d and 1", r.Keys, r.Queues, len(want))
		}
		f.has(want)
		f.fails("quiet00003", kv.ErrNotFound)
		f.watch(t.Context(), "", want["quiet00000"].version).ends(kv.ErrTooOld)
		if all, err := kv.Tables(t.Context(), f.store); len(all) != 1 {
			t.Errorf("the tables are %v: %v", all, err)
		}
		version, err := f.SetIf(t.Context(), "quiet00000", nil, want["quiet00000"].version)
		must(t, err)
		want["quiet00000"] = held{"", version}
		f.fill(6)
		waitfor.Call(t, "the take-over", f.store.TakeOverArchive)
		f.flushArchive()
		if f.retain() == 0 {
			t.Errorf("the restored store deletes no segment: %v", f.store.Health())
		}
		f.has(want)
		f.flushArchive()
		f.close()
	}
}

func TestRestoreRevealsNoOlderValueForAMissingObject(t *testing.T) {
	t.Parallel()
	bucket := buckettest.New(t)
	f := newFixture(t, warmlog.Options{Archive: warmlog.Archive{Bucket: bucket}})
	objects := func() map[string]bool {
		f.flushArchive()
		paths, _ := bucket.Files(t, "")
		all := map[string]bool{}
		for _, path := range paths {
			all[path] = strings.Contains(path, "/data/")
		}
		return all
	}
	f.set("ann", "older")
	before := objects()
	f.set("ann", "newer")
	with := objects()
	later := held{"1", f.set("bob", "1")}
	f.flushArchive()
	f.close()
	for path, isData := range with {
		if isData && !before[path] {
			must(t, os.Remove(path))
		}
	}
	f, r := f.restored()
	f.fails("ann", warmlog.ErrCorrupt)
	f.reads("bob", later)
	if lacks := strings.Join(r.Lacks, "\n"); !strings.Contains(lacks, topic) {
		t.Errorf("the restore reports only: %s", lacks)
	}
}
