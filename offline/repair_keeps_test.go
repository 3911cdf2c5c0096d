package offline_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
)

const (
	variedSegment = 16 << 10
	variedEntries = 20 // of a queue file
)

func variedOptions(role getmessage.Role) warmlog.Options {
	return warmlog.Options{
		SegmentSize: variedSegment, QueueFileSize: variedEntries * consumequeue.EntrySize, Role: role,
		PauseRetention: true, LockWait: time.Minute,
	}
}

// varied is a closed store with a queue of each kind. Each topic has the queue 0.
type varied struct {
	layout.Store
	places map[string][]warmlog.Appended
}

func newVaried(t *testing.T) varied {
	ctx := t.Context()
	v := varied{layout.Store(t.TempDir()), map[string][]warmlog.Appended{}}
	o := variedOptions(getmessage.Master)
	o.PauseRetention, o.Retention = false, warmlog.Retention{Interval: time.Hour}
	s := storetest.Create(t, string(v.Store), o)
	add := func(topic string, n int) {
		for range n {
			m := storetest.Message(topic, 0, int64(len(v.places[topic])), 100)
			m.Keys = "key"
			at, err := s.Append(ctx, m)
			must(t, err)
			v.places[topic] = append(v.places[topic], at)
		}
	}
	remove := func(topic string) {
		must(t, s.DeleteTopic(ctx, topic))
		delete(v.places, topic)
	}
	add("expired", 27)
	add("expired-at-file-end", variedEntries)
	add("long", 150)
	for _, topic := range []string{"expired", "expired-at-file-end"} {
		must(t, s.Trim(ctx, topic, 0, int64(len(v.places[topic]))))
	}
	must(t, s.Trim(ctx, "long", 0, 130))
	_, err := s.Retain(ctx)
	must(t, err)
	if begin, _ := s.Bounds(); begin <= v.places["expired-at-file-end"][variedEntries-1].PhysicalOffset {
		t.Fatalf("the log begins at %d", begin)
	}
	add("single", 1)
	add("trimmed", 25)
	must(t, s.Trim(ctx, "trimmed", 0, 25))
	add("deleted", 5)
	add("recreated", 30)
	remove("deleted")
	remove("recreated")
	add("recreated", 3)
	add("quiet", 30)
	add("long", 60)
	add("last", 10)
	must(t, s.Close())
	return v
}

func (v varied) copy(t *testing.T) varied {
	to := t.TempDir()
	must(t, os.CopyFS(to, os.DirFS(string(v.Store))))
	return varied{layout.Store(to), v.places}
}

// harm changes the files of a store.
type harm func(*testing.T, varied)

func unharmed(*testing.T, varied) {}

func both(all ...harm) harm {
	return func(t *testing.T, v varied) {
		for _, one := range all {
			one(t, v)
		}
	}
}

func without(path func(layout.Store) string) harm {
	return func(t *testing.T, v varied) { must(t, os.RemoveAll(path(v.Store))) }
}

func overwritten(path func(layout.Store) string) harm {
	return func(t *testing.T, v varied) {
		storetest.WriteAt(t, path(v.Store), 0, storetest.Body("noise", 0, 0, 1024))
	}
}

// inQueues changes the paths below the directory of the queues that match a pattern.
func inQueues(pattern string, change func(t *testing.T, path string)) harm {
	return func(t *testing.T, v varied) {
		paths, err := filepath.Glob(filepath.Join(v.ConsumeQueue(), pattern))
		must(t, err)
		for _, path := range paths {
			change(t, path)
		}
	}
}

func removePath(t *testing.T, path string) { must(t, os.RemoveAll(path)) }

func cutTo(size int64) func(*testing.T, string) {
	return func(t *testing.T, path string) { must(t, os.Truncate(path, size)) }
}

func noiseIn(from, to int64) func(*testing.T, string) {
	return func(t *testing.T, path string) {
		storetest.WriteAt(t, path, from, storetest.Body("noise", 0, 0, int(to-from)))
	}
}

// flipped changes a byte of the record of a message. A negative offset counts from the end of its queue.
func flipped(topic string, off int, at int64) harm {
	return func(t *testing.T, v varied) {
		places := v.places[topic]
		pos := places[(off+len(places))%len(places)].PhysicalOffset + at
		storetest.Flip(t, filepath.Join(v.CommitLog(), layout.FileName(pos-pos%variedSegment)), pos%variedSegment, 3)
	}
}

// Positions in a record.
const (
	inMagic       = 5
	inQueueOffset = 24
	inBody        = 100
)

func withState(change func(*layout.StateFile, varied) error) harm {
	return func(t *testing.T, v varied) {
		state, _, err := layout.OpenState(v.State())
		must(t, err)
		must(t, errors.Join(change(state, v), state.Close()))
	}
}

func killed(t *testing.T, v varied) { must(t, layout.CreateAbort(v.Abort())) }

// contents opens a store, and returns what its readers see, where its queues continue, and where its log is written to.
func contents(t *testing.T, v varied, role getmessage.Role) (all map[string]string, written int64) {
	ctx := t.Context()
	s := storetest.Create(t, string(v.Store), variedOptions(role))
	begin, end := s.Bounds()
	all, written = map[string]string{"log": fmt.Sprint(begin, end)}, parts.Of(s).Ends().Written
	all["tombstones"] = fmt.Sprint(s.Deletions())
	for _, topic := range append(slices.Collect(maps.Keys(v.places)), "deleted") {
		offsets, _ := storetest.Messages(t, s, topic, 0)
		_, next, err := s.QueueBounds(ctx, topic, 0)
		if !errors.Is(err, warmlog.ErrUnknownQueue) {
			must(t, err)
		}
		found, err := s.FindByKey(ctx, warmlog.KeyQuery{Topic: topic, Key: "key", Max: 1000})
		must(t, err)
		// An index that was not rebuilt still has the key of a corrupt record.
		keys := slices.DeleteFunc(found.Offsets, func(pos int64) bool {
			record, _, err := s.Record(pos, nil)
			return err != nil || record.Check() != nil
		})
		all[topic] = fmt.Sprintf("next %d, %d keys, messages %v", next, len(keys), offsets)
	}
	must(t, s.Close())
	return all, written
}

// compareRepairWithOpen harms two copies of a store, and repairs one of them as the tool does. Both must show the same.
func compareRepairWithOpen(t *testing.T, original varied, h harm, role getmessage.Role) (repaired varied) {
	opened, repaired := original.copy(t), original.copy(t)
	h(t, opened)
	h(t, repaired)
	o := warmlog.Options{LockWait: time.Minute}
	if files, _ := filepath.Glob(filepath.Join(repaired.ConsumeQueue(), "*", "*", "*")); !hasWholeFile(files) {
		if layout.RecordedQueueFileSize(repaired.Store) == 0 { // only the caller knows it
			o.QueueFileSize = variedEntries * consumequeue.EntrySize
		}
	}
	_, err := offline.Repair(t.Context(), string(repaired.Store), o, false)
	must(t, err)
	_, left := storetest.Verify(t, string(repaired.Store))
	for _, c := range left {
		if filepath.Dir(c.File) != repaired.CommitLog() {
			t.Errorf("left by the repair: %v", c)
		}
	}
	// The repair may have listed the corruption before it closed the store. A slave then keeps the hidden records after
	// it, as one does that has found it while running.
	list, _ := os.ReadFile(repaired.Corrupt())
	mayKeepMore := role == getmessage.Slave && len(list) > 0
	want, wantWritten := contents(t, opened, role)
	got, written := contents(t, repaired, role)
	if written < wantWritten || written > wantWritten && !mayKeepMore {
		t.Errorf("the repaired log is written up to %d, the opened one up to %d", written, wantWritten)
	}
	for name := range want {
		if got[name] != want[name] {
			t.Errorf("%s:\nrepaired: %s\n  opened: %s", name, got[name], want[name])
		}
	}
	return repaired
}

func hasWholeFile(paths []string) bool {
	return slices.ContainsFunc(paths, func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && info.Size() == variedEntries*consumequeue.EntrySize
	})
}

// A store that was repaired first shows the same as one that was only opened, whatever has happened to its queues, its
// records, and the files that describe them.
func TestRepairKeepsAllThatOpenKeeps(t *testing.T) {
	long.Slow(t)
	const entry, files = consumequeue.EntrySize, "*/0/*"
	original := newVaried(t)
	noTables := both(
		without(func(s layout.Store) string { return s.QueueTable(0) }),
		without(func(s layout.Store) string { return s.QueueTable(1) }),
	)
	noisyHeads := inQueues(files, noiseIn(0, entry))
	queues := map[string]harm{
		"emptied files":           inQueues(files, cutTo(0)),
		"cut files":               inQueues("[el]*/0/*", cutTo(3*entry+12)),
		"extended files":          inQueues("[el]*/0/*", cutTo(variedEntries*entry+7)),
		"noise in first entries":  noisyHeads,
		"noise in whole files":    inQueues("[lqrst]*/0/*", noiseIn(0, variedEntries*entry)),
		"no files":                inQueues(files, removePath),
		"no directories of some":  inQueues("[eqs]*", removePath),
		"no queues":               without(layout.Store.ConsumeQueue),
		"no index":                both(without(layout.Store.Index), noisyHeads),
		"corrupt last of a queue": both(flipped("quiet", -1, inMagic), flipped("single", 0, inMagic), noisyHeads),
		"corrupt last, no file":   both(flipped("quiet", -1, inMagic), inQueues("quiet", removePath)),
		"corrupt first":           both(flipped("quiet", 0, inMagic), noisyHeads),
		"corrupt end of the log":  both(flipped("last", -1, inBody), flipped("last", -2, inMagic), noisyHeads),
		"corrupt near the end":    both(flipped("last", 4, inMagic), noisyHeads),
		"corrupt queue offsets":   both(flipped("quiet", 7, inQueueOffset), flipped("last", -1, inQueueOffset)),
	}
	for name, evidence := range map[string]harm{
		"closed":              unharmed,
		"killed":              killed,
		"no state":            without(layout.Store.State),
		"corrupt state":       both(overwritten(layout.Store.State), killed),
		"no checkpoint":       without(layout.Store.Checkpoint),
		"no tables":           noTables,
		"no tables, no state": both(noTables, without(layout.Store.State)),
	} {
		t.Run(name, func(t *testing.T) {
			if name != "killed" && name != "no tables, no state" {
				long.Strict(t)
			}
			storetest.Each(t, queues, func(t *testing.T, h harm) {
				compareRepairWithOpen(t, original, both(h, evidence), getmessage.Master)
			})
		})
	}
}

// The state file and the queue table have evidence that no other file can replace.
func TestRepairKeepsTheEvidenceOfTheCheckpoint(t *testing.T) {
	original := newVaried(t)
	noisy := inQueues("quiet/0/*", noiseIn(0, consumequeue.EntrySize))
	truncating := withState(func(state *layout.StateFile, v varied) error {
		return state.Update(func(st *layout.State) {
			st.Truncating, st.TruncateTo = true, v.places["last"][3].PhysicalOffset
		})
	})
	// hiding appends three records that replication has not confirmed. corrupt changes a byte of the second one.
	hiding := func(corrupt bool) harm {
		return func(t *testing.T, v varied) {
			s := storetest.Create(t, string(v.Store), variedOptions(getmessage.Slave))
			_, end := s.Bounds()
			must(t, parts.Of(s).SetVisibleLimit(end))
			for off := range int64(3) {
				record := message.AppendRecord(nil, storetest.Message("last", 0, 10+off, 100), storetest.Host, false)
				pos := parts.Of(s).Ends().Written
				message.Stamp(record, 10+off, pos, v.places["last"][9].StoreTimestamp, false)
				must(t, parts.Of(s).AppendRaw(t.Context(), pos, record))
			}
			second := (end + parts.Of(s).Ends().Written) / 2
			must(t, s.Close())
			if corrupt {
				segment := filepath.Join(v.CommitLog(), layout.FileName(second-second%variedSegment))
				storetest.Flip(t, segment, second%variedSegment, 3)
			}
		}
	}
	for name, h := range map[string]harm{
		"corrupt first queue offsets":   both(flipped("single", 0, inQueueOffset), flipped("last", 0, inQueueOffset)),
		"interrupted truncation":        both(truncating, killed),
		"hidden records":                hiding(false),
		"hidden records, killed":        both(hiding(false), killed),
		"corruption among hidden ones":  hiding(true),
		"corruption among them, killed": both(hiding(true), killed),
	} {
		roles := map[string]getmessage.Role{name + ", master": getmessage.Master, name + ", slave": getmessage.Slave}
		storetest.Each(t, roles, func(t *testing.T, role getmessage.Role) {
			compareRepairWithOpen(t, original, both(h, noisy), role)
		})
	}
}

// The queue table has the numbering, also if the state that names it is lost.
func TestRepairKeepsTheNumberingOfExpiredQueues(t *testing.T) {
	original := newVaried(t)
	rows := map[string]harm{"with state": unharmed, "without state": without(layout.Store.State)}
	storetest.Each(t, rows, func(t *testing.T, h harm) {
		v := compareRepairWithOpen(t, original, both(inQueues("expired*/0/*", cutTo(0)), h), getmessage.Master)
		// The repair has written the numbering to the files again.
		for _, path := range []string{v.State(), v.QueueTable(0), v.QueueTable(1)} {
			removePath(t, path)
		}
		s := storetest.Create(t, string(v.Store), variedOptions(getmessage.Master))
		storetest.Append(t, s, "expired", 0, 27, 1)
		if got := storetest.Drain(t, s, "expired", 0, 27).Offsets; !slices.Equal(got, []int64{27}) {
			t.Errorf("the next message has the offsets %v, want 27", got)
		}
	})
}

// The records of a queue that Open has not found are not corrupt. The repair brings the queue back.
func TestRepairFindsALostQueue(t *testing.T) {
	v := newVaried(t)
	inQueues("single", removePath)(t, v)
	for _, path := range []string{v.State(), v.QueueTable(0), v.QueueTable(1)} {
		removePath(t, path)
	}
	o := variedOptions(getmessage.Master)
	o.CheckBytes = 1
	s := storetest.Create(t, string(v.Store), o)
	if _, _, err := s.QueueBounds(t.Context(), "single", 0); !errors.Is(err, warmlog.ErrUnknownQueue) {
		t.Fatalf("Open has found the queue: %v", err)
	}
	must(t, s.Close())
	r, err := offline.Repair(t.Context(), string(v.Store), warmlog.Options{}, false)
	must(t, err)
	if len(r.Left) > 0 {
		t.Errorf("left: %v", r.Left)
	}
	if r, err := offline.Repair(t.Context(), string(v.Store), warmlog.Options{}, true); err != nil || len(r.Steps) > 0 {
		t.Errorf("a second repair would take the steps %v: %v", r, err)
	}
	storetest.Whole(t, storetest.Create(t, string(v.Store), o), "single", 0, 1)
}
