package memory_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/pagecache"
	"golang.org/x/sys/unix"
)

// lockExcept makes the evicted first segment resident until the test ends, except for ascending ranges.
func (l coldBacklog) lockExcept(t *testing.T, gaps [][2]int64) {
	b, err := unix.Mmap(int(l.segment.Fd()), 0, int(l.size), unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	t.Cleanup(func() { must(t, unix.Munmap(b)) })
	must(t, unix.Madvise(b, unix.MADV_RANDOM))
	from := int64(0)
	for _, gap := range append(gaps, [2]int64{l.size, l.size}) {
		if to := min(gap[0], l.size); from < to {
			pagecache.Prefetch(l.segment, from, to-from)
			if err := unix.Mlock(b[from:to]); err != nil {
				t.Skip("needs permission to lock pages (ulimit -l):", err)
			}
		}
		from = gap[1]
	}
}

// scatteredGaps returns gaps of a size that add up to 6 % of the first segment.
func (l coldBacklog) scatteredGaps(size int64) (gaps [][2]int64) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for at := int64(0); at < l.size; at += size {
		if rnd.IntN(100) < 6 {
			gaps = append(gaps, [2]int64{at, at + size})
		}
	}
	return gaps
}

func suggestsSlave(d getmessage.Decision) bool { return d.SuggestSlave }

func TestScatteredEvictionsDoNotMoveAConsumer(t *testing.T) {
	long.Slow(t)
	for _, c := range []struct{ queues, body, gapPages int }{
		{1, 1000, 1}, {8, 1000, 1}, {8, 1000, 16}, {64, 1000, 1}, {4, 64 << 10, 1}, {2, 256 << 10, 1},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			l := newBacklog(t, t.TempDir(), 8<<20, c.queues, c.body)
			hybrid, residency := l.openCold(t, getmessage.Hybrid), l.openCold(t, getmessage.Residency)
			l.lockExcept(t, l.scatteredGaps(int64(c.gapPages*os.Getpagesize())))
			all := replayQueue(t, hybrid, l.size-1<<20) // the next segment may be on disk
			if i := slices.IndexFunc(all, suggestsSlave); i >= 0 {
				t.Errorf("%+v", all[i])
			}
			if !slices.ContainsFunc(replayQueue(t, residency, l.size), suggestsSlave) {
				t.Error("no pull with the policy Residency suggests the slave")
			}
		})
	}
}

// Most of the log is resident, but only with records of other queues. A queue of large records has fewer of them
// than the policy would sample.
func TestEvictedQueueInAResidentLogSuggestsTheSlave(t *testing.T) {
	for _, body := range []int{4 * os.Getpagesize(), 64 << 10, 256 << 10} {
		t.Run(fmt.Sprint(body), func(t *testing.T) {
			l := newBacklog(t, t.TempDir(), 16<<20, 8, body)
			s := l.openCold(t, getmessage.Hybrid)
			var gaps [][2]int64
			for i, next := range l.Of("t", 1) {
				gaps = append(gaps, [2]int64{l.Of("t", 0)[i].Offset, next.Offset})
			}
			l.lockExcept(t, gaps)
			last, _ := l.Segment(l.size)
			storetest.Evict(t, openFile(t, last)) // or the queue would end with resident records
			for _, d := range replayQueue(t, s, l.size-2<<20) {
				if !d.SuggestSlave {
					t.Fatalf("%+v", d)
				}
			}
		})
	}
}

func TestBacklogSuggestsTheSlaveUpToAResidentTail(t *testing.T) {
	const tail = 4 << 20
	l := newBacklog(t, t.TempDir(), 8<<20, 8, 1000)
	s := l.openCold(t, getmessage.Hybrid)
	l.lockExcept(t, [][2]int64{{0, tail}})
	for _, d := range replayQueue(t, s, l.size) {
		if d.From < tail-512<<10 && !d.SuggestSlave || d.From >= tail && d.SuggestSlave {
			t.Fatalf("%+v", d)
		}
	}
}
