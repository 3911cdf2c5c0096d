package transaction

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

func (f *fixture) fill() {
	for range 30 {
		f.append(&message.Message{Topic: "filler", Body: make([]byte, 15<<10)})
	}
}

// evict makes retention delete the present segments.
func (f *fixture) evict() {
	f.t.Helper()
	end := f.store.Stats().Written
	f.fill()
	must(f.t, f.store.SetRetention(warmlog.Retention{MaxBytes: 256 << 10, Interval: time.Hour}))
	_, err := f.store.Retain(f.t.Context())
	must(f.t, errors.Join(err, f.store.SetRetention(warmlog.Retention{Interval: time.Hour})))
	if oldest := f.store.Stats().Min; oldest < end {
		f.t.Fatalf("the log begins at %d, below %d: %v", oldest, end, f.store.Health())
	}
}

// reopen makes the journal and the Coordinator forget all that is not in the log.
func (f *fixture) reopen() {
	must(f.t, f.scheduler.Close())
	f.open(f.o.Settings)
}

func (f *fixture) expectLost(want int64) {
	f.t.Helper()
	var got int64
	if loss, ok := errors.AsType[*health.LossError](f.store.Health()); ok {
		got = loss.Count
	}
	if got != want {
		f.t.Errorf("%d losses are reported, want %d: %v", got, want, f.store.Health())
	}
}

func TestOriginalOffsetsEndCopiedTransaction(t *testing.T) {
	f := start(t, Settings{MaxOpen: 3})
	leased := f.begin("leased")
	f.checkAfter(0)
	fresh, ended, rollback := f.begin("fresh"), f.begin("ended"), f.begin("rolled back")
	must(t, f.end(ended))
	f.evict()
	f.reopen()
	f.evict()
	f.checkAfter(0)
	if f.admit() == nil {
		t.Error("copies do not count for MaxOpen")
	}
	wrong := fresh
	wrong.QueueOffset++
	if f.end(wrong) == nil {
		t.Error("a wrong queue offset is accepted")
	}
	rollback.Commit = false
	must(t, errors.Join(f.end(leased), f.end(fresh), f.end(rollback)))
	rollback.Commit = true
	for _, again := range []Decision{leased, fresh, ended, rollback} {
		_ = f.end(again) // the half message is unknown by now
	}
	f.expect("T", "leased", "fresh")
	for v, err := range f.store.Messages(t.Context(), "T", 0, 0) {
		must(t, err)
		if v.Property(propCopyOf) != nil || v.Transaction() != message.SysFlagCommit {
			t.Errorf("message %s is not as committed: %q", v.Body(), v.Properties())
		}
	}
	f.expectLost(0)
}

// The copy is made before each of the rounds of checks in turn. The transaction is abandoned at the same time.
func TestCopyKeepsCountAndTimesOfChecks(t *testing.T) {
	pauses := []int64{0, 4, 1, 9, 1, 9}
	for copyAt := range len(pauses) + 1 {
		f := start(t, Settings{Timeout: 5 * time.Second, CheckInterval: 10 * time.Second, MaxChecks: 2})
		commit := f.begin("a")
		for i, seconds := range append(pauses, 1) {
			f.expect(protocol.AbandonedTopic)
			if i == copyAt {
				f.evict()
				f.reopen()
			}
			f.checkAfter(seconds)
		}
		f.expect(protocol.AbandonedTopic, "a")
		must(t, f.end(commit))
		f.expect("T", "a")
	}
}

func TestCheckOfCopyNamesOriginal(t *testing.T) {
	f := start(t, Settings{})
	f.begin("first")
	commit := f.begin("a")
	original, err := f.readHalf(t.Context(), commit.QueueOffset)
	must(t, err)
	want := f.checkRequest(original, 1)
	f.seconds.Add(1)
	f.evict()
	copied, err := f.readCopy(t.Context(), work.Class{}, commit.PhysicalOffset)
	must(t, err)
	got := f.checkRequest(copied, 1)
	if string(got.Body) != string(want.Body) || !slices.Equal(got.Fields, want.Fields) {
		t.Errorf("the check is %+v, want %+v", got, want)
	}
}

func TestChecksOfCopyContinueAfterClockIsSetBack(t *testing.T) {
	f := start(t, Settings{Timeout: 5 * time.Second, CheckInterval: 10 * time.Second, MaxChecks: 1})
	f.begin("a")
	f.evict()
	for _, seconds := range []int64{0, -1000, 5, -1000, 9} {
		f.checkAfter(seconds)
	}
	f.expect(protocol.AbandonedTopic)
	f.checkAfter(1)
	f.expect(protocol.AbandonedTopic, "a")
}

// The master is truncated before each record of its copies and their commits, while it still has the originals.
func TestCopiedTransactionIsExactAfterEveryTruncation(t *testing.T) {
	for cut, count := 0, 1; cut < count; cut++ {
		f, ctx := start(t, Settings{}), t.Context()
		leased := f.begin("leased")
		f.checkAfter(0)
		fresh := f.begin("fresh")
		from := f.store.Stats().Written
		must(t, holder{f.Coordinator}.Release(ctx, work.Class{}, from))
		must(t, errors.Join(f.end(leased), f.end(fresh)))
		var records []int64
		for v, err := range f.store.Records(ctx, from) {
			must(t, err)
			records = append(records, v.PhysicalOffset())
		}
		count = len(records)
		must(t, f.store.SetRole(ctx, getmessage.Slave))
		must(t, parts.Of(f.store).Truncate(ctx, records[cut]))
		must(t, f.store.SetRole(ctx, getmessage.Master))
		must(t, errors.Join(f.end(leased), f.end(fresh), f.end(leased), f.end(fresh)))
		f.expect("T", "leased", "fresh")
	}
}

func TestDeletionOfTopicEndsCopiedTransaction(t *testing.T) {
	f := start(t, Settings{})
	var commits []Decision
	for _, copied := range []bool{false, true} {
		f.append(&message.Message{Topic: "T"})
		commits = append(commits, f.begin("deleted"))
		if copied {
			f.evict()
		}
		must(t, f.store.DeleteTopic(t.Context(), "T"))
	}
	commits = append(commits, f.begin("kept"))
	f.evict()
	for _, commit := range commits {
		_ = f.end(commit) // the first two are unknown by now
	}
	f.expect("T", "kept")
	f.expectLost(0)
}

func TestCorruptHalfMessageIsReportedOnce(t *testing.T) {
	for _, copied := range []bool{false, true} {
		f := start(t, Settings{})
		corrupt := f.begin(strings.Repeat("corrupt", 100))
		intact := f.begin("intact")
		storetest.Flip(t, f.store.Segments()[0].File, corrupt.PhysicalOffset+200, 1)
		if copied {
			f.evict()
		}
		f.checkAfter(0)
		f.checkAfter(60)
		must(t, f.end(intact))
		f.expect("T", "intact")
		f.expectLost(1)
	}
}

func TestClaimCountsOpenTransactionsOnly(t *testing.T) {
	f := start(t, Settings{})
	open, ended := f.begin("open"), f.begin("ended")
	must(t, f.end(ended))
	if claims := (holder{f.Coordinator}).Claims(); claims != nil {
		t.Errorf("before the first round: %+v", claims)
	}
	f.checkAfter(0)
	half, err := f.readHalf(t.Context(), open.QueueOffset)
	must(t, err)
	want := []work.Claim{{From: 2, Messages: 1, Bytes: int64(half.Size())}}
	if claims := (holder{f.Coordinator}).Claims(); !slices.Equal(claims, want) {
		t.Errorf("claims %+v, want %+v", claims, want)
	}
}
