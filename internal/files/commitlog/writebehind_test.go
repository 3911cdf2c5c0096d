package commitlog

import (
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// withWriteBack runs a test in a bubble, with a Written log that calls start instead of the kernel.
func withWriteBack(t *testing.T, start func(f *os.File, n int64), test func(t *testing.T, a *Appender)) {
	t.Helper()
	startWriteBack = start
	defer func() { startWriteBack = fsutil.StartWriteBack }()
	synctest.Test(t, func(t *testing.T) {
		l, err := Open(t.TempDir(), Options{SegmentSize: 8 * minStep})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		a, err := l.OpenAppender(0, 0, 0, AppendOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		test(t, a)
	})
}

// appendUpTo appends 4 MB a second until the log has passed a physical offset.
func appendUpTo(t *testing.T, a *Appender, end int64) {
	t.Helper()
	for a.End() <= end {
		appendBody(t, a, 8000)
		time.Sleep(pollInterval)
	}
	// The preallocator can see the end of an append before its write, and then leaves that step to the next append.
	appendBody(t, a, 100)
	time.Sleep(2 * pollInterval)
	synctest.Wait()
}

func TestRecordsGoToTheDiskInStepsBeforeTheirSync(t *testing.T) {
	for name, isMapped := range map[string]bool{"mapped": true, "by system calls": false} {
		t.Run(name, func(t *testing.T) {
			mayStoreMapped = func(dir string) bool { return isMapped && fsutil.MayStoreMapped(dir) }
			defer func() { mayStoreMapped = fsutil.MayStoreMapped }()
			var ends []int64
			withWriteBack(t, func(_ *os.File, n int64) { ends = append(ends, n) }, func(t *testing.T, a *Appender) {
				expect := func(want ...int64) {
					t.Helper()
					if !slices.Equal(ends, want) {
						t.Errorf("at %d, writes were started up to %v, want %v", a.End(), ends, want)
					}
					ends = nil
				}
				appendUpTo(t, a, minStep/2)
				expect()
				appendUpTo(t, a, 3*minStep)
				expect(minStep, 2*minStep, 3*minStep)
				if a.Durable() != 0 {
					t.Errorf("without a sync, the durable offset is %d", a.Durable())
				}
				if err := a.Commit(t.Context(), a.End()); err != nil {
					t.Fatal(err)
				}
				appendUpTo(t, a, 9*minStep) // the last step of a segment is left to the sync
				expect(4*minStep, 5*minStep, 6*minStep, 7*minStep, minStep)
			})
		})
	}
}

// The kernel blocks the start of a write while the queue of the disk is full.
func TestBlockedWriteBehindDelaysNothing(t *testing.T) {
	var ends []int64
	var unblocked chan struct{}
	start := func(_ *os.File, n int64) {
		ends = append(ends, n)
		<-unblocked
	}
	withWriteBack(t, start, func(t *testing.T, a *Appender) {
		unblocked = make(chan struct{})
		appendUpTo(t, a, 5*minStep)
		if got := a.mu.cur.finished.Load(); got != 5*minStep {
			t.Errorf("the preallocator has stopped at %d", got)
		}
		if err := a.Commit(t.Context(), a.End()); err != nil {
			t.Error(err)
		}
		close(unblocked)
		synctest.Wait()
		if want := []int64{minStep, 5 * minStep}; !slices.Equal(ends, want) {
			t.Errorf("writes were started up to %v, want %v", ends, want)
		}
	})
}

// A page that gets further records after its step would be written twice.
func TestStepsEndBelowThePieceThatIsBeingFilled(t *testing.T) {
	const base, size = 4 * maxPiece, 4 * maxPiece
	for name, row := range map[string]struct{ written, piece, want int64 }{
		"less than a step":               {base + minStep - 1, minPiece, 0},
		"exactly a step":                 {base + minStep, minPiece, minStep},
		"within a huge page":             {base + 2*maxPiece - 1, maxPiece, maxPiece},
		"the earlier segment is written": {base - 3*minStep, minPiece, 0},
		"the next segment is written":    {base + size + minStep, minPiece, size},
	} {
		b := writeBehind{due: make(chan *segmentWriter, 1)}
		w := &segmentWriter{Segment: &Segment{Base: base, Size: size}}
		b.advance(w, nil, row.written, row.piece)
		if got, isDue := w.finished.Load(), len(b.due) > 0; got != row.want || isDue != (row.want > 0) {
			t.Errorf("%s: steps end at %d, want %d; a write is due: %v", name, got, row.want, isDue)
		}
	}
}
