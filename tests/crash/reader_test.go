package crash_test

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// raceBytes is the maximum size of the log, in bytes.
const raceBytes = 128 << 20

// All records below the high watermark are complete. A reader checks the newest record as soon as it is visible,
// while producers append small and large records. At the end the reader checks the whole log, so that background
// work cannot have changed earlier records.
func TestReadersSeeWholeRecordsAtLogEnd(t *testing.T) {
	for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		t.Run(fmt.Sprintf("durability %d", d), func(t *testing.T) {
			s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: 16 << 20, QueueFileSize: 20 * 10000, Durability: d})
			defer s.Close()
			var stop atomic.Bool
			defer time.AfterFunc(2*time.Second, func() { stop.Store(true) }).Stop()
			var group, reader sync.WaitGroup
			for id, size := range []int{1000, 200_000} {
				group.Go(func() {
					for off := int64(0); !stop.Load(); off++ {
						if _, max := s.Bounds(); max > raceBytes {
							return
						}
						m := storetest.Message(crashTopic, int32(id), off, size)
						if _, err := s.Append(context.Background(), m); err != nil {
							t.Errorf("append: %v", err)
							return
						}
					}
				})
			}
			group.Go(func() { // batches reach the file by system call, single records by the mapping
				for off := int64(0); !stop.Load(); off += 40 {
					if _, max := s.Bounds(); max > raceBytes {
						return
					}
					var batch []*message.Message
					for i := range int64(40) {
						batch = append(batch, storetest.Message(crashTopic, 2, off+i, 500))
					}
					if _, err := s.Put(context.Background(), warmlog.PutOptions{}, batch...); err != nil {
						t.Errorf("append: %v", err)
						return
					}
				}
			})
			reader.Go(func() {
				for _, pos := s.Bounds(); !stop.Load() && !t.Failed(); {
					if _, max := s.Bounds(); max > pos {
						checkFrom(t, s, pos, 1)
						_, pos = s.Bounds() // the next record starts here
					}
				}
			})
			group.Wait()
			stop.Store(true)
			reader.Wait()
			must(t, s.Dispatch(context.Background()))
			_, end := s.Bounds()
			if to := checkFrom(t, s, 0, math.MaxInt); to != end && !t.Failed() {
				t.Errorf("read up to %d of %d", to, end)
			}
			t.Logf("%d bytes", end)
		})
	}
}

// checkFrom checks up to n visible records from a physical offset, and returns the end offset of the last one.
func checkFrom(t *testing.T, s *warmlog.Store, pos int64, n int) int64 {
	for v, err := range s.Records(context.Background(), pos) {
		if err != nil {
			t.Errorf("a visible record at or above %d: %v", pos, err)
			return pos
		}
		if err := storetest.Check(v, crashTopic, v.QueueID(), v.QueueOffset()); err != nil {
			t.Errorf("a visible record at %d: %v", v.PhysicalOffset(), err)
			return pos
		}
		pos = v.PhysicalOffset() + int64(v.Size())
		if n--; n == 0 {
			break
		}
	}
	return pos
}
