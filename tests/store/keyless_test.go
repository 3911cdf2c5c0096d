package store_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// sparseLog is a store in which few messages have a key. They all have the same one, and three fill an index file.
type sparseLog struct {
	*warmlog.Store
	options warmlog.Options
	all     []int64 // physical offsets of all records
	keyed   []int64
}

const (
	sparseSegment = 256 << 10
	keylessRun    = 1 << 20
)

func newSparseLog(t *testing.T) *sparseLog {
	o := warmlog.Options{SegmentSize: sparseSegment, IndexEntries: 4}
	return &sparseLog{Store: storetest.Create(t, t.TempDir(), o), options: o}
}

// add appends a message with the key for each 'k', a short one without it for each '.', and keylessRun bytes of such
// messages for each '-'.
func (l *sparseLog) add(t *testing.T, pattern string) {
	t.Helper()
	put := func(keys string, body int) int64 {
		at, err := l.Append(t.Context(), &message.Message{Topic: "orders", Keys: keys, Body: make([]byte, body)})
		must(t, err)
		l.all = append(l.all, at.PhysicalOffset)
		return at.PhysicalOffset
	}
	for _, c := range pattern {
		switch c {
		case 'k':
			l.keyed = append(l.keyed, put("key", 100))
		case '.':
			put("", 100)
		case '-':
			for range 64 {
				put("", keylessRun/64)
			}
		}
	}
}

// search checks the result of a search in a store with this log, and returns the bytes that it has read.
func (l *sparseLog) search(t *testing.T, s *warmlog.Store) int64 {
	t.Helper()
	return storetest.Cost(t, func() {
		found, err := s.FindByKey(t.Context(), warmlog.KeyQuery{Topic: "orders", Key: "key", Max: 1000})
		if must(t, err); !slices.Equal(found.Offsets, l.keyed) || found.More {
			t.Fatalf("found %+v, want %v", found, l.keyed)
		}
	}).Bytes
}

// skipsRuns checks that the next search reads no run of messages without keys.
func (l *sparseLog) skipsRuns(t *testing.T, s *warmlog.Store, when string) {
	t.Helper()
	if n := l.search(t, s); n > keylessRun/2 {
		t.Errorf("%s: the search reads %d bytes", when, n)
	}
}

// reopen closes the store, calls change with its paths, and opens it again.
func (l *sparseLog) reopen(t *testing.T, change func(layout.Store)) {
	t.Helper()
	must(t, l.Close())
	if change != nil {
		change(layout.Store(l.Dir()))
	}
	l.Store = storetest.Create(t, l.Dir(), l.options)
}

// truncate removes the records from the one with a number on.
func (l *sparseLog) truncate(t *testing.T, n int) {
	t.Helper()
	must(t, l.SetRole(t.Context(), getmessage.Slave))
	must(t, parts.Of(l).Truncate(t.Context(), l.all[n]))
	must(t, l.SetRole(t.Context(), getmessage.Master))
	kept, _ := slices.BinarySearch(l.keyed, l.all[n])
	l.all, l.keyed = l.all[:n], l.keyed[:kept]
}

func TestSearchSkipsLogWithoutKeys(t *testing.T) {
	for name, pattern := range map[string]string{
		"no key": "--", "before the first key": "-k", "after the last key": "k-", "between files": "kkk-k",
	} {
		t.Run(name, func(t *testing.T) { // not in parallel: the reads of the whole process count
			l := newSparseLog(t)
			beside := storetest.Open(t, l.Dir(), warmlog.Options{})
			l.add(t, pattern)
			l.skipsRuns(t, l.Store, "keys in memory")
			must(t, l.Checkpoint(t.Context()))
			l.skipsRuns(t, l.Store, "keys in files")
			beside.Bounds() // dispatches the new records
			l.skipsRuns(t, beside, "read-only beside the writer")

			l.add(t, "-")
			killed := storetest.CopyRunning(t, l.Dir())
			l.skipsRuns(t, storetest.Create(t, killed, l.options), "after a kill")
			l.reopen(t, nil)
			l.skipsRuns(t, l.Store, "reopened")
			l.add(t, "-")
			must(t, l.Close())
			l.skipsRuns(t, storetest.Open(t, l.Dir(), warmlog.Options{}), "read-only")

			// Without the state, as in a store of RocketMQ, only a search can find out where the log has no keys.
			must(t, os.Remove(layout.Store(l.Dir()).State()))
			reader := storetest.Open(t, l.Dir(), warmlog.Options{})
			l.search(t, reader)
			l.skipsRuns(t, reader, "second search without a state")
		})
	}
}

// Corrupt bytes may become a record with keys, when the operator restores the segment.
func TestSearchFindsRestoredRecordAmongThoseWithoutKeys(t *testing.T) {
	l := newSparseLog(t)
	l.add(t, "-k-")
	flip := func(paths layout.Store) { storetest.FlipInLog(t, string(paths), sparseSegment, l.keyed[0]+4) }
	l.reopen(t, func(paths layout.Store) {
		flip(paths)
		must(t, os.RemoveAll(paths.Index()))
	})
	found, err := l.FindByKey(t.Context(), warmlog.KeyQuery{Topic: "orders", Key: "key"})
	if err != nil || len(found.Offsets) > 0 {
		t.Fatalf("with the corrupt record: %+v, %v", found, err)
	}
	flip(layout.Store(l.Dir()))
	l.search(t, l.Store)
	must(t, l.Close())
	l.search(t, storetest.Open(t, l.Dir(), warmlog.Options{}))
}

// What a store knows about the parts without keys never hides a message, from the writer or from a reader beside it.
func TestSearchMissesNoKeyInSparseLog(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random, l := rand.New(rand.NewPCG(seed, 0)), newSparseLog(t)
			reader := storetest.Open(t, l.Dir(), warmlog.Options{})
			for range 60 {
				switch step := random.IntN(10); {
				case step == 0 && len(l.all) > 0:
					l.truncate(t, random.IntN(len(l.all)))
					reader.Bounds() // it notices the truncation before the log grows again
				case step == 1:
					must(t, l.Checkpoint(t.Context()))
				case step == 2:
					l.options.NoIndex = random.IntN(3) == 0
					l.reopen(t, nil)
				case step == 3:
					l.loseIndexFile(t, random)
				default:
					l.add(t, []string{"k", "..", "..k", "k.k."}[random.IntN(4)])
				}
				l.search(t, []*warmlog.Store{l.Store, reader}[random.IntN(2)])
			}
			l.search(t, storetest.Open(t, l.Dir(), warmlog.Options{}))
		})
	}
}

// loseIndexFile removes a full index file of the open store, if there is one.
func (l *sparseLog) loseIndexFile(t *testing.T, random *rand.Rand) {
	files, err := filepath.Glob(filepath.Join(layout.Store(l.Dir()).Index(), "*"))
	if must(t, err); len(files) > 1 {
		must(t, os.Remove(files[random.IntN(len(files)-1)]))
	}
}
