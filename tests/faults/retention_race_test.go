package faults_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// producedOffsets collects the physical offsets of appended messages by queue.
type producedOffsets struct {
	mu  sync.Mutex
	pos [4][]int64
}

func (r *producedOffsets) add(id int32, pos int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pos[id] = append(r.pos[id], pos)
}

// any returns a random message of a queue.
func (r *producedOffsets) any(rng *rand.Rand, id int32) (off, pos int64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := r.pos[id]
	if len(all) == 0 {
		return 0, 0, false
	}
	// Half of the messages are recent ones, close to the deleted segments.
	off = rng.Int64N(int64(len(all)))
	if rng.IntN(2) == 0 {
		off = max(0, int64(len(all))-100+rng.Int64N(100))
	}
	return off, all[off], true
}

// Retention deletes segments continuously during appends, while 16 goroutines read random messages by queue
// offset and by physical offset. Each read returns the requested message, or reports that it is deleted. The
// segments never have a gap. The log grows by 120 segments, multiplied by WARMLOG_CRASH_ROUNDS.
func TestReadersDuringRetentionAndAppends(t *testing.T) {
	const size = 4 << 10
	ctx := context.Background()
	storetest.Each(t, map[string]warmlog.Durability{"written": warmlog.Written, "flushed": warmlog.Flushed}, func(t *testing.T, d warmlog.Durability) {
		dir := t.TempDir()
		var s *warmlog.Store
		var all producedOffsets
		var producers, others sync.WaitGroup
		var stop atomic.Bool
		var gone, reads, fails, deleted atomic.Int64
		fail := func(err error) {
			if err != nil && fails.Add(1) <= 5 {
				t.Error(err)
			}
		}
		expired := func(e warmlog.Expired) { // called by retention only, one at a time
			if _, err := os.Stat(e.File); !os.IsNotExist(err) || e.From != deleted.Load()*size {
				fail(fmt.Errorf("deleted %+v after %d others: %w", e, deleted.Load(), err))
			}
			deleted.Add(1)
			for _, seg := range s.Segments() {
				if _, err := os.Stat(seg.File); err != nil {
					fail(err)
				}
			}
		}
		s = storetest.Create(t, dir, warmlog.Options{SegmentSize: size, QueueFileSize: 400, Durability: d, Events: warmlog.Events{Expired: expired},
			Retention: warmlog.Retention{MaxBytes: 10 * size, Interval: time.Hour}})
		defer s.Close()
		until := int64(storetest.Rounds(120)) * size
		for id := range all.pos {
			producers.Go(func() {
				// The other producers can fill the log before this one starts, and its queue must exist all the same.
				for off := int64(0); off == 0 || s.Stats().Written < until && fails.Load() == 0; off++ {
					r, err := s.Append(ctx, storetest.Message("orders", int32(id), off, 40+int(off*37%400)))
					if err != nil || r.QueueOffset != off {
						fail(fmt.Errorf("append to %d: %+v, want offset %d: %w", id, r, off, err))
						return
					}
					all.add(int32(id), r.PhysicalOffset)
				}
			})
		}
		for n := range 16 {
			others.Go(func() {
				rng := rand.New(rand.NewPCG(uint64(n), 12))
				var b getmessage.Batch
				defer b.Release()
				for ; !stop.Load(); runtime.Gosched() {
					id := rng.Int32N(int32(len(all.pos)))
					off, pos, ok := all.any(rng, id)
					low, _, err := s.QueueBounds(ctx, "orders", id)
					if !ok || err != nil {
						continue // the queue has no message yet
					}
					found := true
					switch n % 4 {
					case 3:
						err = readOnce(s, rng, id, low)
					case 2:
						found, err = recordOnce(s, id, off, pos)
					default:
						found, err = pullOnce(s, &b, id, off, low)
					}
					fail(err)
					if reads.Add(1); !found {
						gone.Add(1)
					}
				}
			})
		}
		others.Go(func() {
			for ; !stop.Load(); runtime.Gosched() {
				fail(contiguous(s.Segments()))
			}
		})
		others.Go(func() {
			for !stop.Load() {
				fail(s.Checkpoint(ctx))
				_, err := s.Retain(ctx)
				fail(err)
			}
		})
		producers.Wait()
		waitfor.State(t, "deletions, and reads of deleted messages", func() (string, bool) {
			low, _ := s.Bounds()
			state := fmt.Sprintf("the log starts at %d of %d, %d reads", low, until, gone.Load())
			return state, low >= until-15*size && gone.Load() >= 100 || t.Failed()
		})
		stop.Store(true)
		others.Wait()
		t.Logf("%d reads, %d of deleted messages, %d segments deleted", reads.Load(), gone.Load(), deleted.Load())
		if deleted.Load() < until/size/2 {
			t.Errorf("%d segments were deleted of %d", deleted.Load(), until/size)
		}
		must(t, s.Dispatch(ctx))
		for id, pos := range all.pos {
			low, high, err := s.QueueBounds(ctx, "orders", int32(id))
			must(t, err)
			if got := storetest.Drain(t, s, "orders", int32(id), low); int64(len(got.Offsets)) != high-low || high != int64(len(pos)) || len(got.Corrupt) > 0 {
				t.Errorf("orders/%d: %d messages in [%d, %d), %d were appended; corrupt %v", id, len(got.Offsets), low, high, len(pos), got.Corrupt)
			}
		}
		must(t, s.Close())
		if _, corruption := storetest.Verify(t, dir); len(corruption) > 0 {
			t.Error(corruption)
		}
	})
}

// contiguous returns an error if there is a gap between segments.
func contiguous(segments []warmlog.SegmentInfo) error {
	for i := 1; i < len(segments); i++ {
		if segments[i].From != segments[i-1].To {
			return fmt.Errorf("a gap between segments: %+v, %+v", segments[i-1], segments[i])
		}
	}
	return nil
}

// recordOnce reads the log from the physical offset of a message.
func recordOnce(s *warmlog.Store, id int32, off, pos int64) (found bool, err error) {
	for v, err := range s.Records(context.Background(), pos) {
		if err != nil {
			return false, fmt.Errorf("record at %d: %w", pos, err)
		}
		if v.PhysicalOffset() == pos {
			return true, storetest.Check(v, "orders", id, off)
		}
		if low, _ := s.Bounds(); v.PhysicalOffset() < pos || low <= pos {
			return false, fmt.Errorf("record at %d instead of %d; the log begins at %d", v.PhysicalOffset(), pos, low)
		}
		return false, nil
	}
	return true, nil // not yet visible
}
