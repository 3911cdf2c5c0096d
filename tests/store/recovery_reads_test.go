package store_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/offline"
)

var recoveryScale = flag.Int("recovery.scale", 1, "multiplies the log of TestRecoveryReadsTheLogAtMostTwice")

// A wideStore has this many queues of the topic "orders". Each has a message in each round, and so at least
// one in each part of the log.
const (
	wideQueues = 200
	wideRounds = 6
)

// wideStore is a closed store with many queues.
type wideStore struct {
	layout.Store
	options warmlog.Options
	places  [wideRounds][wideQueues]warmlog.Appended
	// early is a copy that a kill has left. Its last checkpoint precedes all messages of "orders".
	early layout.Store
}

func newWideStore(t *testing.T) *wideStore {
	w := &wideStore{Store: layout.Store(t.TempDir())}
	w.options = warmlog.Options{SegmentSize: 1 << 20, QueueFileSize: 4 * consumequeue.EntrySize, IndexEntries: 4000}
	s := storetest.Create(t, string(w.Store), w.options)
	var next int64
	fill := func() { // more than a segment
		for range 5 * *recoveryScale {
			m := storetest.Message("bulk", 0, next, 250<<10)
			m.Keys = fmt.Sprint("k", next)
			_, err := s.Append(t.Context(), m)
			must(t, err)
			next++
		}
	}
	storetest.Append(t, s, "old", 0, 0, 1)
	fill()
	fill()
	must(t, s.Checkpoint(t.Context()))
	w.early = layout.Store(storetest.CopyRunning(t, string(w.Store)))
	for round := range wideRounds {
		for id := range int32(wideQueues) {
			var err error
			w.places[round][id], err = s.Append(t.Context(), storetest.Message("orders", id, int64(round), 50))
			must(t, err)
		}
		fill()
	}
	must(t, s.DeleteTopic(t.Context(), "bulk")) // or the checks of its small files would read half of its records
	must(t, s.Close())
	return w
}

func (w *wideStore) copy(t *testing.T) *wideStore {
	copied := *w
	copied.Store = layout.Store(t.TempDir())
	must(t, os.CopyFS(string(copied.Store), os.DirFS(string(w.Store))))
	return &copied
}

// wideDamage changes the files of a store.
type wideDamage func(*testing.T, *wideStore)

// inEachQueue changes the directory of each queue of "orders".
func inEachQueue(change func(dir string) error) wideDamage {
	return func(t *testing.T, w *wideStore) {
		for id := range int32(wideQueues) {
			must(t, change(consumequeue.Dir(w.ConsumeQueue(), "orders", id)))
		}
	}
}

// inEachFile changes a file of each queue of "orders". The first has the messages of four rounds.
func inEachFile(number int64, change func(path string) error) wideDamage {
	return inEachQueue(func(dir string) error {
		return change(filepath.Join(dir, layout.FileName(number*4*consumequeue.EntrySize)))
	})
}

func withoutPath(path func(layout.Store) string) wideDamage {
	return func(t *testing.T, w *wideStore) { must(t, os.RemoveAll(path(w.Store))) }
}

func withoutTables(t *testing.T, w *wideStore) {
	must(t, os.Remove(w.QueueTable(0)))
	must(t, os.Remove(w.QueueTable(1)))
}

// killedInCheckpoint leaves the files of all queues, with the checkpoint from before "orders".
func killedInCheckpoint(t *testing.T, w *wideStore) {
	for _, path := range []func(layout.Store) string{
		layout.Store.State, layout.Store.Checkpoint, layout.Store.Abort,
		func(s layout.Store) string { return s.QueueTable(0) }, func(s layout.Store) string { return s.QueueTable(1) },
	} {
		b, err := os.ReadFile(path(w.early))
		must(t, err)
		must(t, os.WriteFile(path(w.Store), b, 0o644))
	}
}

// corruptRound corrupts the magic numbers of the records of a round.
func corruptRound(round int) wideDamage {
	return func(t *testing.T, w *wideStore) {
		for _, at := range w.places[round] {
			within := at.PhysicalOffset % w.options.SegmentSize
			storetest.Flip(t, filepath.Join(w.CommitLog(), layout.FileName(at.PhysicalOffset-within)), within+5, 3)
		}
	}
}

func withoutFirstSegments(t *testing.T, w *wideStore) {
	for base := int64(0); base <= w.places[0][wideQueues-1].PhysicalOffset; base += w.options.SegmentSize {
		must(t, os.Remove(filepath.Join(w.CommitLog(), layout.FileName(base))))
	}
}

// readAllQueues reads all queues of "orders" with 64 readers at once. Each must have a number of messages.
func readAllQueues(t *testing.T, s *warmlog.Store, want int) {
	const readers = 64
	var all sync.WaitGroup
	for first := range int32(readers) {
		all.Go(func() {
			for id := first; id < wideQueues; id += readers {
				got := 0
				for v, err := range s.Messages(t.Context(), "orders", id, 0) {
					if err == nil && storetest.Check(v, "orders", id, v.QueueOffset()) == nil {
						got++
					}
				}
				if _, end, err := s.QueueBounds(t.Context(), "orders", id); got != want || end != wideRounds {
					t.Errorf("queue %d has %d messages and ends at %d, %v; want %d", id, got, end, err, want)
				}
			}
		})
	}
	all.Wait()
}

// Open and the first reads of all queues together read the log at most twice, whatever is missing. A repair also
// verifies the log, and opens the store a second time.
func TestRecoveryReadsTheLogAtMostTwice(t *testing.T) {
	long.Slow(t)
	var (
		noState       = withoutPath(layout.Store.State)
		noIndex       = withoutPath(layout.Store.Index)
		noQueues      = withoutPath(layout.Store.ConsumeQueue)
		noDirectories = inEachQueue(os.RemoveAll)
		noFirstFiles  = inEachFile(0, os.Remove)
		noLastFiles   = inEachFile(1, os.Remove)
		cutFiles      = inEachFile(1, func(path string) error { return os.Truncate(path, 7) })
		noise         = inEachFile(0, func(path string) error {
			return os.WriteFile(path, storetest.Body(path, 0, 0, 4*consumequeue.EntrySize), 0o644)
		})
	)
	type damages = []wideDamage
	original := newWideStore(t)
	for name, row := range map[string]struct {
		damages damages
		lost    int // messages of each queue
	}{
		"new queues after a kill":          {damages{killedInCheckpoint}, 0},
		"new queues, no table":             {damages{killedInCheckpoint, withoutTables}, 0},
		"no directories":                   {damages{noDirectories}, 0},
		"no directories, no index":         {damages{noDirectories, noIndex}, 0},
		"no directories, no state":         {damages{noDirectories, noState}, 0},
		"no directories, segments expired": {damages{noDirectories, withoutFirstSegments}, 1},
		"no queues, no index, no state":    {damages{noQueues, noIndex, noState}, 0},
		"no first files":                   {damages{noFirstFiles}, 0},
		"no first files, no table":         {damages{noFirstFiles, withoutTables}, 0},
		"no files, no table, no index":     {damages{noFirstFiles, noLastFiles, withoutTables, noIndex}, 0},
		"cut files":                        {damages{cutFiles}, 0},
		"cut files, no table, no state":    {damages{cutFiles, withoutTables, noState}, 0},
		"noise in files":                   {damages{noise}, 0},
		"gaps":                             {damages{corruptRound(2), noQueues}, 1},
		"gaps before the last messages":    {damages{corruptRound(wideRounds - 2), noQueues}, 1},
		"corrupt last messages":            {damages{corruptRound(wideRounds - 1), noQueues}, 1},
	} {
		// measure checks the bytes that a use of the damaged store reads, in passes over its log.
		measure := func(t *testing.T, passes int64, use func(*wideStore) *warmlog.Store) {
			w := original.copy(t)
			for _, damage := range row.damages {
				damage(t, w)
			}
			var s *warmlog.Store
			opening := storetest.Cost(t, func() { s = use(w) })
			reading := storetest.Cost(t, func() { readAllQueues(t, s, wideRounds-row.lost) })
			read := opening.Bytes
			// A writer examines the segment around each corrupt record that a reader meets, to have it repaired. The
			// read-only store shows what the queues themselves read.
			examines := len(s.Corruptions()) > 0 && !w.options.ReadOnly
			if !examines {
				read += reading.Bytes
			}
			begin, end := s.Bounds()
			t.Logf("read %.1f times the log of %d MiB", float64(read)/float64(end-begin), (end-begin)>>20)
			const perQueue = 16 << 10 // its files, its messages, and a block at each corrupt record
			limit := passes*(end-begin) + wideQueues*perQueue
			if examines {
				limit += wideQueues * 256 << 10 // it also begins with that in the background, however long the log is
			}
			if read > limit {
				t.Errorf("read %d bytes, want at most %d", read, limit)
			}
		}
		t.Run(name+"/writable", func(t *testing.T) {
			measure(t, 2, func(w *wideStore) *warmlog.Store {
				w.options.CheckBytes = 1 // as in a log of many GiB
				return storetest.Create(t, string(w.Store), w.options)
			})
		})
		isUsual := name == "no directories" || name == "cut files" || name == "gaps"
		t.Run(name+"/read-only", func(t *testing.T) {
			if !isUsual {
				long.Strict(t)
			}
			measure(t, 2, func(w *wideStore) *warmlog.Store {
				w.options.ReadOnly = true
				return storetest.Open(t, string(w.Store), w.options)
			})
		})
		t.Run(name+"/repair", func(t *testing.T) {
			if !isUsual {
				long.Strict(t)
			}
			measure(t, 4, func(w *wideStore) *warmlog.Store {
				w.options.AcceptLoss = true
				_, err := offline.Repair(t.Context(), string(w.Store), w.options, false)
				must(t, err)
				return storetest.Create(t, string(w.Store), w.options)
			})
		})
	}
}
