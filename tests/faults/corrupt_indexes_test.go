package faults_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// costWithin returns the cost of a function. It repeats the measurement up to five times while the cost is above
// the limit, because background work of store and runtime adds to it now and then.
func costWithin(t testing.TB, limit storetest.Usage, f func()) storetest.Usage {
	t.Helper()
	c := storetest.Cost(t, f)
	for n := 0; n < 4 && (c.Bytes > limit.Bytes || c.Calls > limit.Calls); n++ {
		c = storetest.Cost(t, f)
	}
	return c
}

// wide is a store of 200 segments and 500 queues. Topic "new" has 480 queues with messages all over the log,
// topic "old" 20 queues with messages in the first fifth.
type wide struct {
	*storetest.Store
	by map[queueID][]storetest.Record
}

const wideSegment = 32 << 10

func newWide(t *testing.T) wide {
	s := wide{storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: wideSegment, QueueFileSize: 20 * 20, IndexEntries: 2000}), map[queueID][]storetest.Record{}}
	rng := rand.New(rand.NewPCG(34, 0))
	for n := 0; s.Pos() < 200*wideSegment-2000; n++ {
		q := queueID{"new", rng.Int32N(480)}
		if s.Pos() < 40*wideSegment && n%5 == 0 {
			q = queueID{"old", rng.Int32N(20)}
		}
		m := s.Message(q.topic, q.id, 200+n%150)
		m.Keys = fmt.Sprintf("k%d", n%1000)
		r := s.Put(m)
		s.by[q] = append(s.by[q], r)
	}
	s.Close()
	return s
}

// checkQueue checks all messages of a queue.
func (s *wide) checkQueue(t *testing.T, store *warmlog.Store, q queueID) {
	t.Helper()
	want := s.by[q]
	low, high, err := store.QueueBounds(context.Background(), q.topic, q.id)
	if err != nil || low != 0 || high != int64(len(want)) {
		t.Errorf("%s/%d is [%d, %d), want [0, %d): %v", q.topic, q.id, low, high, len(want), err)
	}
	if got := storetest.Drain(t, store, q.topic, q.id, 0); len(got.Offsets) != len(want) || len(got.Corrupt) > 0 {
		t.Errorf("%s/%d: %d messages, want %d; corrupt %v", q.topic, q.id, len(got.Offsets), len(want), got.Corrupt)
	}
	if got, errs := storetest.Messages(t, store, q.topic, q.id); len(got) != len(want) || len(errs) > 0 {
		t.Errorf("%s/%d by Messages: %d, want %d: %v", q.topic, q.id, len(got), len(want), errs)
	}
}

// One of 500 queues has a corrupt file. All answers are right, and the cost is bounded: other queues do not read
// the log because of it.
func TestOneCorruptQueueFile(t *testing.T) {
	long.Slow(t)
	s := newWide(t)
	logBytes := s.Pos()
	// Each function corrupts the first file of a queue. All queues have at least two files.
	kinds := map[string]func(t *testing.T, path, other string){
		"zeroed":         func(t *testing.T, path, _ string) { storetest.WriteAt(t, path, 0, make([]byte, 400)) },
		"emptied":        func(t *testing.T, path, _ string) { must(t, os.Truncate(path, 0)) },
		"truncated":      func(t *testing.T, path, _ string) { must(t, os.Truncate(path, 45)) },
		"noise":          func(t *testing.T, path, _ string) { storetest.WriteAt(t, path, 0, storetest.Body("noise", 0, 0, 400)) },
		"noise in part":  func(t *testing.T, path, _ string) { storetest.WriteAt(t, path, 95, storetest.Body("noise", 0, 0, 100)) },
		"a flipped bit":  func(t *testing.T, path, _ string) { storetest.Flip(t, path, 5*20+6, 2) },
		"a flipped size": func(t *testing.T, path, _ string) { storetest.Flip(t, path, 7*20+10, 0) },
		"shifted":        func(t *testing.T, path, _ string) { storetest.WriteAt(t, path, 20, storetest.ReadAt(t, path, 0, 380)) },
		"all entries one": func(t *testing.T, path, _ string) {
			storetest.WriteAt(t, path, 0, []byte(strings.Repeat(string(storetest.ReadAt(t, path, 100, 20)), 20)))
		},
		"deleted": func(t *testing.T, path, _ string) { must(t, os.Remove(path)) },
		"all deleted": func(t *testing.T, path, _ string) {
			must(t, os.RemoveAll(filepath.Dir(path)))
			must(t, os.Mkdir(filepath.Dir(path), 0o755))
		},
		"all zeroed": func(t *testing.T, path, _ string) {
			files, _ := filepath.Glob(filepath.Dir(path) + "/*")
			for _, f := range files {
				storetest.WriteAt(t, f, 0, make([]byte, 400))
			}
		},
		"swapped with another": func(t *testing.T, path, other string) {
			must(t, os.Rename(path, path+"x"))
			must(t, os.Rename(other, path))
			must(t, os.Rename(path+"x", other))
		},
		"all swapped with another": func(t *testing.T, path, other string) {
			must(t, os.Rename(filepath.Dir(path), filepath.Dir(path)+"x"))
			must(t, os.Rename(filepath.Dir(other), filepath.Dir(path)))
			must(t, os.Rename(filepath.Dir(path)+"x", filepath.Dir(other)))
		},
		"the last file deleted": func(t *testing.T, path, _ string) {
			files, _ := filepath.Glob(filepath.Dir(path) + "/*")
			must(t, os.Remove(files[len(files)-1]))
		},
		"the last file cut": func(t *testing.T, path, _ string) {
			files, _ := filepath.Glob(filepath.Dir(path) + "/*")
			must(t, os.Truncate(files[len(files)-1], 20))
		},
		"the last entries zeroed": func(t *testing.T, path, _ string) {
			files, _ := filepath.Glob(filepath.Dir(path) + "/*")
			b, err := os.ReadFile(files[len(files)-1])
			must(t, err)
			for i := len(b) - 20; i >= 0; i -= 20 {
				if b[i+11] != 0 {
					storetest.WriteAt(t, files[len(files)-1], int64(i), make([]byte, 20))
					break
				}
			}
		},
	}
	// These faults are not visible in the files: a missing first file may have been deleted by retention, and a
	// queue may end with its last file or entry. The store finds them only in the part of the log that Open checks
	// (CheckBytes, 1 GiB by default).
	unseen := map[string][]string{"deleted": {"new", "old"}, "the last file deleted": {"old"}, "the last entries zeroed": {"old"}}
	for name, corrupt := range kinds {
		for _, victim := range []queueID{{"new", 3}, {"old", 3}} {
			for _, checked := range []int64{0, 4 * wideSegment} {
				if checked == 0 && !slices.Contains([]string{"zeroed", "noise", "deleted", "all deleted", "all swapped with another", "the last entries zeroed"}, name) {
					continue
				}
				t.Run(fmt.Sprintf("%s of %s with %d checked", name, victim.topic, checked), func(t *testing.T) {
					other := queueID{victim.topic, victim.id + 1}
					path := func(q queueID) string { path, _ := s.QueueFile(q.topic, q.id, 0); return path }
					for _, q := range []queueID{victim, other} {
						dir := filepath.Dir(path(q))
						kept := t.TempDir()
						must(t, os.CopyFS(kept, os.DirFS(dir)))
						defer func() {
							must(t, os.RemoveAll(dir))
							must(t, os.CopyFS(dir, os.DirFS(kept)))
						}()
					}
					corrupt(t, path(victim), path(other))
					var store *warmlog.Store
					openLimit := storetest.Usage{Bytes: math.MaxInt64, Calls: math.MaxInt64}
					// Open completes a queue if the checked part of the log has messages that do not continue its
					// files.
					if checked > 0 && victim.topic == "old" {
						openLimit.Bytes = logBytes / 8
					}
					opening := costWithin(t, openLimit, func() {
						store = storetest.Open(t, s.Dir(), warmlog.Options{CheckBytes: checked})
					})
					defer store.Close()
					others := storetest.Cost(t, func() {
						for id := int32(10); id < 15; id++ {
							s.checkQueue(t, store, queueID{"new", id})
							s.checkQueue(t, store, queueID{"old", id})
						}
					})
					if checked > 0 && slices.Contains(unseen[name], victim.topic) {
						storetest.Drain(t, store, victim.topic, victim.id, 0) // messages may be missing, but none is wrong
						return
					}
					repair := storetest.Cost(t, func() { s.checkQueue(t, store, victim) })
					s.checkQueue(t, store, other)
					again := storetest.Cost(t, func() { s.checkQueue(t, store, victim) })
					t.Logf("log %d: opening read %d, ten other queues %d, the corrupt one %d, then %d", logBytes, opening.Bytes, others.Bytes, repair.Bytes, again.Bytes)
					if opening.Bytes > openLimit.Bytes {
						t.Errorf("Open read %d bytes of a log of %d to check %d", opening.Bytes, logBytes, checked)
					}
					if others.Bytes > logBytes/4 {
						t.Errorf("ten valid queues read %d bytes of a log of %d", others.Bytes, logBytes)
					}
					if opening.Bytes+repair.Bytes > 3*logBytes {
						t.Errorf("Open and the corrupt queue read %d bytes of a log of %d", opening.Bytes+repair.Bytes, logBytes)
					}
					if again.Bytes > logBytes/8 {
						t.Errorf("the repaired queue read %d bytes", again.Bytes)
					}
				})
			}
		}
	}
}

// All queue files are missing. They are rebuilt from the log.
func TestMissingQueueDirectory(t *testing.T) {
	s := newWide(t)
	for _, checked := range []int64{0, wideSegment, -1} {
		must(t, os.RemoveAll(s.Paths.ConsumeQueue()))
		store := storetest.Open(t, s.Dir(), warmlog.Options{CheckBytes: checked})
		storetest.Holds(t, store, s.All)
		store.Close()
	}
}

// One of several index files is corrupt. The answers are right, the file is reported, and the search reads only
// its part of the log instead.
func TestOneCorruptIndexFile(t *testing.T) {
	long.Slow(t)
	s := newWide(t)
	files := s.IndexFiles()
	if len(files) < 5 {
		t.Fatalf("%d index files", len(files))
	}
	ask := func(t *testing.T, store *warmlog.Store, key int) *warmlog.KeyResult {
		t.Helper()
		var all *warmlog.KeyResult
		for _, topic := range []string{"new", "old"} {
			got, err := store.FindByKey(context.Background(), warmlog.KeyQuery{Topic: topic, Key: fmt.Sprintf("k%d", key)})
			must(t, err)
			var mine []int64
			for i := key; i < len(s.All); i += 1000 {
				if s.All[i].Topic == topic {
					mine = append(mine, s.All[i].Offset)
				}
			}
			if fmt.Sprint(got.Offsets) != fmt.Sprint(mine) || got.More {
				t.Errorf("k%d of %s: %v, want %v, more %v", key, topic, got.Offsets, mine, got.More)
			}
			all = got
		}
		return all
	}
	whole := storetest.Open(t, s.Dir(), warmlog.Options{CheckBytes: wideSegment})
	sound := storetest.Cost(t, func() { ask(t, whole, 77) })
	if sound.Bytes > s.Pos()/2 {
		t.Errorf("a search in a valid index read %d bytes of %d", sound.Bytes, s.Pos())
	}
	for name, corrupt := range map[string]struct {
		corrupt func(path string)
		named   bool // a lookup can detect the corruption
	}{
		"zeroed":               {func(path string) { storetest.WriteAt(t, path, 0, make([]byte, 42040)) }, false},
		"header zeroed":        {func(path string) { storetest.WriteAt(t, path, 0, make([]byte, 40)) }, false},
		"emptied":              {func(path string) { must(t, os.Truncate(path, 0)) }, false},
		"truncated":            {func(path string) { must(t, os.Truncate(path, 20000)) }, true},
		"noise":                {func(path string) { storetest.WriteAt(t, path, 0, storetest.Body("noise", 0, 0, 42040)) }, false},
		"noise as header":      {func(path string) { storetest.WriteAt(t, path, 0, storetest.Body("noise", 0, 0, 40)) }, false},
		"noise in the slots":   {func(path string) { storetest.WriteAt(t, path, 40, storetest.Body("noise", 0, 0, 2000)) }, true},
		"noise in the entries": {func(path string) { storetest.WriteAt(t, path, 2060, storetest.Body("noise", 0, 0, 39000)) }, true},
		"deleted":              {func(path string) { must(t, os.Remove(path)) }, false},
		"another's content":    {func(path string) { copyFile(t, files[0], path) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			path := files[2]
			kept, err := os.ReadFile(path)
			must(t, err)
			defer func() { must(t, os.WriteFile(path, kept, 0o644)) }()
			corrupt.corrupt(path)
			store := storetest.Open(t, s.Dir(), warmlog.Options{CheckBytes: wideSegment})
			defer store.Close()
			var got *warmlog.KeyResult
			c := storetest.Cost(t, func() { got = ask(t, store, 77) })
			if corrupt.named && (len(got.Corrupt) != 1 || got.Corrupt[0].File != path) {
				t.Errorf("corruption: %v, want %s", got.Corrupt, path)
			}
			// Both searches may read the part of the log that the file covers.
			part := s.Pos() / int64(len(files))
			t.Logf("log %d, %d files: %d bytes read, %d with a valid index", s.Pos(), len(files), c.Bytes, sound.Bytes)
			if c.Bytes > sound.Bytes+2*3*part {
				t.Errorf("%d bytes read; a valid index needs %d, and a file covers %d of the log", c.Bytes, sound.Bytes, part)
			}
			for key := range 20 {
				ask(t, store, key*50)
			}
			var b getmessage.Batch // queues are not affected
			must(t, store.Get(context.Background(), &getmessage.Request{Topic: "new", QueueID: 5}, &b))
			b.Release()
		})
	}
}
