package backlogcache_test

import (
	"iter"
	"os"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestLaggingGroupReadsOnlyItsOwnBytes(t *testing.T) {
	f := newLagging(t, warmlog.Options{})
	if size := f.checkSize(); size > f.end()/topics {
		t.Errorf("the cache has %d bytes of a log of %d", size, f.end())
	}
	f.restart(nothing)
	f.expectShare("billing", 0, most, 1)
	if read := f.stats().ReadBytes; read > 2*horizon {
		t.Errorf("%d bytes of the log were read", read)
	}
	f.expectShare("newcomer", 0, 0, 0)
	f.expectShare("billing", 1, 0, 0)
	f.expectShare("", 0, most, 1)
}

// The queues share their blocks, and the memory holds the blocks of one run, but not those of two.
func TestManyQueuesReadEachBlockOnce(t *testing.T) {
	const many, each, budget = 100, 8, 512 << 10
	f := newFixture(t, warmlog.Options{ReadAheadBytes: budget})
	f.move("billing", 0, 0)
	for i := range many * each {
		_, err := f.store.Put(t.Context(), warmlog.PutOptions{},
			storetest.Message(topic(0), int32(i%many), int64(i/many), body), storetest.Message("other", 0, 0, 4*body))
		must(t, err)
	}
	// This takes the backlog away from the end of the log.
	_, err := f.store.Append(t.Context(), storetest.Message("other", 0, 0, segment*3/4))
	must(t, err)
	step(t, f.store)
	f.restart(nothing)
	var next [many]int64
	var b getmessage.Batch
	defer b.Release()
	read := storetest.Cost(t, func() {
		for i := range many * each { // in the order of the log, as Consume reads
			if id := i % many; next[id] <= int64(i/many) {
				r := getmessage.Request{Group: "billing", Topic: topic(0), QueueID: int32(id), Offset: next[id]}
				must(t, f.store.Get(t.Context(), &r, &b))
				next[id] = b.NextOffset
			}
		}
	})
	if st := f.stats(); st.CacheHitBytes < st.CacheBytes/2 || read.Bytes-st.ReadBytes > 2*st.CacheBytes {
		t.Errorf("%d bytes were read: %+v", read.Bytes, st)
	}
}

func TestCopiesAreMadeWithoutACall(t *testing.T) {
	f := newFixture(t, warmlog.Options{})
	f.move("billing", 0, 0)
	for offset := range int64(200) {
		_, err := f.store.Put(t.Context(), warmlog.PutOptions{}, round(offset)...)
		must(t, err)
	}
	waitfor.AtLeast(t, "the copies", (f.end()-2*horizon)/topics, func() int64 { return f.stats().CacheBytes })
}

func TestNothingIsWrittenWithoutNeed(t *testing.T) {
	storetest.Each(t, map[string]func(*fixture){
		"no group":                   func(*fixture) {},
		"a group that keeps up":      func(f *fixture) { f.move("billing", upToDate, 0) },
		"a group with the whole log": func(f *fixture) { f.move("audit", 0, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9) },
		"most of the log, behind in one topic": func(f *fixture) {
			f.move("audit", upToDate, 1, 2, 3, 4, 5, 6)
			f.move("audit", 0, 0)
		},
		"switched off": func(f *fixture) {
			f.options.BacklogCacheBytes = -1
			f.restart(nothing)
			f.move("billing", 0, 0)
		},
		"a group that keeps up with one queue": func(f *fixture) {
			f.options.Retention.Readers = storetest.StuckAt(topic(0), 0, map[string]int64{"billing": upToDate})
			f.restart(nothing)
		},
		"paused retention": func(f *fixture) {
			f.options.PauseRetention = true
			f.options.Retention.Readers = func(string, int32) iter.Seq2[string, int64] {
				f.Error("Readers was called before ResumeRetention")
				return nil
			}
			f.restart(nothing)
		},
	}, func(t *testing.T, prepare func(*fixture)) {
		f := newFixture(t, warmlog.Options{})
		prepare(f)
		f.fill(4)
		if written := f.stats().CacheWrittenBytes; written != 0 || len(f.files()) > 0 {
			t.Errorf("%d bytes were written to %v", written, f.files())
		}
	})
}

func TestGroupWithOneOffsetLagsInAllQueuesOfItsTopic(t *testing.T) {
	f := newFixture(t, warmlog.Options{})
	f.options.Retention.Readers = storetest.StuckAt(topic(0), 0, map[string]int64{"billing": 0})
	f.restart(nothing)
	f.fill(8)
	// The group reads one queue to its end before it begins the other.
	f.options.Retention.Readers = storetest.StuckAt(topic(0), 0, map[string]int64{"billing": upToDate})
	f.restart(nothing)
	step(t, f.store)
	f.expectShare("billing", 0, most, 1)
}

func TestGroupsOfOneTopicShareTheirCopies(t *testing.T) {
	f := newFixture(t, warmlog.Options{})
	f.move("shipping", 0, 0, 1)
	f.lag()
	if size := f.checkSize(); size > 2*f.end()/topics {
		t.Errorf("the cache has %d bytes of a log of %d", size, f.end())
	}
	f.restart(nothing)
	f.expectShare("billing", 0, most, 1)
	f.expectShare("shipping", 0, most, 1)
	f.expectShare("shipping", 1, most, 1)
}

// The names sort the wrong way round, so only the activity can put the groups into their order.
func TestQuarterGoesToTheGroupThatWasActiveLast(t *testing.T) {
	f := newFixture(t, warmlog.Options{})
	f.move("abandoned", 0, 0, 1)
	f.move("stopped", upToDate, 2, 3)
	f.fill(2)
	f.move("stopped", f.rounds, 2, 3)
	f.fill(14)
	if written := f.stats().CacheWrittenBytes; written > f.end()/4 {
		t.Errorf("%d bytes were written for a log of %d", written, f.end())
	}
	f.restart(nothing)
	f.expectShare("stopped", 2, most, 1)
	f.expectShare("abandoned", 0, 0.05, 0.5)
}

func TestLimitGoesToTheGroupThatWasActiveLast(t *testing.T) {
	const limit = 600 << 10
	f := newFixture(t, warmlog.Options{BacklogCacheBytes: limit})
	f.move("stopped", upToDate, 1)
	f.lag()
	f.restart(nothing)
	f.expectShare("billing", 0, 0.6, 0.8)
	f.move("stopped", f.rounds, 1)
	f.fill(8)
	if size := f.checkSize(); size > limit {
		t.Errorf("the cache has %d bytes", size)
	}
	f.restart(nothing)
	f.expectShare("billing", 0, 0, 0.03)
	f.expectShare("stopped", 1, 0.25, 0.4)
}

func TestSmallLimitGetsSmallRuns(t *testing.T) {
	f := newFixture(t, warmlog.Options{BacklogCacheBytes: segment / topics / 2})
	f.options.Memory.Bytes = 2 * segment // a whole range would have twice the limit
	f.restart(nothing)
	f.lag()
}

func TestCopiesGoWhenTheirGroupsHavePassedThem(t *testing.T) {
	f := newFixture(t, warmlog.Options{})
	f.move("shipping", 0, 0)
	f.move("audit", 0, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9) // which has no copies, and so keeps none
	whole := f.lag().checkSize()
	for _, next := range []struct {
		group     string
		offset    int64
		low, high int64
	}{
		{"billing", upToDate, whole, whole},
		{"shipping", f.rounds / 2, whole / 3, whole * 2 / 3},
		{"shipping", f.rounds, 0, 0},
	} {
		f.move(next.group, next.offset, 0)
		step(t, f.store)
		if size := f.checkSize(); size < next.low || size > next.high {
			t.Errorf("%+v: the cache has %d bytes", next, size)
		}
	}
}

func TestTrimmedAndDeletedMessagesKeepNoCopies(t *testing.T) {
	storetest.Each(t, map[string]func(*fixture){
		"trim": func(f *fixture) {
			for id := range int32(queues) {
				must(f, f.store.Trim(f.Context(), topic(0), id, f.rounds))
			}
		},
		"deletion": func(f *fixture) { must(f, f.store.DeleteTopic(f.Context(), topic(0))) },
	}, func(t *testing.T, remove func(*fixture)) {
		f := newFixture(t, warmlog.Options{})
		f.move("billing", upToDate, 1)
		remove(f.lag())
		step(t, f.store)
		if size := f.checkSize(); size != 0 {
			t.Errorf("the cache has %d bytes", size)
		}
	})
}

func TestCopiesGoWithTheirSegment(t *testing.T) {
	f := newLagging(t, warmlog.Options{Retention: warmlog.Retention{MaxBytes: 2 * segment}})
	whole := f.checkSize()
	must(t, f.store.Checkpoint(t.Context()))
	deleted, err := f.store.Retain(t.Context())
	must(t, err)
	if size, want := f.checkSize(), whole-int64(len(deleted))*segment/(topics+1); len(deleted) == 0 || size > want {
		t.Errorf("%d segments have gone, and %d bytes of %d stay", len(deleted), size, whole)
	}
	f.restart(nothing)
	f.expectShare("billing", 0, 0.4, 1) // of a log of two segments
}

func TestEvictedRecordsAreNotReadForTheCache(t *testing.T) {
	f := newFixture(t, warmlog.Options{PauseRetention: true})
	f.move("billing", 0, 0)
	f.fill(4)
	f.options.PauseRetention = false
	f.options.Memory.Bytes = 4 * horizon // so the next run examines the whole log
	f.restart(nothing)
	storetest.LoadEvery(t, f.dir, 16<<10, 2*segment)
	before := storetest.ResidencyOf(t, f.dir)
	f.fill(1)
	for path, runs := range storetest.ResidencyOf(t, f.dir) {
		if path == f.store.Segments()[0].File && len(runs) != len(before[path]) {
			t.Errorf("%s has %d resident parts, and had %d", path, len(runs), len(before[path]))
		}
	}
	f.fill(7)
	f.restart(nothing)
	f.expectShare("billing", 0, 0.3, 0.6) // from a mixture of copies and holes
}

func TestCopiesBeginEarlierIfTheKernelEvictsEarlier(t *testing.T) {
	f := newFixture(t, warmlog.Options{Durability: warmlog.Flushed})
	storetest.NeedEviction(t, f.dir)
	f.options.Memory.Bytes = 1 << 30
	f.restart(nothing)
	f.move("billing", 0, 0)
	put := func(n int64) {
		for end := f.rounds + n; f.rounds < end; f.rounds++ {
			_, err := f.store.Put(t.Context(), warmlog.PutOptions{}, round(f.rounds)...)
			must(t, err)
		}
		step(t, f.store)
	}
	if put(300); f.stats().CacheWrittenBytes != 0 {
		t.Fatal("records were copied although the page cache has room for all")
	}
	storetest.EvictOpenLog(t, f.store, 0, segment)
	if put(1); f.checkSize() == 0 {
		t.Error("nothing was copied after the first eviction")
	}

	// Between two bursts of evictions, all pages near the end of the log are resident.
	_, err := os.ReadFile(f.store.Segments()[0].File)
	must(t, err)
	written := f.stats().CacheWrittenBytes
	if put(300); f.stats().CacheWrittenBytes == written {
		t.Error("the copies have stopped, so the next burst would evict records that have none")
	}
}
