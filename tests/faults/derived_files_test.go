package faults_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// keyedStore writes messages with a key and a store time of their own to orders/0 and orders/1.
type keyedStore struct {
	dir     string
	options warmlog.Options
	body    int
	all     []warmlog.Appended // message n is in queue n%2, and has the key "k" and n
}

func newKeyedStore(t *testing.T, body int) *keyedStore {
	var ticks atomic.Int64
	began := time.Now().Add(-time.Hour)
	return &keyedStore{dir: t.TempDir(), body: body, options: warmlog.Options{
		Clock: func() time.Time { return began.Add(time.Duration(ticks.Add(1)) * time.Millisecond) },
	}}
}

// add opens the store, appends n messages, and closes it.
func (k *keyedStore) add(t *testing.T, n int) {
	t.Helper()
	s := storetest.Create(t, k.dir, k.options)
	for range n {
		m := storetest.Message("orders", int32(len(k.all)%2), int64(len(k.all)/2), k.body)
		m.Keys = fmt.Sprint("k", len(k.all))
		at, err := s.Append(t.Context(), m)
		must(t, err)
		k.all = append(k.all, at)
	}
	must(t, s.Close())
}

func (k *keyedStore) clone(t *testing.T) *keyedStore {
	c := *k
	c.dir, c.all = t.TempDir(), slices.Clone(k.all)
	must(t, os.CopyFS(c.dir, os.DirFS(k.dir)))
	return &c
}

// checkQueues compares bounds and searches with the messages that are in the log. It reads no queue in sequence first,
// which would repair it.
func (k *keyedStore) checkQueues(t *testing.T, s *warmlog.Store) {
	t.Helper()
	ctx := t.Context()
	begin, _ := s.Bounds()
	first := slices.IndexFunc(k.all, func(at warmlog.Appended) bool { return at.PhysicalOffset >= begin })
	low, high, err := s.QueueBounds(ctx, "orders", 0)
	if err != nil || low != int64(first+1)/2 || high != int64(len(k.all)+1)/2 {
		t.Fatalf("bounds %d to %d, with message %d of %d: %v", low, high, first, len(k.all), err)
	}
	for _, search := range []func(at warmlog.Appended) (int64, error){
		func(at warmlog.Appended) (int64, error) {
			return parts.Of(s).QueueOffset(ctx, "orders", 0, at.PhysicalOffset)
		},
		func(at warmlog.Appended) (int64, error) {
			physical, _, err := s.Locate(ctx, "orders", 0, at.QueueOffset)
			return at.QueueOffset + physical - at.PhysicalOffset, err
		},
		func(at warmlog.Appended) (int64, error) {
			bound := consumequeue.Bound(at.QueueOffset % 2)
			return s.OffsetByTime(ctx, "orders", 0, at.StoreTimestamp, bound)
		},
	} {
		for off := low; off < high; off += 11 {
			if got, err := search(k.all[2*off]); err != nil || got != off {
				t.Fatalf("a search for message %d finds %d: %v", off, got, err)
			}
		}
	}
}

// checkKeys searches for keys from all over the log, and returns the corruption that the searches report.
func (k *keyedStore) checkKeys(t *testing.T, s *warmlog.Store) (corrupt int) {
	t.Helper()
	begin, _ := s.Bounds()
	for n := len(k.all) - 1; n >= 0 && k.all[n].PhysicalOffset >= begin; n -= 17 {
		found, err := s.FindByKey(t.Context(), warmlog.KeyQuery{Topic: "orders", Key: fmt.Sprint("k", n)})
		if err != nil || !slices.Equal(found.Offsets, []int64{k.all[n].PhysicalOffset}) {
			t.Fatalf("key %d: %+v, %v", n, found, err)
		}
		corrupt += len(found.Corrupt)
	}
	return corrupt
}

// checkRepaired checks that a closed store has valid and complete derived files.
func (k *keyedStore) checkRepaired(t *testing.T) {
	t.Helper()
	s := storetest.Open(t, k.dir, warmlog.Options{})
	defer s.Close()
	storetest.Sound(t, s)
	if _, corrupt := storetest.Verify(t, k.dir); len(corrupt) > 0 {
		t.Errorf("verify finds %v", corrupt)
	}
	files, _, err := keyindex.New(layout.Store(k.dir).Index(), nil).Files()
	must(t, err)
	begin, _ := s.Bounds()
	for n, at := range k.all {
		has := func(f keyindex.File) bool {
			return f.Header.BeginOffset <= at.PhysicalOffset && at.PhysicalOffset <= f.Header.EndOffset
		}
		if at.PhysicalOffset >= begin && !slices.ContainsFunc(files, has) {
			t.Fatalf("no index file has message %d", n)
		}
	}
}

// fileFault changes a file. stale is an earlier version of it, and foreign the file of another store.
type fileFault func(t *testing.T, path string, size int64, stale, foreign string)

func resized(to func(size int64) int64) fileFault {
	return func(t *testing.T, path string, size int64, _, _ string) { must(t, os.Truncate(path, to(size))) }
}

// overwritten changes a part of a file, given in thousandths of its size.
func overwritten(from, to int64, content func(n int) []byte) fileFault {
	return func(t *testing.T, path string, size int64, _, _ string) {
		storetest.WriteAt(t, path, size*from/1000, content(int(size*(to-from)/1000)))
	}
}

func zeros(n int) []byte { return make([]byte, n) }
func noise(n int) []byte { return storetest.Body("noise", 0, 0, n) }

var fileFaults = map[string]fileFault{
	"missing":      func(t *testing.T, path string, _ int64, _, _ string) { must(t, os.Remove(path)) },
	"empty":        resized(func(int64) int64 { return 0 }),
	"short":        resized(func(size int64) int64 { return size / 4 }),
	"long":         resized(func(size int64) int64 { return size * 2 }),
	"zeros":        overwritten(0, 1000, zeros),
	"some zeros":   overwritten(200, 400, zeros),
	"zeroed slots": overwritten(10, 55, zeros),
	"noise":        overwritten(0, 1000, noise),
	"some noise":   overwritten(200, 400, noise),
	"stale":        func(t *testing.T, path string, _ int64, stale, _ string) { copyFile(t, stale, path) },
	"foreign":      func(t *testing.T, path string, _ int64, _, foreign string) { copyFile(t, foreign, path) },
	"a directory": func(t *testing.T, path string, _ int64, _, _ string) {
		must(t, os.Remove(path))
		must(t, os.MkdirAll(filepath.Join(path, "inner"), 0o755))
	},
}

// No state of a derived file fails Open, gives a wrong answer, or outlasts a writable start.
func TestEveryStateOfDerivedFiles(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	whole, foreign := newKeyedStore(t, 200), newKeyedStore(t, 150)
	foreign.add(t, 560)
	var earlier []*keyedStore // each ends within another file
	for _, n := range []int{100, 200, 200, 60} {
		whole.add(t, n)
		earlier = append(earlier, whole.clone(t))
	}
	for kind, pattern := range map[string]string{
		"queue": "consumequeue/orders/0/*", "index": "index/*", "table": "warmlog/queues.?",
	} {
		list := func(k *keyedStore) []string {
			all, _ := filepath.Glob(filepath.Join(k.dir, pattern))
			return all
		}
		for i := range list(whole) {
			for _, name := range slices.Sorted(maps.Keys(fileFaults)) {
				t.Run(fmt.Sprintf("%s %d %s", kind, i, name), func(t *testing.T) {
					t.Parallel()
					k := whole.clone(t)
					info, err := os.Stat(list(k)[i])
					must(t, err)
					fileFaults[name](t, list(k)[i], info.Size(), list(earlier[i])[i], list(foreign)[i])
					reader := storetest.Open(t, k.dir, warmlog.Options{})
					k.checkQueues(t, reader)
					k.checkKeys(t, reader)
					must(t, reader.Close())
					k.add(t, 2)
					k.checkRepaired(t)
				})
			}
		}
	}
}

// Retention makes a queue search its files for its new beginning. It must neither drop messages nor invent them.
func TestRetentionWithWrongQueueFiles(t *testing.T) {
	t.Parallel()
	whole, foreign := newKeyedStore(t, 400), newKeyedStore(t, 150)
	whole.add(t, 760)
	foreign.add(t, 760)
	for _, name := range []string{"missing", "zeros", "noise", "foreign"} {
		for first := range int64(4) {
			t.Run(fmt.Sprint(name, " ", first), func(t *testing.T) {
				t.Parallel()
				k := whole.clone(t)
				s := storetest.Create(t, k.dir, k.options)
				file := filepath.Join("consumequeue/orders/0", layout.FileName(first*2000))
				fileFaults[name](t, filepath.Join(k.dir, file), 2000, "", filepath.Join(foreign.dir, file))
				must(t, s.SetRetention(warmlog.Retention{MaxBytes: 4 << 16}))
				_, err := s.Retain(t.Context())
				must(t, err)
				k.checkQueues(t, s)
				must(t, s.Close())
				k.add(t, 0)
				k.checkRepaired(t)
			})
		}
	}
}

// The only file of a queue says nothing about the size that queue files have.
func TestResizedOnlyQueueFiles(t *testing.T) {
	storetest.Each(t, map[string]int64{"short": 100, "long": 4000}, func(t *testing.T, size int64) {
		k := newKeyedStore(t, 200)
		k.add(t, 40)
		files, _ := filepath.Glob(filepath.Join(k.dir, "consumequeue/orders/*/*"))
		for _, path := range files {
			must(t, os.Truncate(path, size))
		}
		k.checkQueues(t, storetest.Open(t, k.dir, warmlog.Options{QueueFileSize: 2000}))
		k.add(t, 0)
		k.checkRepaired(t)
	})
}

// A wrong hash of the same slot passes the checks of Open. The search that finds it makes the next Open rebuild it.
func TestIndexCorruptionThatASearchFindsIsRebuilt(t *testing.T) {
	t.Parallel()
	k := newKeyedStore(t, 200)
	k.add(t, 500)
	files, _, err := keyindex.New(layout.Store(k.dir).Index(), nil).Files()
	must(t, err)
	const n = 499 - 17*25 // one of checkKeys
	storetest.Flip(t, files[0].Path, files[0].Layout.EntryAt(n+1)+11, 0)
	s := storetest.Create(t, k.dir, k.options)
	if k.checkKeys(t, s) == 0 {
		t.Error("no search reports the entry")
	}
	must(t, s.Close())
	k.add(t, 0)
	k.checkRepaired(t)
}

// The page of a slot is zeroed in a table that is too large to be checked with each search.
func TestZeroedPageOfSlotsHidesNoKey(t *testing.T) {
	t.Parallel()
	k := newKeyedStore(t, 200)
	k.options.IndexEntries = 400_000
	k.add(t, 200)
	files, _, err := keyindex.New(layout.Store(k.dir).Index(), nil).Files()
	must(t, err)
	at := files[0].Layout.SlotAt(keyindex.Hash("orders", "k48") % files[0].Layout.Slots)
	storetest.WriteAt(t, files[0].Path, at-at%4096, zeros(4096))
	reader := storetest.Open(t, k.dir, warmlog.Options{})
	found, err := reader.FindByKey(t.Context(), warmlog.KeyQuery{Topic: "orders", Key: "k48"})
	if err != nil || len(found.Offsets) != 1 {
		t.Errorf("%+v, %v", found, err)
	}
}

func TestStoreWorksWithoutItsIndexDirectory(t *testing.T) {
	t.Parallel()
	k := newKeyedStore(t, 200)
	k.add(t, 100)
	dir := layout.Store(k.dir).Index()
	must(t, os.RemoveAll(dir))
	must(t, os.WriteFile(dir, noise(100), 0o644))
	s := storetest.Create(t, k.dir, k.options)
	k.checkKeys(t, s)
	must(t, s.Checkpoint(t.Context()))
	if storetest.Condition(s, warmlog.IndexBehind, dir) == nil {
		t.Errorf("conditions: %v", s.Stats().Conditions)
	}
}
