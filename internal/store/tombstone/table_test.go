package tombstone_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/warmlog/warmlog/consumequeue"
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

func queues(ids ...int32) (names []consumequeue.Named) {
	for _, id := range ids {
		names = append(names, consumequeue.Named{Topic: topic, ID: id})
	}
	return names
}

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
	must(t, errors.Join(f.Add(nil), f.Truncate(0), f.Decide(0), f.Expire(logFrom(100)), f.Seal()))
	_, err := os.Stat(f.paths.Deleted())
	if err == nil || f.Changes() != 0 || f.Set() == nil || f.IsDeleted([]byte(topic), 0, 0) {
		t.Errorf("file: %v, changes: %d, set: %v", err, f.Changes(), f.Set())
	}
}

func TestTombstoneHidesOnlyEarlierRecordsOfItsQueue(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		f.add(at(0, 100), at(1, 0), at(tombstone.AllQueues, 900))
		before, changes := f.Set(), f.Changes()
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

func TestLargeTableIsAmendedUntilItIsSealed(t *testing.T) {
	f := newFixture(t)
	f.enlarge()
	size := len(f.content())
	f.add(at(0, 100))
	if b := f.content(); len(b) != size || !bytes.HasPrefix(b, []byte(`{"version":2,`)) {
		t.Errorf("the file has %d bytes instead of %d, and begins with %.20s", len(b), size, b)
	}
	f.Table = f.open(false) // as after a kill
	must(t, f.Seal())
	if b := f.content(); !bytes.HasPrefix(b, []byte(`{"version":1,`)) {
		t.Errorf("the sealed file begins with %.20s", b)
	}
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
		_, reloaded := reader.Reload()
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
			news, err := reader.Reload()
			must(t, err)
			checkList(t, "new", news, want...)
		}
		f.add(at(0, 200), at(1, 100))
		reload(at(1, 100), at(0, 200))
		reload()
		x := f.BeginDeletion()
		defer x.End()
		must(t, x.Announce(queues(1)))
		reload()
		x.Apply(300)
		must(t, x.Complete())
		reload(at(1, 300))
	})
}

func TestDeletionIsOnDiskBeforeItTakesEffect(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		f.add(at(0, 100))
		x := f.BeginDeletion()
		defer x.End()
		must(t, x.Announce(queues(0, 1)))
		must(t, x.Announce(queues(1, 2)))
		checkList(t, "in effect", f.List(), at(0, 100))
		checkList(t, "on disk", f.open(true).List(), at(0, 100), at(1, math.MaxInt64), at(2, math.MaxInt64))
		checkList(t, "applied", x.Apply(300), at(1, 300), at(2, 300))
		checkList(t, "in effect", f.List(), at(0, 100), at(1, 300), at(2, 300))
		must(t, x.Complete())
		f.check(at(0, 100), at(1, 300), at(2, 300))
	})
}

func TestAbandonedDeletionIsTakenBack(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		f.add(at(0, 100))
		x := f.BeginDeletion()
		defer x.End()
		must(t, errors.Join(x.Announce(queues(0, 1)), x.Complete()))
		f.check(at(0, 100))
	})
}

// Only a failed Complete ends the store.
func TestDeletionThatCannotBeAnnouncedNeedsNoWrite(t *testing.T) {
	f := newFixture(t)
	x := f.BeginDeletion()
	defer x.End()
	mend := f.obstruct()
	if announced, completed := x.Announce(queues(0)), x.Complete(); announced == nil || completed != nil {
		t.Errorf("Announce returns %v, Complete %v", announced, completed)
	}
	mend()
	f.check()
}

func TestRecoveryCompletesAnInterruptedDeletion(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		f.add(at(0, 900)) // in advance, as at a slave
		x := f.BeginDeletion()
		must(t, x.Announce(queues(1)))
		x.Apply(300)
		mend := f.obstruct()
		if x.Complete() == nil {
			t.Error("Complete succeeds without its file")
		}
		x.End()
		mend()
		f.Table = f.open(false)
		must(t, f.Decide(400))
		f.check(at(1, 400), at(0, 900))
	})
}

func TestAppendsWaitFromApplyToEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		x := f.BeginDeletion()
		must(t, errors.Join(x.Announce(queues(0)), f.AwaitDeletion(t.Context())))
		x.Apply(100)
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if err := f.AwaitDeletion(ended); !errors.Is(err, context.Canceled) {
			t.Errorf("with an ended context: %v", err)
		}
		result := make(chan error, 1)
		go func() { result <- f.AwaitDeletion(t.Context()) }()
		must(t, x.Complete())
		if synctest.Wait(); len(result) > 0 {
			t.Error("the wait ends before the queue takes appends")
		}
		x.End()
		must(t, errors.Join(<-result, f.AwaitDeletion(ended)))
	})
}

func TestTrialReachesTheFileOnlyWhenItIsSaved(t *testing.T) {
	inBothFormats(t, func(t *testing.T, f *fixture) {
		f.add(at(0, 100), at(1, 200))
		changes := []consumequeue.Deletion{at(0, 0), at(1, 150)}
		trial := f.Try(changes)
		checkList(t, "in effect", f.List(), at(1, 150))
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
				x := f.BeginDeletion()
				err := x.Announce(queues(id))
				x.Apply(one.Position)
				err = errors.Join(err, x.Complete())
				x.End()
				if err != nil || f.Below(topic, id) != one.Position {
					t.Errorf("queue %d is deleted below %d: %v", id, f.Below(topic, id), err)
				}
			})
		}
		callers.Wait()
		f.check(want...)
	})
}
