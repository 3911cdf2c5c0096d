package readahead

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/base/iosched"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

func TestQueuesAndGroupsShareOneScan(t *testing.T) {
	long.WithoutRace(t)
	for _, c := range []struct {
		queues, groups int
		size           int64
	}{
		{1, 1, recordSize}, {8, 1, recordSize}, {64, 1, recordSize}, {1000, 1, recordSize},
		{8, 4, recordSize}, {64, 1, 64 << 10},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			simulate(t, volume, 24*mib, func(t *testing.T, s *simulation) {
				s.fill(c.queues, c.size, 72*mib)
				var readers []*reader
				for g := range c.groups {
					readers = append(readers, s.readers(fmt.Sprint(g))...)
				}
				s.replay(t.Context(), readers)
				s.wantReadOnce()
			})
		})
	}
}

// Half of the readers get a little less processor time than a scan needs. The others must not leave them behind.
func TestFastReadersStayTogether(t *testing.T) {
	simulate(t, ssd, 12*mib, func(t *testing.T, s *simulation) {
		s.fill(64, recordSize, 128*mib)
		readers := s.readers("g")
		for _, r := range readers[:32] {
			r.pause = 1300 * time.Microsecond
		}
		s.replay(t.Context(), readers)
		s.wantReadOnce()
	})
}

// Consumers behind a network pause between their pulls, but are still faster than a slow disk.
func TestRemoteReadersStayTogetherOnASlowDisk(t *testing.T) {
	simulate(t, volume, 12*mib, func(t *testing.T, s *simulation) {
		s.fill(64, recordSize, 128*mib)
		readers := s.readers("g")
		for i, r := range readers {
			r.pause = time.Duration(5+i%16) * time.Millisecond
		}
		s.replay(t.Context(), readers)
		s.wantReadOnce()
	})
}

// The first pass keeps little, because new memory is as slow as this disk. The second one shows that it is worth
// keeping.
func TestQueuesThatAreReadOneAfterTheOtherShareLaterPasses(t *testing.T) {
	simulate(t, ssd, 96*mib, func(t *testing.T, s *simulation) {
		s.fill(8, recordSize, 64*mib)
		for i, r := range s.readers("g") {
			s.replay(t.Context(), []*reader{r})
			if i == 0 && s.peak > 2*minHistory {
				t.Errorf("%d bytes after the first pass", s.peak)
			}
		}
		if st := s.Stats(); st.ReadBytes > s.end*5/2 {
			t.Errorf("a log of %d bytes: %+v", s.end, st)
		}
	})
}

func TestShortReplayTakesLittleMemory(t *testing.T) {
	simulate(t, ssd, 256*mib, func(t *testing.T, s *simulation) {
		s.fill(1, recordSize, 64*mib)
		took := s.replay(t.Context(), s.readers("g"))
		if s.peak > 8*mib || took > ssd.time(0, s.end)*11/10 {
			t.Errorf("%d bytes of memory, %v", s.peak, took)
		}
	})
}

func TestTimeOfAScanExcludesPageFaults(t *testing.T) {
	simulate(t, ssd, 256*mib, func(t *testing.T, s *simulation) {
		s.beforeRead = func(b []byte) {
			if len(b) >= largeRead && len(pagecache.MappedAbsent(b)) > 0 {
				t.Error("a read into memory that the kernel has yet to supply")
			}
		}
		s.fill(8, recordSize, 16*mib)
		s.replay(t.Context(), s.readers("g"))
	})
}

// Half of the readers get less processor time than a scan needs.
func TestConvoyOfFewQueuesTakesLittleMemory(t *testing.T) {
	simulate(t, ssd, 256*mib, func(t *testing.T, s *simulation) {
		s.fill(8, recordSize, 128*mib)
		readers := s.readers("g")
		for _, r := range readers[:4] {
			r.pause = 160 * time.Microsecond
		}
		s.replay(t.Context(), readers)
		if s.wantReadOnce(); s.peak > 2*minSpread {
			t.Errorf("%d bytes of memory", s.peak)
		}
	})
}

func TestExactReadsAreNotKeptForOtherQueues(t *testing.T) {
	long.WithoutRace(t)
	simulate(t, ssd, 512*mib, func(t *testing.T, s *simulation) {
		s.fill(1000, 64<<10, 512*mib)
		s.replay(t.Context(), s.readers("g"))
		if st := s.Stats(); s.peak > s.end/2 || st.ReadBytes > s.end*12/10 {
			t.Errorf("%d bytes of memory for a log of %d: %+v", s.peak, s.end, st)
		}
	})
}

func TestSharedScanFillsThePulls(t *testing.T) {
	long.WithoutRace(t)
	simulate(t, ssd, 256*mib, func(t *testing.T, s *simulation) {
		s.fill(1000, recordSize, 256*mib)
		s.replay(t.Context(), s.readers("g"))
		if mean := s.end / recordSize / s.pulls; mean < 16 { // each one needs 8
			t.Errorf("%d records in a pull", mean)
		}
	})
}

func TestOneGoroutineServesManyQueues(t *testing.T) {
	simulate(t, ssd, 24*mib, func(t *testing.T, s *simulation) {
		s.fill(1000, recordSize, 96*mib)
		for readers := s.readers("g"); len(readers) > 0; readers = readers[1:] {
			if r := readers[0]; r.next < r.end {
				s.mustPull(r)
				time.Sleep(20 * time.Microsecond) // the processor time of a pull
				readers = append(readers, r)
			}
		}
		s.wantReadOnce()
	})
}

// The same reader scans on one disk, and makes exact reads on another.
func TestSparseReaderFollowsTheCostsOfItsDisk(t *testing.T) {
	long.WithoutRace(t)
	long.Slow(t)
	for name, d := range map[string]device{
		"SSD":          ssd,
		"volume":       volume,
		"few requests": {300, 125 * mib},
		"few bytes":    {50_000, 20 * mib},
	} {
		for _, c := range []struct {
			queues int
			filter Filter
			log    int64
		}{{8, nil, 256 * mib}, {64, nil, 512 * mib}, {1000, nil, 256 * mib}, {1, tagCode(7), 512 * mib}} {
			t.Run(fmt.Sprintf("%s, 1 of %d queues, tag %v", name, c.queues, c.filter), func(t *testing.T) {
				simulate(t, d, 32*mib, func(t *testing.T, s *simulation) {
					s.fill(c.queues, recordSize, c.log)
					readers := s.readers("g")[:1]
					readers[0].request.Filter = c.filter
					took := s.replay(t.Context(), readers)
					records := s.Stats().DeliveredBytes / recordSize
					scan, exact := d.time(s.end/blockSize, s.end), d.time(records, records*(recordSize+512))
					if took > min(scan, exact)*5/4 {
						t.Errorf("%v; a scan takes %v, exact reads %v: %+v", took, scan, exact, s.Stats())
					}
				})
			})
		}
	}
}

func TestSlowAndStoppedReadersDelayNoOther(t *testing.T) {
	for _, pause := range []time.Duration{200 * time.Millisecond, time.Hour} {
		simulate(t, volume, 12*mib, func(t *testing.T, s *simulation) {
			s.fill(8, recordSize, 128*mib)
			var slow []*reader
			for i := range int64(32) {
				r := s.readers(fmt.Sprint(i))[0]
				r.next = r.end * i / 32
				r.pause = 4 * pause
				s.mustPull(r)
				slow = append(slow, r)
			}
			ctx, stop := context.WithCancel(t.Context())
			var background sync.WaitGroup
			defer background.Wait()
			defer stop()
			background.Go(func() { s.replay(ctx, slow) })
			if took, scan := s.replay(t.Context(), s.readers("fast")), volume.time(0, s.end); took > scan*3/2 {
				t.Errorf("beside pauses of %v: %v, a scan takes %v", pause, took, scan)
			}
		})
	}
}

func TestConvoyLeavesAReaderThatStops(t *testing.T) {
	simulate(t, ssd, 12*mib, func(t *testing.T, s *simulation) {
		s.fill(8, recordSize, 64*mib)
		readers := s.readers("g")
		readers[0].end /= 4
		if took := s.replay(t.Context(), readers); took > ssd.time(0, s.end)+2*maxPause {
			t.Errorf("%v, the longest pull %v", took, s.longest)
		}
	})
}

func TestReadersFarApartMakeLargeReads(t *testing.T) {
	long.WithoutRace(t)
	simulate(t, ssd, 12*mib, func(t *testing.T, s *simulation) {
		s.fill(1, 8<<10, 384*mib)
		var readers []*reader
		for i := range int64(32) {
			r := s.readers(fmt.Sprint(i))[0]
			r.next, r.end = r.end*i/32, r.end*(i+1)/32
			readers = append(readers, r)
		}
		s.replay(t.Context(), readers)
		s.wantReadOnce()
		if st := s.Stats(); st.ReadBytes/st.Reads < largeRead {
			t.Errorf("%+v", st)
		}
	})
}

func TestRandomPullsDoNotReadAhead(t *testing.T) {
	simulate(t, ssd, 32*mib, func(t *testing.T, s *simulation) {
		s.fill(1, recordSize, 256*mib)
		r, random := s.readers("g")[0], rand.New(rand.NewPCG(1, 2))
		for range 1000 {
			r.next = random.Int64N(r.end)
			s.mustPull(r)
		}
		if st := s.Stats(); st.ReadBytes > st.DeliveredBytes*11/10 {
			t.Errorf("%+v", st)
		}
	})
}

// Clearing new memory would take a processor from the producers.
func TestHistoryDoesNotGrowBesideAProducer(t *testing.T) {
	simulate(t, volume, 256*mib, func(t *testing.T, s *simulation) {
		s.disk.turns = new(iosched.Disk)
		s.disk.turns.BeginSync(0)
		s.fill(1, 8<<10, 96*mib)
		s.replay(t.Context(), s.readers("g"))
		if s.wantReadOnce(); s.peak > 2*minHistory {
			t.Errorf("%d bytes of memory", s.peak)
		}
	})
}

func TestMemoryIsReturned(t *testing.T) {
	long.WithoutRace(t)
	simulate(t, volume, 256*mib, func(t *testing.T, s *simulation) {
		s.fill(1, 8<<10, 96*mib)
		s.replay(t.Context(), s.readers("fast"))
		if memory := s.Stats().Memory; memory < 64*mib {
			t.Fatalf("only %d bytes are kept for later readers", memory)
		}
		slow := s.readers("slow")[0]
		for range 10 {
			s.mustPull(slow)
			time.Sleep(time.Second)
		}
		if memory := s.Stats().Memory; memory > minHistory {
			t.Errorf("%d bytes for a slow reader", memory)
		}
		time.Sleep(2 * idleTime)
		if memory := s.Stats().Memory; memory != 0 {
			t.Errorf("%d bytes without a reader", memory)
		}
	})
}

func TestNumberOfStreamsIsBounded(t *testing.T) {
	simulate(t, ssd, 0, func(t *testing.T, s *simulation) {
		s.fill(1, 100, 4000)
		for i := range maxStreams + 100 {
			r := s.readers("g")[0]
			r.request.Name.Topic = fmt.Sprint(i)
			s.mustPull(r)
		}
		if n := len(s.streams.queues); n != maxStreams {
			t.Errorf("%d streams", n)
		}
	})
}

func TestBadSectorFailsOnlyItsRecord(t *testing.T) {
	simulate(t, ssd, 8*mib, func(t *testing.T, s *simulation) {
		s.fill(8, recordSize, 8*mib)
		const lost = 300
		at := s.queues[0].at(lost).Offset
		s.bad = interval{at, at + 1}
		var failed []int64
		for r := s.readers("g")[0]; r.next < r.end; {
			if err := s.pull(t.Context(), r); err != nil {
				failed = append(failed, r.next)
				r.next++
			}
		}
		if len(failed) != 1 || failed[0] != lost {
			t.Errorf("records %v have failed", failed)
		}
	})
}

func TestWrongSizeInAQueueCostsNoMemory(t *testing.T) {
	simulate(t, ssd, 64*mib, func(t *testing.T, s *simulation) {
		s.fill(1, recordSize, 32*mib)
		const wrong = 100
		e := s.queues[0].at(wrong)
		e.Size = 30 * mib
		e.AppendTo(s.queues[0][:wrong*consumequeue.EntrySize])
		r := s.readers("g")[0]
		for r.next < wrong {
			s.mustPull(r)
		}
		err := s.pull(t.Context(), r)
		if st := s.Stats(); !errors.Is(err, message.ErrOtherEntry) || st.Memory > 4*mib || st.ReadBytes > 4*mib {
			t.Errorf("%v, %+v", err, st)
		}
	})
}

func TestCancelledReadersReleaseTheirMemory(t *testing.T) {
	simulate(t, volume, 12*mib, func(t *testing.T, s *simulation) {
		s.fill(64, recordSize, 32*mib)
		const timeout = 100 * time.Millisecond
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		if took := s.replay(ctx, s.readers("g")); took != timeout {
			t.Errorf("the readers ended after %v", took)
		}
		s.Close()
		if memory := s.Stats().Memory; memory != 0 {
			t.Errorf("%d bytes are pinned", memory)
		}
	})
}
