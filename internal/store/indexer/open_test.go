package indexer_test

import (
	"math"
	"os"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/indexer"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/rewinds"
)

// closed returns an index of 20 keys in three files, and the start that follows its clean close.
func closed(t *testing.T) (*fixture, indexer.Start) {
	f := newFixture(t)
	f.add(20)
	f.sync()
	start := indexer.Start{Indexed: f.log.Max(), RemoveFrom: math.MaxInt64, Recorded: f.Derived()}
	must(t, f.Close())
	return f, start
}

func TestOpenKeepsAnIntactIndex(t *testing.T) {
	f, start := closed(t)
	before := f.files()
	f.open(start)
	if !slices.Equal(f.files(), before) || len(f.notes)+len(f.lost) > 0 || f.Backlog().Cost > 0 {
		t.Errorf("files %+v, notes %q, lost %v", f.files(), f.notes, f.lost)
	}
}

func TestOpenRebuildsWhatTheFilesLack(t *testing.T) {
	faults := map[string]func(path string) error{
		"removed":   os.Remove,
		"truncated": func(path string) error { return os.Truncate(path, keyindex.HeaderSize+3) },
	}
	for number, file := range []string{"first", "middle", "last"} {
		for name, fault := range faults {
			for checkpoint, isRecorded := range map[string]bool{"recorded": true, "unknown": false} {
				t.Run(file+"/"+name+"/"+checkpoint, func(t *testing.T) {
					f, start := closed(t)
					if !isRecorded {
						start.Recorded = layout.Derived{}
					}
					must(t, fault(f.files()[number].Path))
					f.open(start)
					if len(f.lost) == 0 || f.lost[0] > f.offsets[7*number] || len(f.notes) == 0 {
						t.Errorf("the state gets %v, the operator %q", f.lost, f.notes)
					}
					f.checkFinds()
					f.sync()
					f.checkFiles(20)
				})
			}
		}
	}
}

func TestOpenAfterACrashAddsTheKeysSinceTheLastSync(t *testing.T) {
	for name, writesKeys := range map[string]bool{"keys in memory": false, "keys in the files": true} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.add(10)
			f.sync()
			start := indexer.Start{Indexed: f.log.Max(), RemoveFrom: f.log.Max(), Recorded: f.Derived()}
			f.add(10)
			if writesKeys { // but no checkpoint records that
				f.sync()
			}
			f.open(start)
			f.checkFiles(10)
			f.checkFinds()
			f.sync()
			f.checkFiles(20)
		})
	}
}

func TestOpenRebuildsFromTheLowestSuspectedOffset(t *testing.T) {
	f, start := closed(t)
	f.open(start)
	for _, from := range []int64{f.offsets[14], f.offsets[7], math.MaxInt64} {
		f.Suspect(from)
	}
	start.Recorded = f.Derived()
	must(t, f.Close())
	f.open(start)
	f.checkFiles(7)
	f.checkFinds()
	if from := f.Derived().CorruptFrom; from != math.MaxInt64 {
		t.Errorf("the next Open rebuilds from %d again", from)
	}
}

func TestDisabledIndexerLeavesItsKeysToALaterRun(t *testing.T) {
	f, start := closed(t)
	f.options.Disabled = true
	f.open(start)
	f.add(5)
	got, err := f.Sync(t.Context(), f.log.Max(), indexer.Pace{})
	if err != nil || got.Indexed != start.Indexed || f.isLagging() {
		t.Errorf("%+v, %v, lagging: %v; want the offset %d", got, err, f.isLagging(), start.Indexed)
	}
	must(t, f.Close())
	f.checkFiles(20)

	f.options.Disabled = false
	f.open(start)
	f.sync()
	f.checkFiles(25)
}

func TestOpenSucceedsWithoutFilesThatItCannotChange(t *testing.T) {
	f, start := closed(t)
	must(t, os.Remove(f.files()[1].Path))
	start.Lost = func(int64) error { return os.ErrPermission }
	start.End, start.Note = f.log.Max(), func(string) {}
	x := indexer.New(f.options)
	must(t, x.Open(t.Context(), start))
	if _, err := x.Sync(t.Context(), f.log.Max(), indexer.Pace{}); err == nil || !x.IsFailed() {
		t.Errorf("sync: %v, failed: %v", err, x.IsFailed())
	}
	if len(f.files()) != 2 {
		t.Errorf("files were removed before the state was lowered: %+v", f.files())
	}
}

func TestSearchSkipsRecordsWithoutKeysAlsoAfterARestart(t *testing.T) {
	f := newFixture(t)
	for range 2 {
		from := f.log.Max()
		for range 10 { // with the blanks of some segments
			f.write("")
		}
		f.collect(from)
		f.add(7)
	}
	f.sync()
	check := func(when string) {
		if found := f.find("absent"); len(found.Uncovered) > 0 {
			t.Errorf("%s, a search must read %v", when, found.Uncovered)
		}
	}
	check("at first")
	start := indexer.Start{Indexed: f.log.Max(), RemoveFrom: math.MaxInt64, Recorded: f.Derived()}
	must(t, f.Close())
	f.open(start)
	check("after a restart")
}

func TestKeylessRangesFollowTruncations(t *testing.T) {
	list := rewinds.NewList()
	var set indexer.KeylessSet
	before := list.Last()
	set.Add(keyindex.Range{From: 100, To: 200}, before)
	list.Add(rewinds.NoTruncation)
	list.Add(150)
	set.Add(keyindex.Range{From: 300, To: 400}, before) // of a search that began before the truncation
	set.Add(keyindex.Range{From: 500, To: 600}, list.Last())
	if want := (keyindex.Keyless{{From: 100, To: 150}, {From: 500, To: 600}}); !slices.Equal(set.Ranges(), want) {
		t.Errorf("%v, want %v", set.Ranges(), want)
	}
}
