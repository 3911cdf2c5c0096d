package journal

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

func leaseOf(offset int64) []Change {
	lease := Change{Key: table, Row: Row{ID: offset, Value: 1}}
	return []Change{lease, {Key: table.as(Cursors), Row: Row{Value: offset + 1}}}
}

func ackOf(offset int64) Change { return Change{Op: Delete, Key: table, Row: Row{ID: offset}} }

// stageOnly does what a call of Share does before it lets other calls run.
func stageOnly(t *testing.T, j *Journal, changes ...Change) (o *outcome) {
	t.Helper()
	storetest.Must(t, j.Peek(t.Context(), sharedClass, func(s *State) error {
		s.staged.isOpen = true
		defer func() { s.staged.isOpen, o = false, s.staged.outcome }()
		return s.Write(t.Context(), sharedClass, nil, changes...)
	}))
	return o
}

// share writes changes as a worker does.
func share(ctx context.Context, j *Journal, changes ...Change) error {
	_, err := j.Share(ctx, sharedClass, func(s *State) error { return s.Write(ctx, sharedClass, nil, changes...) })
	return err
}

// rowName names a row of any table.
type rowName struct {
	Key
	id int64
}

// values returns the Value of each row.
func values(s *State) map[rowName]int64 {
	all := map[rowName]int64{}
	for k, t := range s.tables {
		for r := range t.All() {
			all[rowName{k, r.ID}] = r.Value
		}
	}
	return all
}

// agreedRows returns the rows in memory, after it has compared them with a replay.
func agreedRows(t *testing.T, j *Journal) (inMemory map[rowName]int64) {
	t.Helper()
	storetest.Must(t, j.Do(t.Context(), work.Class{}, func(s *State) error {
		inMemory = values(s)
		return nil
	}))
	replayed, err := j.load(t.Context(), j.parts.Term())
	storetest.Must(t, err)
	if logged := values(replayed); !maps.Equal(inMemory, logged) {
		t.Errorf("the memory has %v, the log %v", inMemory, logged)
	}
	return inMemory
}

// checkJobs checks the cursor and the leases of table, in memory and in the log.
func checkJobs(t *testing.T, j *Journal, cursor int64, leased ...int64) {
	t.Helper()
	want := map[rowName]int64{{table.as(Cursors), 0}: cursor}
	for _, offset := range leased {
		want[rowName{table, offset}] = 1
	}
	if got := agreedRows(t, j); !maps.Equal(got, want) {
		t.Errorf("the rows are %v, want %v", got, want)
	}
}

// records returns the physical offsets of the journal's records.
func records(t *testing.T, j *Journal) (all []int64) {
	t.Helper()
	for v, err := range j.store.Messages(t.Context(), warmlog.JournalTopic, changeQueue, 0) {
		storetest.Must(t, err)
		all = append(all, v.PhysicalOffset())
	}
	return all
}

// appendJobs appends to the queue of table.
func appendJobs(t *testing.T, j *Journal, n int) {
	t.Helper()
	for range n {
		_, err := j.store.Append(t.Context(), &message.Message{Topic: table.Topic})
		storetest.Must(t, err)
	}
}

// shareAtOnce makes calls that all wait for the journal at the same time, and returns their errors.
func shareAtOnce(t *testing.T, j *Journal, calls int, changes func(call int64) []Change) []error {
	t.Helper()
	errs := make([]error, calls)
	var calling sync.WaitGroup
	storetest.Must(t, j.Do(t.Context(), work.Class{}, func(*State) error {
		for i := range errs {
			calling.Go(func() { errs[i] = share(t.Context(), j, changes(int64(i))...) })
		}
		waitfor.Equal(t, "the waiting calls", int32(calls), j.sharers.Load)
		return nil
	}))
	waitfor.Return(t, "the calls", calling.Wait)
	return errs
}

func TestConcurrentCallsShareRecords(t *testing.T) {
	const calls = 64
	j := open(t)
	errs := shareAtOnce(t, j, calls, func(call int64) []Change { return leaseOf(call)[:1] })
	storetest.Must(t, errors.Join(errs...))
	replayed, err := j.load(t.Context(), 1) // before any further call could write what they have left
	storetest.Must(t, err)
	if n := len(records(t, j)); n >= calls || replayed.rows != calls {
		t.Errorf("%d calls have written %d rows in %d records", calls, replayed.rows, n)
	}
}

func TestOtherCallsSeeNoStagedChange(t *testing.T) {
	j := open(t)
	stageOnly(t, j, leaseOf(0)...)
	stageOnly(t, j, leaseOf(1)...)
	o := stageOnly(t, j, ackOf(0))
	storetest.Must(t, j.Do(t.Context(), work.Class{}, func(*State) error {
		if n := len(records(t, j)); n != 1 || !o.isKnown.Load() || o.err != nil {
			t.Errorf("%d records; the outcome is known: %t, %v", n, o.isKnown.Load(), o.err)
		}
		return nil
	}))
	checkJobs(t, j, 2, 1)
}

func TestStagedChangesPrecedeAWriteThatCannotBeStaged(t *testing.T) {
	j := open(t)
	stageOnly(t, j, leaseOf(0)...)
	stageOnly(t, j, Change{Op: Clear, Key: table})
	checkJobs(t, j, 1)
}

func TestRefusedRecordFailsAllItsCallsAndChangesNothing(t *testing.T) {
	j := open(t)
	storetest.Must(t, errors.Join(share(t.Context(), j, leaseOf(0)...), share(t.Context(), j, leaseOf(1)...)))
	var refuses atomic.Bool
	errRefused := errors.New("the lease is lost")
	j.parts.SetReplicas(func() error {
		if refuses.Load() {
			return errRefused
		}
		return nil
	}, nil, nil)
	refuses.Store(true)
	errs := shareAtOnce(t, j, 8, func(call int64) []Change { return append(leaseOf(2+call), ackOf(call%3)) })
	for call, err := range errs {
		if !errors.Is(err, errRefused) {
			t.Errorf("call %d: %v", call, err)
		}
	}
	refuses.Store(false)
	checkJobs(t, j, 2, 0, 1)
}

func TestStagedChangesStayInMemoryOnAFullDisk(t *testing.T) {
	j := open(t)
	storetest.Must(t, share(t.Context(), j, leaseOf(0)...))
	var isFull atomic.Bool
	j.parts.SetReplicas(func() error { // asked once by the write, and then before its changes stay in memory
		if isFull.Swap(false) {
			return warmlog.ErrNoSpace
		}
		return nil
	}, nil, nil)
	stageOnly(t, j, leaseOf(1)...)
	o := stageOnly(t, j, ackOf(0))
	isFull.Store(true)
	storetest.Must(t, j.Do(t.Context(), work.Class{}, func(*State) error { return nil }))
	if n := len(records(t, j)); n != 1 || o.err != nil {
		t.Fatalf("%d records, and the error %v", n, o.err)
	}
	storetest.Must(t, ledgerJournal{j}.SaveAll(t.Context()))
	checkJobs(t, j, 2, 1)
}

func TestStagedChangesEndWithTheirTerm(t *testing.T) {
	j, ctx := open(t), t.Context()
	storetest.Must(t, share(ctx, j, leaseOf(0)...))
	o := stageOnly(t, j, ackOf(0))
	storetest.Must(t, errors.Join(j.store.SetRole(ctx, getmessage.Slave), j.store.SetRole(ctx, getmessage.Master)))
	storetest.Must(t, share(ctx, j, leaseOf(1)...))
	if !o.isKnown.Load() || !errors.Is(o.err, warmlog.ErrRole) {
		t.Errorf("the outcome is known: %t, %v", o.isKnown.Load(), o.err)
	}
	checkJobs(t, j, 2, 0, 1)
}

func TestCloseWritesStagedChanges(t *testing.T) {
	j := open(t)
	o := stageOnly(t, j, leaseOf(0)...)
	j.Close()
	storetest.Must(t, o.err)
	j, err := Open(j.store, slog.New(slog.DiscardHandler))
	storetest.Must(t, err)
	checkJobs(t, j, 1, 0)
}

// The cursor would make the group skip the first messages of the next topic with that name.
func TestStagedChangesDoNotOutlastTheirTopic(t *testing.T) {
	j := open(t)
	appendJobs(t, j, 1)
	stageOnly(t, j, leaseOf(0)...)
	storetest.Must(t, j.store.DeleteTopic(t.Context(), table.Topic))
	stageOnly(t, j)
	if rows := agreedRows(t, j); len(rows) > 0 {
		t.Errorf("the deleted topic has %v", rows)
	}
}

// A replay notices a lost lease because the next record has fewer leases than its cursor passes.
func TestRepeatedLeaseInASharedRecordHidesNoLostOne(t *testing.T) {
	j := open(t)
	appendJobs(t, j, 3)
	storetest.Must(t, errors.Join(share(t.Context(), j, leaseOf(0)...), share(t.Context(), j, leaseOf(1)...)))
	stageOnly(t, j, leaseOf(2)...)
	stageOnly(t, j, leaseOf(2)[0])
	agreedRows(t, j)
	storetest.Flip(t, j.store.Segments()[0].File, records(t, j)[1]+100, 0)
	s, err := j.restore(t.Context(), 1)
	storetest.Must(t, err)
	if cursor, _ := s.Table(table.as(Cursors)).First(); cursor.Value != 1 {
		t.Errorf("the group continues at %d, want 1", cursor.Value)
	}
}

func TestSnapshotHasNoStagedChange(t *testing.T) {
	j := open(t)
	o := stageOnly(t, j, leaseOf(0)...)
	j.state.changes = 2 * minReplay
	if stageOnly(t, j); !o.isKnown.Load() || j.state.start == 0 {
		t.Errorf("the changes are written: %t; the snapshot is at %d", o.isKnown.Load(), j.state.start)
	}
	checkJobs(t, j, 1, 0)
}

func TestStagedChangesWithLongNamesFitIntoRecords(t *testing.T) {
	j, err := Open(storetest.Create(t, t.TempDir(), warmlog.Options{}), slog.New(slog.DiscardHandler))
	storetest.Must(t, err)
	long := strings.Repeat("n", maxName-3)
	for i := range maxStaged {
		stageOnly(t, j, Change{Key: Key{Kind: Leases, Group: fmt.Sprint(long, i), Topic: long}})
	}
	if rows := agreedRows(t, j); len(rows) != maxStaged {
		t.Errorf("%d rows", len(rows))
	}
}

// The rounds exceed minReplay, so there are snapshots between them.
func TestManyWorkersLeaveWhatAReplayFinds(t *testing.T) {
	const workers, rounds = 64, 100
	j := open(t)
	var working sync.WaitGroup
	var pending atomic.Int64
	for w := range uint64(workers) {
		working.Go(func() {
			random := rand.New(rand.NewPCG(w, 0))
			k := Key{Kind: Leases, Group: fmt.Sprint(w % 4), Topic: "t"}
			for round := range int64(rounds) {
				c := Change{Key: k, Row: Row{ID: round*workers + int64(w), Value: round}}
				err := share(t.Context(), j, c)
				if c.Op = Delete; random.IntN(8) > 0 && err == nil {
					err = share(t.Context(), j, c)
				} else {
					pending.Add(1)
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	waitfor.Return(t, "the workers", working.Wait)
	if rows := agreedRows(t, j); int64(len(rows)) != pending.Load() {
		t.Errorf("%d leases, want %d", len(rows), pending.Load())
	}
}
