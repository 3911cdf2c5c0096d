package backlogcache_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/internal/store/backlogcache"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/logtest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

func sizeOf(t *testing.T, path string) int64 {
	info, err := os.Stat(path)
	must(t, err)
	return info.Size()
}

// damage has ways to spoil each file of a cache.
var damage = map[string]func(t *testing.T, path string){
	"first byte":  func(t *testing.T, path string) { storetest.Flip(t, path, 0, 6) },
	"born host":   func(t *testing.T, path string) { storetest.Flip(t, path, 50, 0) }, // a field without a checksum
	"middle byte": func(t *testing.T, path string) { storetest.Flip(t, path, sizeOf(t, path)/2, 3) },
	"last byte":   func(t *testing.T, path string) { storetest.Flip(t, path, sizeOf(t, path)-1, 0) },
	"cut":         func(t *testing.T, path string) { must(t, os.Truncate(path, sizeOf(t, path)-1)) },
	"deleted":     func(t *testing.T, path string) { must(t, os.Remove(path)) },
}

func TestCorruptFilesChangeOnlyTheSpeed(t *testing.T) {
	storetest.Each(t, damage, func(t *testing.T, spoil func(*testing.T, string)) {
		f := newLagging(t, warmlog.Options{})
		f.restart(nothing)
		for _, path := range f.files() {
			spoil(t, path)
		}
		whole := f.stats().CacheBytes
		f.drain("billing", 0)
		if size := f.stats().CacheBytes; float64(size) > (1-most)*float64(whole) {
			t.Errorf("%d bytes of %d stay", size, whole)
		}
		if c := f.store.Stats().Conditions; len(c) > 0 || len(f.store.Corruptions()) > 0 {
			t.Errorf("the store reports %v and %v", c, f.store.Corruptions())
		}
	})
}

func TestCorruptManifestDropsTheCache(t *testing.T) {
	storetest.Each(t, damage, func(t *testing.T, spoil func(*testing.T, string)) {
		f := newLagging(t, warmlog.Options{})
		f.restart(func() { spoil(t, filepath.Join(layout.Store(f.dir).BacklogCache(), "manifest")) })
		if size := f.checkSize(); size != 0 {
			t.Errorf("%d bytes stay", size)
		}
		f.expectShare("billing", 0, 0, 0)
	})
}

func TestCacheIsWrittenAgainAfterItsDirectoryWasDeleted(t *testing.T) {
	f := newLagging(t, warmlog.Options{})
	must(t, os.RemoveAll(layout.Store(f.dir).BacklogCache()))
	f.fill(8)
	f.checkSize()
	f.restart(nothing)
	f.expectShare("billing", 0, 0.35, 0.55)
}

func TestCacheThatCannotBeWrittenIsOnlyAWarning(t *testing.T) {
	var log syncedLog
	f := newFixture(t, warmlog.Options{Logger: logtest.To(&log)})
	must(t, os.WriteFile(layout.Store(f.dir).BacklogCache(), nil, 0o600))
	f.move("billing", 0, 0)
	f.fill(8)
	if n := strings.Count(log.String(), "cannot write the backlog cache"); n != 1 || f.store.Health() != nil {
		t.Errorf("%d warnings, and the health %v", n, f.store.Health())
	}
	f.restart(nothing) // removes the file
	f.lag()
}

type syncedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *syncedLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *syncedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func TestCacheIsDroppedInAnyDoubt(t *testing.T) {
	storetest.Each(t, map[string]func(*fixture){
		"kill": func(f *fixture) {
			f.dir = storetest.CopyRunning(f, f.dir)
			f.restart(nothing)
		},
		"changed segment": func(f *fixture) {
			path := f.store.Segments()[0].File
			f.restart(func() { storetest.WriteAt(f, path, 0, storetest.ReadAt(f, path, 0, 1)) })
		},
		"a writer that knows no cache": func(f *fixture) {
			f.restart(func() {
				dir := layout.Store(f.dir).BacklogCache()
				must(f, os.Rename(dir, dir+"-hidden"))
				must(f, storetest.Create(f, f.dir, f.options).Close())
				must(f, os.Rename(dir+"-hidden", dir))
			})
		},
		"switched off": func(f *fixture) {
			f.options.BacklogCacheBytes = -1
			f.restart(nothing)
		},
	}, func(t *testing.T, event func(*fixture)) {
		f := newLagging(t, warmlog.Options{})
		event(f)
		if size := f.checkSize(); size != 0 {
			t.Errorf("%d bytes stay", size)
		}
		f.expectShare("billing", 0, 0, 0)
	})
}

func TestReadersOfAClosedStoreKeepItsCache(t *testing.T) {
	f := newLagging(t, warmlog.Options{})
	f.restart(func() {
		reader := storetest.Open(t, f.dir, warmlog.Options{DropBehind: true})
		storetest.Whole(t, reader, topic(0), 0, f.rounds)
		must(t, reader.Close()) // its mappings would keep the log in the page cache
		if _, corrupt := storetest.Verify(t, f.dir); len(corrupt) > 0 {
			t.Errorf("corrupt: %v", corrupt)
		}
	})
	f.expectShare("billing", 0, most, 1)
}

// Open reads records of the log before the cache has the parts of the store.
func TestReadDuringRecoveryFindsNothing(t *testing.T) {
	f := newLagging(t, warmlog.Options{})
	must(t, f.store.Close())
	cache := backlogcache.Open(layout.Store(f.dir), 0, slog.New(slog.DiscardHandler))
	first := []readahead.Span{{From: 0, To: body}}
	if _, n := cache.Read(t.Context(), readahead.Name{Topic: topic(0)}, first, 1); n > 0 || cache.Bytes() == 0 {
		t.Errorf("%d records came from a cache of %d bytes", n, cache.Bytes())
	}
}

func TestBackupLeavesTheCacheOut(t *testing.T) {
	f, backup := newLagging(t, warmlog.Options{}), filepath.Join(t.TempDir(), "backup")
	// The recovery of the backup would delete a copied cache unnoticed. This link makes the copying itself fail.
	must(t, os.Symlink(filepath.Dir(backup), filepath.Join(layout.Store(f.dir).BacklogCache(), "trap")))
	must(t, f.store.Snapshot(t.Context(), backup))
	if files := filesOf(t, backup); len(files) > 0 {
		t.Errorf("the backup has %v", files)
	}
}

// rawLog returns the log of a master whose messages all have the same size, and whose keys tell it from others.
func rawLog(t *testing.T, key string) (raw []byte, rounds int64) {
	master := newFixture(t, warmlog.Options{})
	for ; master.end() < 6<<20; rounds++ {
		all := round(rounds)
		for _, m := range all {
			m.Keys = key
		}
		_, err := master.store.Put(t.Context(), warmlog.PutOptions{}, all...)
		must(t, err)
	}
	raw = make([]byte, master.end())
	for at := 0; at < len(raw); {
		n, err := parts.Of(master.store).ReadRaw(int64(at), raw[at:])
		must(t, err)
		at += n
	}
	return raw, rounds
}

func TestOtherRecordsAtTheSamePlaceAfterATruncation(t *testing.T) {
	abandoned, _ := rawLog(t, "old")
	adopted, rounds := rawLog(t, "new")
	storetest.Each(t, map[string]int64{"truncation": segment, "start over": 0}, func(t *testing.T, cut int64) {
		f := newFixture(t, warmlog.Options{Role: getmessage.Slave})
		f.move("billing", 0, 0)
		must(t, parts.Of(f.store).AppendRaw(t.Context(), 0, abandoned))
		step(t, f.store)
		if cut > 0 {
			must(t, parts.Of(f.store).Truncate(t.Context(), cut))
		} else {
			must(t, parts.Of(f.store).StartOver(t.Context()))
		}
		must(t, parts.Of(f.store).AppendRaw(t.Context(), cut, adopted[cut:]))
		step(t, f.store)
		f.rounds = rounds
		f.restart(nothing)
		f.expectShare("billing", 0, 0.6, 1) // of a shorter log
		for v, err := range f.store.Messages(t.Context(), topic(0), 0, 0) {
			must(t, err)
			if got := string(v.Property(message.PropKeys)); (got == "old") != (v.PhysicalOffset() < cut) {
				t.Fatalf("the message at %d has the key %s", v.PhysicalOffset(), got)
			}
		}
	})
}

func TestCorruptRecordIsNotCopied(t *testing.T) {
	f := newFixture(t, warmlog.Options{PauseRetention: true})
	f.move("billing", 0, 0)
	f.fill(4)
	storetest.FlipInLog(t, f.dir, segment, body/2) // in the first message of topic 0
	f.store.ResumeRetention()
	step(t, f.store)
	f.restart(nothing)
	got := storetest.Drain(t, f.store, topic(0), 0, 0)
	if len(got.Corrupt) != 1 || int64(len(got.Offsets)) != f.rounds-1 || f.stats().CacheHitBytes == 0 {
		t.Errorf("%d messages of %d, the corruptions %v, and %+v", len(got.Offsets), f.rounds, got.Corrupt, f.stats())
	}
}

func TestManyReadersWhileRunsAreDeleted(t *testing.T) {
	const readers, budget = 64, 1 << 20
	f := newLagging(t, warmlog.Options{ReadAheadBytes: budget})
	f.restart(nothing)
	cache := parts.Of(f.store).BacklogCache
	var running sync.WaitGroup
	var finished atomic.Int64
	for i := range int32(readers) {
		running.Go(func() {
			if _, err := f.readQueue("billing", topic(0), i%queues); err != nil {
				t.Error(err)
			}
			if n := finished.Add(1); n%4 == 0 {
				cache.Forget(0, n*f.end()/readers)
			}
		})
	}
	running.Wait()
	if st := f.stats(); st.CacheHitBytes == 0 || f.checkSize() != 0 {
		t.Errorf("%+v", st)
	}
	waitfor.True(t, "memory within the budget", func() bool { return f.stats().CacheMemory <= budget/2 })
}

func TestCacheLeavesNoPagesAndReturnsItsMemory(t *testing.T) {
	f := newLagging(t, warmlog.Options{})
	expectAbsent := func() {
		t.Helper()
		for _, path := range f.files() {
			file, err := os.Open(path)
			must(t, err)
			if c := storetest.Prober(t).Resident(file, nil, 0, sizeOf(t, path)); c.Resident > 0 {
				t.Errorf("%s has %d resident pages", path, c.Resident)
			}
			must(t, file.Close())
		}
	}
	expectAbsent()
	f.restart(nothing)
	f.expectShare("billing", 0, most, 1)
	waitfor.Equal(t, "the memory of an idle cache", 0, func() int64 { return f.stats().CacheMemory })
	expectAbsent()
}
