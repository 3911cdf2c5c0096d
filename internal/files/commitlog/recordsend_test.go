package commitlog_test

import (
	"math/rand/v2"
	"net/netip"
	"os"
	"testing"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// rolledLog is a log whose first segment has ended.
type rolledLog struct {
	dir, path  string
	size       int64   // of a segment
	starts     []int64 // of the records
	recordsEnd int64
}

// newRolledLog writes records whose bodies are zeros, as far as they fit into a segment, and rolls it.
func newRolledLog(t *testing.T, size int64, bodies []int) rolledLog {
	t.Helper()
	r := rolledLog{dir: t.TempDir(), size: size}
	l, err := commitlog.Open(r.dir, commitlog.Options{SegmentSize: size})
	must(t, err)
	defer l.Close()
	a, err := l.OpenAppender(0, 0, 0, commitlog.AppendOptions{})
	must(t, err)
	host, next := netip.MustParseAddrPort("10.0.0.1:10911"), int64(0)
	for _, n := range bodies {
		m := message.Message{Topic: "orders", Body: make([]byte, n), BornHost: host}
		data := message.AppendRecord(nil, &m, host, false)
		if r.recordsEnd+int64(len(data))+framing.BlankSize > size {
			break
		}
		must(t, a.Append([]commitlog.Record{{Data: data, Queue: &next}}, 1))
		r.starts, r.recordsEnd = append(r.starts, r.recordsEnd), a.End()
	}
	must(t, a.Roll(0))
	must(t, a.Commit(t.Context(), a.End()))
	must(t, a.Close())
	r.path = l.Segments()[0].Path()
	return r
}

// fillHole writes the zeros after the blank, as a plain copy does.
func (r rolledLog) fillHole(t *testing.T) {
	from := r.recordsEnd + framing.BlankSize
	storetest.WriteAt(t, r.path, from, make([]byte, r.size-from))
}

func (r rolledLog) open(t *testing.T) *commitlog.Log {
	t.Helper()
	l, err := commitlog.Open(r.dir, commitlog.Options{})
	must(t, err)
	t.Cleanup(l.Close)
	l.SetMax(r.size)
	return l
}

func holdsExactly(l *commitlog.Log, n int64) bool {
	return l.Holds(l.Segments(), n) && !l.Holds(l.Segments(), n+1)
}

func TestBlankIsFoundWithAndWithoutItsHole(t *testing.T) {
	t.Parallel()
	chance := rand.New(rand.NewPCG(1, 2))
	for range 40 {
		size := int64(16<<10) << chance.IntN(9)
		bodies := make([]int, 1+chance.IntN(1<<chance.IntN(12)))
		largest := 6 + chance.IntN(14)
		for i := 1; i < len(bodies); i++ {
			bodies[i] = chance.IntN(1 << chance.IntN(largest))
		}
		r := newRolledLog(t, size, bodies)
		for _, kind := range []string{"hole", "zeros"} {
			l := r.open(t)
			if got := l.Blank(l.Segments()[0]); got != r.recordsEnd {
				t.Fatalf("%d records, %s: blank at %d of %d, want %d", len(r.starts), kind, got, size, r.recordsEnd)
			}
			if r.recordsEnd <= size/2 && !holdsExactly(l, r.recordsEnd) {
				t.Fatalf("%s: a segment of %d bytes does not count as %d", kind, size, r.recordsEnd)
			}
			r.fillHole(t)
		}
	}
}

func TestEndOfRecordsCostsFewReadsOnce(t *testing.T) {
	long.WithoutRace(t)
	const size = 96 << 20
	repeat := func(n, body int) (bodies []int) {
		for range n {
			bodies = append(bodies, body)
		}
		return bodies
	}
	for name, bodies := range map[string][]int{
		"one record":             {100},
		"many records":           repeat(20_000, 1000),
		"full of large records":  repeat(1000, 100<<10),
		"large after small ones": append(repeat(10, 10), repeat(600, 100<<10)...),
	} {
		r := newRolledLog(t, size, bodies)
		r.fillHole(t)
		l := r.open(t)
		check := func() {
			if got := l.Blank(l.Segments()[0]); got != r.recordsEnd {
				t.Errorf("%s: blank at %d, want %d", name, got, r.recordsEnd)
			}
		}
		first, second := storetest.Cost(t, check), storetest.Cost(t, check)
		if first.Bytes > 4<<20 || second.Bytes >= 4<<10 {
			t.Errorf("%s: the first search has read %d bytes, and the second %d", name, first.Bytes, second.Bytes)
		}
	}
}

func TestCorruptionDoesNotMakeZerosCount(t *testing.T) {
	t.Parallel()
	const size = 1 << 20
	newLog := func() rolledLog {
		r := newRolledLog(t, size, []int{100, 100, 100})
		r.fillHole(t)
		return r
	}
	r := newLog()
	storetest.WriteAt(t, r.path, r.starts[1], []byte("corrupt size"))
	if l := r.open(t); !holdsExactly(l, r.recordsEnd) || l.Blank(l.Segments()[0]) != r.recordsEnd {
		t.Error("the search has ended at a corrupt record")
	}

	r = newLog()
	storetest.Flip(t, r.path, r.recordsEnd+5, 0)
	if l := r.open(t); !holdsExactly(l, r.recordsEnd) || l.Blank(l.Segments()[0]) != size {
		t.Error("after a corrupt blank, the zeros count, or the corruption passes for the blank")
	}

	r = newLog()
	l := r.open(t)
	must(t, os.Rename(r.path, r.path+".away"))
	if l.Holds(l.Segments(), 1) {
		t.Error("a segment that cannot be read counts")
	}
	must(t, os.Rename(r.path+".away", r.path))
	if !holdsExactly(l, r.recordsEnd) {
		t.Error("the failure was cached")
	}
}
