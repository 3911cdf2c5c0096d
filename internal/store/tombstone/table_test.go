package tombstone_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
	"github.com/warmlog/warmlog/message"
)

const topic = "orders"

var must = enginetest.Must

// at returns a tombstone.
func at(id int32, pos int64) consumequeue.Deletion {
	return consumequeue.Deletion{Topic: topic, QueueID: id, Position: pos}
}

func list(all ...consumequeue.Deletion) []consumequeue.Deletion { return all }

// fixture is the table of a writable store.
type fixture struct {
	*tombstone.Table
	t     *testing.T
	paths layout.Store
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, paths: layout.Store(t.TempDir())}
	must(t, os.MkdirAll(filepath.Dir(f.paths.Deleted()), 0o755))
	must(t, os.MkdirAll(f.paths.CommitLog(), 0o755))
	f.Table = f.open(false)
	return f
}

// inBothFormats runs a test with a file that each change replaces, and with one that is large enough for amendments.
// The tombstones that make it large belong to another topic, and have the position 50.
func inBothFormats(t *testing.T, test func(*testing.T, *fixture)) {
	t.Run("replaced", func(t *testing.T) { test(t, newFixture(t)) })
	t.Run("amended", func(t *testing.T) {
		f := newFixture(t)
		f.enlarge()
		test(t, f)
	})
}

func (f *fixture) enlarge() {
	var list []consumequeue.Deletion
	for id := range int32(200) {
		list = append(list, consumequeue.Deletion{Topic: strings.Repeat("x", 120), QueueID: id, Position: 50})
	}
	f.add(list...)
}

func (f *fixture) open(readOnly bool) *tombstone.Table {
	table, err := tombstone.Open(tombstone.Options{Paths: f.paths, ReadOnly: readOnly})
	must(f.t, err)
	return table
}

func (f *fixture) add(list ...consumequeue.Deletion) { must(f.t, f.Add(list)) }

func (f *fixture) content() []byte {
	b, err := os.ReadFile(f.paths.Deleted())
	must(f.t, err)
	return b
}

// obstruct makes all writes of the file fail until the caller calls mend.
func (f *fixture) obstruct() (mend func()) {
	dir := filepath.Dir(f.paths.Deleted())
	must(f.t, os.Rename(dir, dir+".moved"))
	must(f.t, os.WriteFile(dir, nil, 0o644))
	return func() { must(f.t, errors.Join(os.Remove(dir), os.Rename(dir+".moved", dir))) }
}

// checkList checks the tombstones of the topic in a list.
func checkList(t *testing.T, what string, list []consumequeue.Deletion, want ...consumequeue.Deletion) {
	t.Helper()
	list = slices.DeleteFunc(list, func(one consumequeue.Deletion) bool { return one.Topic != topic })
	if !slices.Equal(list, want) {
		t.Errorf("%s: %v, want %v", what, list, want)
	}
}

// check checks the tombstones that are in effect, and those that an Open after a crash would find.
func (f *fixture) check(want ...consumequeue.Deletion) {
	f.t.Helper()
	checkList(f.t, "in effect", f.List(), want...)
	checkList(f.t, "on disk", f.open(true).List(), want...)
}

func TestStoreWithoutDeletionsHasNoFile(t *testing.T) {
	f := newFixture(t)
	must(t, errors.Join(f.Add(nil), f.Truncate(0), f.Decide(0), f.Expire(logFrom(100)), f.Save()))
	_, err := os.Stat(f.paths.Deleted())
	if err == nil || f.Changes() != 0 || f.IsDeleted([]byte(topic), 0, 0) {
		t.Errorf("file: %v, changes: %d", err, f.Changes())
	}
}

func TestTombstoneHidesOnlyEarlierRecordsOfItsQueue(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		f.add(at(0, 100), at(1, 0), at(tombstone.AllQueues, 900))
		before, changes := f.Written(), f.Changes()
		f.add(at(0, 200))
		f.check(at(1, 0), at(0, 200), at(tombstone.AllQueues, 900))
		name := []byte(topic)
		if !f.IsDeleted(name, 0, 199) || f.IsDeleted(name, 0, 200) || f.IsDeleted(name, 2, 0) {
			t.Error("the tombstone does not cover exactly the records of its queue below it")
		}
		_, atZero := f.Lookup(topic, 1)
		if _, other := f.Lookup(topic, 2); !atZero || other {
			t.Errorf("the tombstone at 0 is found: %v; a missing one: %v", atZero, other)
		}
		if before.Below(topic, 0) != 100 || f.Below(topic, 0) != 200 || f.Changes() != changes+1 {
			t.Errorf("before %d, now %d, %d changes", before.Below(topic, 0), f.Below(topic, 0), f.Changes()-changes)
		}
	})
}

func TestFailedWriteChangesNothing(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		f.add(at(0, 100))
		mend := f.obstruct()
		for i, err := range []error{
			f.Add([]consumequeue.Deletion{at(1, 200)}), f.Truncate(70), f.Expire(logFrom(4096)), f.Clear(),
		} {
			if err == nil {
				t.Errorf("change %d succeeds", i)
			}
		}
		mend()
		f.check(at(0, 100))
		f.add(at(2, 300))
		f.check(at(0, 100), at(2, 300))
	})
}

func TestTruncateAndClearFollowTheLog(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		f.add(at(0, 100), at(1, 200), at(2, 300))
		must(t, f.Truncate(200))
		f.check(at(0, 100), at(1, 200), at(2, 200))
		must(t, f.Clear())
		f.check()
	})
}

// logFrom is a log that begins at a physical offset.
type logFrom int64

func (l logFrom) Min() int64       { return int64(l) }
func (logFrom) SegmentSize() int64 { return 4096 }

func TestTombstoneExpiresAfterTheFileOfItsSegment(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		f.add(at(0, 4095), at(1, 4096))
		segment := filepath.Join(f.paths.CommitLog(), layout.FileName(0))
		must(t, os.WriteFile(segment, nil, 0o644))
		must(t, f.Expire(logFrom(4096)))
		f.check(at(0, 4095), at(1, 4096))
		must(t, os.Remove(segment))
		must(t, f.Expire(logFrom(4096)))
		f.check(at(1, 4096))
	})
}

func TestLargeTableIsAmended(t *testing.T) {
	f := newFixture(t)
	f.enlarge()
	size := len(f.content())
	f.add(at(0, 100))
	if b := f.content(); len(b) != size || !bytes.HasPrefix(b, []byte(`{"version":2,`)) {
		t.Errorf("the file has %d bytes instead of %d, and begins with %.20s", len(b), size, b)
	}
	f.Table = f.open(false) // as after a kill
	f.check(at(0, 100))
}

func TestTornAmendmentIsDropped(t *testing.T) {
	f := newFixture(t)
	f.enlarge()
	before := f.content()
	f.add(at(0, 100))
	torn := f.content()
	from := bytes.LastIndexByte(torn, '|') - 30
	copy(torn[from:], before[from:])
	must(t, os.WriteFile(f.paths.Deleted(), torn, 0o644))
	f.Table = f.open(false)
	f.add(at(1, 200))
	f.check(at(1, 200))
}

func TestCorruptFileIsRefused(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		reader := f.open(true)
		f.add(at(0, 100))
		b := f.content()
		// The position in the list, or its hexadecimal form in an amendment.
		b = bytes.Replace(b, []byte(":100}"), []byte(":101}"), 1)
		b = bytes.Replace(b, fmt.Appendf(nil, "%x", ":100}"), fmt.Appendf(nil, "%x", ":101}"), 1)
		must(t, os.WriteFile(f.paths.Deleted(), b, 0o644))
		_, opened := tombstone.Open(tombstone.Options{Paths: f.paths})
		_, _, reloaded := reader.Reload(0)
		if !errors.Is(opened, message.ErrCorrupt) || !errors.Is(reloaded, message.ErrCorrupt) {
			t.Errorf("Open returns %v, Reload %v", opened, reloaded)
		}
	})
}

func TestReloadReturnsEachDecidedTombstoneOnce(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		reader := f.open(true)
		reload := func(want ...consumequeue.Deletion) {
			t.Helper()
			news, _, err := reader.Reload(0)
			must(t, err)
			checkList(t, "new", news, want...)
		}
		f.add(at(0, 200), at(1, 100))
		reload(at(1, 100), at(0, 200))
		reload()
		f.add(at(1, math.MaxInt64)) // the first step of a release up to 0.5
		reload()
		f.add(at(1, 300))
		reload(at(1, 300))
	})
}

func TestRecordIsWrittenThenAppliedThenSaved(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		var synced int64
		var err error
		f.Table, err = tombstone.Open(tombstone.Options{Paths: f.paths, Sync: func(to int64) error {
			checkList(t, "on disk before the record", f.open(true).List())
			synced = to
			return nil
		}})
		must(t, err)
		f.Expect(list(at(0, 100), at(1, 100)))
		f.Expect(list(at(0, 200)))
		must(t, f.Save())
		f.check()
		checkList(t, "new", f.Apply(list(at(0, 100), at(1, 100))), at(0, 100), at(1, 100))
		checkList(t, "new the second time", f.Apply(list(at(0, 100), at(1, 100))))
		checkList(t, "written", f.Written().List(), at(1, 100), at(0, 200))
		f.Abandon(150)
		checkList(t, "written after a truncation", f.Written().List(), at(0, 100), at(1, 100))
		must(t, f.Save())
		if f.check(at(0, 100), at(1, 100)); synced != 100 {
			t.Errorf("the log was synced up to %d", synced)
		}
	})
}

func TestOnlyTombstonesWithARecordAreAbandoned(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		f.add(at(0, 100), at(1, 300))
		f.Apply(list(at(0, 200)))
		f.Apply(list(at(0, 400), at(2, 400)))
		must(t, f.Truncate(150))
		f.Table = f.open(false)
		f.check(at(1, 150), at(0, 400), at(2, 400))
		abandoned := f.Abandoned(150)
		slices.SortFunc(abandoned, func(a, b consumequeue.Deletion) int { return int(a.QueueID - b.QueueID) })
		checkList(t, "to be taken back", abandoned, at(0, 100), at(2, 0))

		reader := f.open(true)
		must(t, f.Try(abandoned[:1]).Save())
		_, takenBack, err := reader.Reload(0)
		must(t, err)
		checkList(t, "taken back by the writer", takenBack, at(0, 100))
	})
}

func TestRecoveryCompletesAnInterruptedDeletionOfAnEarlierRelease(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		f.add(at(0, 900), at(1, math.MaxInt64)) // the first in advance, as at a slave
		must(t, f.Decide(400))
		f.check(at(1, 400), at(0, 900))
	})
}

func TestTrialReachesTheFileOnlyWhenItIsSaved(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		f.add(at(0, 100), at(1, 200))
		changes := []consumequeue.Deletion{at(0, 0), at(1, 150)}
		trial := f.Try(changes)
		f.Apply(list(at(2, 300)))
		must(t, f.Save())
		checkList(t, "in effect", f.List(), at(1, 150), at(2, 300))
		checkList(t, "on disk", f.open(true).List(), at(0, 100), at(1, 200))
		trial.Undo()
		f.check(at(0, 100), at(1, 200))
		must(t, f.Try(changes).Save())
		f.check(at(1, 150))
	})
}

func TestConcurrentDeletionsAreAllKept(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		var want []consumequeue.Deletion
		var callers sync.WaitGroup
		for id := range int32(64) {
			one := at(id, 100+int64(id))
			want = append(want, one)
			callers.Go(func() {
				f.Apply(list(one))
				err := f.Save()
				if err != nil || f.Below(topic, id) != one.Position {
					t.Errorf("queue %d is deleted below %d: %v", id, f.Below(topic, id), err)
				}
			})
		}
		callers.Wait()
		f.check(want...)
	})
}
