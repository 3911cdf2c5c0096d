package indexer_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/indexer"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

var must = enginetest.Must

// fixture is a log with an indexer, whose files hold 7 keys each.
type fixture struct {
	*indexer.Indexer
	t       *testing.T
	log     *enginetest.Log
	options indexer.Options
	offsets []int64 // of the records of add
	notes   []string
	lost    []int64
}

func newFixture(t *testing.T, changes ...func(*indexer.Options)) *fixture {
	log := enginetest.NewLog(t)
	f := &fixture{t: t, log: log, options: indexer.Options{
		Dir: log.Paths.Index(), Records: segments.Reader{Log: log.Log, Corrupt: log.Corrupt},
		Rewinds: rewinds.NewList(), Files: mapfile.NewCache(0), Entries: 8,
		Health: health.New(health.Options{Paths: log.Paths, Log: log.Log, Clock: log.Clock, Logger: enginetest.Logger}),
	}}
	for _, change := range changes {
		change(&f.options)
	}
	f.open(indexer.Start{RemoveFrom: math.MaxInt64})
	return f
}

// open replaces the indexer without closing it, as after a kill. The replay would begin at the end of the log.
func (f *fixture) open(start indexer.Start) {
	start.End, start.QueueFileSize = f.log.Max(), 80
	start.Progress = func(int64, int64) {}
	start.Note = func(line string) { f.notes = append(f.notes, line) }
	start.Lost = func(from int64) error {
		f.lost = append(f.lost, from)
		return nil
	}
	x := indexer.New(f.options)
	must(f.t, x.Open(f.t.Context(), start))
	f.t.Cleanup(func() { _ = x.Close() }) // the test may have closed it, or removed its files
	f.Indexer = x
}

// write appends a record with some keys to the log, and returns its physical offset.
func (f *fixture) write(keys string) int64 {
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	m := message.Message{Topic: enginetest.Topic, Keys: keys, Body: make([]byte, 1000), BornHost: host}
	records := []commitlog.Record{{Data: message.AppendRecord(nil, &m, host, false), Queue: &f.log.Next[0]}}
	must(f.t, f.log.Appender.Append(records, f.log.Now.UnixMilli()))
	return records[0].Offset
}

// collect passes the records from a physical offset on to the indexer, in one step.
func (f *fixture) collect(from int64) {
	must(f.t, f.Collect(func(keys indexer.Collector) error {
		return f.options.Records.Read(f.t.Context(), from, f.log.Max(), func(v *message.View, _ int64) error {
			keys.Add(v)
			return nil
		}, nil)
	}))
}

// add appends and collects n records. The key of each is its number.
func (f *fixture) add(n int) {
	from := f.log.Max()
	for range n {
		f.offsets = append(f.offsets, f.write(fmt.Sprint(len(f.offsets))))
	}
	f.collect(from)
}

// sync syncs the keys of the whole log.
func (f *fixture) sync() {
	f.t.Helper()
	if got, err := f.Sync(f.t.Context(), f.log.Max(), indexer.Pace{}); err != nil || got.Indexed != f.log.Max() {
		f.t.Fatalf("%+v, %v, want the offset %d", got, err, f.log.Max())
	}
}

func (f *fixture) files() []keyindex.File {
	files, _, err := keyindex.New(f.options.Dir, nil).Files()
	must(f.t, err)
	return files
}

// checkFiles checks that the files are intact, and have n keys.
func (f *fixture) checkFiles(n int) {
	f.t.Helper()
	checker, err := keyindex.New(f.options.Dir, nil).NewChecker(func(e *message.CorruptionError) { f.t.Error(e) })
	must(f.t, err)
	defer checker.Close()
	must(f.t, f.options.Records.Read(f.t.Context(), f.log.Min(), f.log.Max(), func(v *message.View, _ int64) error {
		checker.Record(v)
		return nil
	}, nil))
	if s := checker.Finish(false); s.Entries != int64(n) {
		f.t.Fatalf("the files have %+v, want %d keys", s, n)
	}
}

func (f *fixture) find(key string) keyindex.Result {
	query := keyindex.Query{
		Topic: enginetest.Topic, Key: key, LogMin: f.log.Min(), LogEnd: f.log.Max(),
		Buffered: f.Buffered(), Keyless: f.Keyless().Ranges(),
	}
	found, err := keyindex.New(f.options.Dir, nil).Find(f.t.Context(), query, &indexer.Records{Log: f.log.Log})
	must(f.t, err)
	return found
}

// checkFinds checks that files and buffer together have the key of each record of add.
func (f *fixture) checkFinds() {
	f.t.Helper()
	for n, off := range f.offsets {
		if found := f.find(fmt.Sprint(n)); !slices.Equal(found.Offsets, []int64{off}) {
			f.t.Fatalf("key %d: %+v, want the offset %d", n, found, off)
		}
	}
}

func (f *fixture) isLagging() bool { return f.options.Health.IsSet(health.IndexLagging, f.options.Dir) }

func TestKeysStayInMemoryUntilASync(t *testing.T) {
	f := newFixture(t)
	if got, err := f.Sync(t.Context(), 0, indexer.Pace{}); err != nil || !got.Keyless {
		t.Errorf("empty log: %+v, %v", got, err)
	}
	f.add(20)
	f.checkFiles(0)
	f.checkFinds()
	if backlog := f.Backlog(); backlog.Synced != 0 || backlog.Cost == 0 {
		t.Errorf("before the sync: %+v", backlog)
	}

	got, err := f.Sync(t.Context(), f.log.Max(), indexer.Pace{})
	if want := (indexer.Synced{Indexed: f.log.Max()}); err != nil || got != want {
		t.Errorf("with keys: %+v, %v, want %+v", got, err, want)
	}
	f.checkFiles(20)
	f.checkFinds()
	if backlog := f.Backlog(); backlog != (indexer.Backlog{Synced: f.log.Max()}) {
		t.Errorf("after the sync: %+v", backlog)
	}
	if d := f.Derived(); d.FirstKey != 0 || d.LastKey != f.offsets[19] || d.QueueFileSize != 80 {
		t.Errorf("the checkpoint gets %+v", d)
	}
}

func TestCloseWritesTheCollectedKeys(t *testing.T) {
	f := newFixture(t)
	f.add(10)
	must(t, f.Close())
	f.checkFiles(10)
}

func TestIndexerOfAReadOnlyStoreTouchesNoFile(t *testing.T) {
	dir := t.TempDir() + "/index"
	x := indexer.New(indexer.Options{Dir: dir})
	x.Suspect(7)
	must(t, x.Close())
	if _, err := os.Stat(dir); err == nil || x.IsFailed() || x.Derived() != (layout.Derived{}) {
		t.Errorf("directory: %v, failed: %v, files: %+v", err, x.IsFailed(), x.Derived())
	}
}

func TestSyncContinuesAfterAnError(t *testing.T) {
	errFault := errors.New("fault")
	for name, fail := range map[string]func(f *fixture, refusal *error) indexer.Pace{
		"no space": func(_ *fixture, refusal *error) indexer.Pace {
			*refusal = errFault
			return indexer.Pace{}
		},
		"no space for skipped keys": func(f *fixture, refusal *error) indexer.Pace {
			must(f.t, f.Reindex(f.offsets[2], f.log.Max()))
			*refusal = errFault
			return indexer.Pace{}
		},
		"write-back": func(*fixture, *error) indexer.Pace {
			return indexer.Pace{WriteBack: func([]string) error { return errFault }}
		},
	} {
		t.Run(name, func(t *testing.T) {
			var refusal error
			f := newFixture(t, func(o *indexer.Options) { o.MayGrow = func(int64) error { return refusal } })
			f.add(5)
			f.sync()
			f.add(5)
			_, err := f.Sync(t.Context(), f.log.Max(), fail(f, &refusal))
			if !errors.Is(err, errFault) || f.Backlog() != (indexer.Backlog{}) {
				t.Errorf("%v; the next sync may be put off: %+v", err, f.Backlog())
			}
			f.add(5)
			refusal = nil
			f.sync()
			f.checkFiles(15)
			f.checkFinds()
		})
	}
}

// A sync that stops early leaves the remaining keys to the next one, including those of records that arrive during it.
func TestLateSyncContinuesInTheNext(t *testing.T) {
	const step = 3
	f := newFixture(t)
	f.add(4 * step)
	must(t, f.Reindex(0, f.log.Max()))
	for indexed := step; indexed <= 3*step; indexed += step {
		read := 0
		got, err := f.Sync(t.Context(), f.log.Max(), indexer.Pace{IsLate: func() bool {
			if read++; read == 1 {
				f.add(1)
			}
			return read > step
		}})
		if err != nil || got.Indexed != f.offsets[indexed] || !f.isLagging() {
			t.Fatalf("%+v, %v, lagging: %v; want the offset %d", got, err, f.isLagging(), f.offsets[indexed])
		}
		f.checkFiles(indexed)
	}
	f.sync()
	f.checkFiles(len(f.offsets))
	if f.isLagging() {
		t.Error("the index still lags")
	}
}

const keysPerRecord = 1400

// addManyKeys appends and collects records with more than n keys in all, and returns that number.
func (f *fixture) addManyKeys(n int) (keys int) {
	from := f.log.Max()
	for ; keys <= n; keys += keysPerRecord {
		f.write(strings.Repeat("k ", keysPerRecord))
	}
	f.collect(from)
	return keys
}

func largeFiles(o *indexer.Options) { o.Entries = 4 << 20 }

func (f *fixture) keysInFiles() (n int) {
	for _, file := range f.files() {
		n += int(file.Header.Keys())
	}
	return n
}

func TestLoopWritesAFullBufferWithoutStoppingCollectors(t *testing.T) {
	long.Slow(t)
	writing, release := make(chan struct{}), make(chan struct{})
	block := sync.OnceFunc(func() {
		close(writing)
		<-release
	})
	f := newFixture(t, largeFiles, func(o *indexer.Options) {
		o.MayGrow = func(int64) error { block(); return nil }
	})
	ctx, cancel := context.WithCancel(t.Context())
	var loop sync.WaitGroup
	loop.Go(func() { f.WriteLoop(ctx) })
	keys := f.addManyKeys(512 << 10)
	waitfor.Receive(t, "the write", writing)
	waitfor.Return(t, "a step and its searches", func() {
		f.add(3)
		f.checkFinds()
	})
	close(release)
	waitfor.Equal(t, "the keys in the files", keys, f.keysInFiles)
	cancel()
	waitfor.Return(t, "the end of the loop", loop.Wait)
	f.checkFinds()
	if dirty := f.TakeDirty(true); len(dirty) != 1 || f.isLagging() {
		t.Errorf("dirty files %q, lagging: %v", dirty, f.isLagging())
	}
}

func TestKeysBeyondTheLimitAreTakenFromTheLog(t *testing.T) {
	long.Slow(t)
	f := newFixture(t, largeFiles)
	keys := f.addManyKeys(2 << 20)
	f.add(3)
	found := f.find("0")
	isUncovered := slices.ContainsFunc(found.Uncovered, func(r keyindex.Range) bool {
		return r.From <= f.offsets[0] && r.To == f.log.Max()
	})
	if len(found.Offsets) > 0 || !isUncovered || !f.isLagging() || f.options.Health.Restrictions() != nil {
		t.Errorf("a skipped key: %+v, conditions %v", found, f.options.Health.Conditions())
	}
	f.sync()
	f.checkFinds()
	if f.keysInFiles() != keys+3 || f.isLagging() {
		t.Errorf("%d keys, want %d; lagging: %v", f.keysInFiles(), keys+3, f.isLagging())
	}
}

func TestReplayWritesAFullBufferItself(t *testing.T) {
	long.Slow(t)
	f := newFixture(t, largeFiles)
	for range 512<<10/keysPerRecord + 1 {
		f.write(strings.Repeat("k ", keysPerRecord))
	}
	must(t, f.options.Records.Read(t.Context(), 0, f.log.Max(), func(v *message.View, _ int64) error {
		return f.Replay(v)
	}, nil))
	if n := f.keysInFiles(); n < 512<<10 {
		t.Errorf("the files have %d keys", n)
	}
}

func TestTruncationRemovesKeysFromFilesAndMemory(t *testing.T) {
	for _, kept := range []int{0, 3, 7, 10, 12} {
		t.Run(fmt.Sprint(kept), func(t *testing.T) {
			f := newFixture(t)
			f.add(10)
			f.sync()
			f.add(5)
			off := f.offsets[kept]
			cut, err := segments.Files{Log: f.log.Log, Paths: f.log.Paths, Clock: f.log.Clock}.PrepareTruncation(off)
			must(t, err)
			must(t, f.Exclusive(func(x indexer.Exclusive) error {
				must(t, f.log.Appender.Truncate(t.Context(), off, cut.Commit))
				f.options.Rewinds.Add(off)
				return x.Truncate(off)
			}))
			f.offsets = f.offsets[:kept]
			f.write("") // the new keys get other offsets than the removed ones
			f.collect(off)
			f.add(4)
			f.checkFinds()
			f.sync()
			f.checkFiles(kept + 4)
		})
	}
}

func TestExpireDeletesOnlyFilesBelowTheLog(t *testing.T) {
	f := newFixture(t)
	f.add(20)
	f.sync()
	must(t, f.log.Appender.Commit(t.Context(), f.log.Max()))
	for f.log.Min() <= f.offsets[7] {
		_, err := f.log.RemoveFirst()
		must(t, err)
	}
	must(t, f.Expire())
	if files := f.files(); len(files) != 2 || files[0].Header.BeginOffset != f.offsets[7] {
		t.Errorf("left are %+v", files)
	}
}
