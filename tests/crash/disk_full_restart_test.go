package crash_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// leaderLog is the log of a leader as its followers receive it.
type leaderLog struct {
	raw  []byte
	ends []int64 // end offset of each record
}

const leaderSegment = 16 << 10

func newLeaderLog(t *testing.T, n int64) (l leaderLog) {
	t.Helper()
	s := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: leaderSegment})
	defer s.Close()
	for off := range n {
		r, err := s.Append(context.Background(), storetest.Message("orders", 0, off, 500))
		must(t, err)
		l.ends = append(l.ends, r.PhysicalOffset+int64(r.Size))
	}
	l.raw = make([]byte, l.ends[n-1])
	for at := 0; at < len(l.raw); {
		n, err := parts.Of(s).ReadRaw(int64(at), l.raw[at:])
		must(t, err)
		at += n
	}
	return l
}

// The disk of a follower fills up while it truncates its log, or the follower is killed before it records the
// truncation as done. After a start on the full disk the truncation is complete: records that are appended later
// survive any restart.
func TestTruncationCompletesAfterFullDisk(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	log := newLeaderLog(t, 100)
	cut, whole := log.ends[60], int64(len(log.raw))
	storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		disk := disktest.New(t, 16)
		o := warmlog.Options{SegmentSize: leaderSegment, QueueFileSize: 2000, Durability: d, Role: getmessage.Slave}
		for _, free := range []int64{-2, -1, 0, 4, 12, 20, 28, 40, 80} { // free KiB; -1, -2: killed before the state file was updated, with and without the tail
			dir := filepath.Join(disk, fmt.Sprint("store", free))
			s := storetest.Create(t, dir, o)
			if must(t, parts.Of(s).AppendRaw(ctx, 0, log.raw[:cut])); free > -2 {
				must(t, parts.Of(s).AppendRaw(ctx, cut, log.raw[cut:]))
			}
			must(t, s.Dispatch(ctx))
			must(t, s.Checkpoint(ctx))
			filler := disktest.Fill(t, disk)
			if free >= 0 {
				st, err := os.Stat(filler)
				must(t, err)
				must(t, os.Truncate(filler, st.Size()-free<<10))
				err = parts.Of(s).Truncate(ctx, cut)
				t.Logf("%d KiB free: %.200v", free, err)
				_ = s.Close()
			} else {
				must(t, s.Close())
				state, _, err := layout.OpenState(layout.Store(dir).State())
				must(t, err)
				must(t, state.Update(func(st *layout.State) { st.Truncating, st.TruncateTo = true, cut }))
				must(t, state.Close())
			}
			disktest.Fill(t, disk) // space that was freed since

			s = storetest.Create(t, dir, o)
			disktest.Free(t, filler)
			_, err := s.Retain(ctx) // measures the free space
			must(t, err)
			end := parts.Of(s).Ends().Written
			if end != cut && end != whole || free < 0 && end != cut {
				t.Errorf("%d KiB free: the log ends at %d", free, end)
			}
			must(t, parts.Of(s).AppendRaw(ctx, end, log.raw[end:]))
			for range 2 {
				must(t, s.Close())
				s = storetest.Create(t, dir, o)
				if end := parts.Of(s).Ends().Written; end != whole {
					t.Fatalf("%d KiB free: after a restart the log ends at %d, not %d: %q", free, end, whole, s.Notes())
				}
				storetest.Whole(t, s, "orders", 0, int64(len(log.ends)))
			}
			must(t, s.Close())
			must(t, os.RemoveAll(dir))
		}
	})
}

// The disk of a new follower is full when the first bytes arrive. Later the leader's log begins at a higher
// offset, and the follower copies it from there.
func TestNewFollowerAfterFullDisk(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	log := newLeaderLog(t, 150)
	storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		disk := disktest.New(t, 16)
		for _, startOver := range []bool{false, true} {
			for _, size := range []int64{1000, 8000, leaderSegment} { // of the first write
				const from = leaderSegment
				first := log.raw[from : from+size]
				first = first[:commitlog.CompleteRaw(from, first, leaderSegment)]
				dir := filepath.Join(disk, fmt.Sprint("store", startOver, size))
				o := warmlog.Options{SegmentSize: leaderSegment, QueueFileSize: 2000, Durability: d, Role: getmessage.Slave}
				s := storetest.Create(t, dir, o)
				filler := disktest.Fill(t, disk)
				for range 2 {
					if err := parts.Of(s).AppendRaw(ctx, from, first); !errors.Is(err, warmlog.ErrNoSpace) {
						t.Fatalf("full disk: %v", err)
					}
				}
				disktest.Free(t, filler)
				_, err := s.Retain(ctx) // measures the free space
				must(t, err)
				if startOver {
					must(t, parts.Of(s).StartOver(ctx))
				}
				must(t, parts.Of(s).AppendRaw(ctx, 3*leaderSegment, log.raw[3*leaderSegment:]))
				for range 2 {
					low, high, err := s.QueueBounds(ctx, "orders", 0)
					must(t, err)
					if got := storetest.Drain(t, s, "orders", 0, low); high != int64(len(log.ends)) || int64(len(got.Offsets)) != high-low || len(got.Corrupt) > 0 {
						t.Errorf("the queue has %d to %d, %d messages, corrupt %v", low, high, len(got.Offsets), got.Corrupt)
					}
					must(t, s.Close())
					s = storetest.Create(t, dir, o)
				}
				must(t, s.Close())
			}
		}
	})
}

// The first bytes of a new follower begin above 0, and find no space. A high watermark arrives nevertheless.
func TestWatermarkOfAFollowerWithoutASegment(t *testing.T) {
	t.Parallel()
	log := newLeaderLog(t, 150)
	storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		disk := disktest.New(t, 16)
		o := warmlog.Options{SegmentSize: leaderSegment, QueueFileSize: 2000, Durability: d, Role: getmessage.Slave}
		s := storetest.Create(t, filepath.Join(disk, "store"), o)
		filler := disktest.Fill(t, disk)
		err := parts.Of(s).AppendRaw(t.Context(), leaderSegment, log.raw[leaderSegment:])
		if !errors.Is(err, warmlog.ErrNoSpace) {
			t.Fatalf("full disk: %v", err)
		}
		if end := parts.Of(s).Ends().Written; end != 0 {
			t.Errorf("the empty log ends at %d", end)
		}
		disktest.Free(t, filler)
		must(t, parts.Of(s).SetVisibleLimit(int64(len(log.raw))))
		must(t, s.Dispatch(t.Context()))

		_, err = s.Retain(t.Context()) // measures the free space
		must(t, err)
		must(t, parts.Of(s).AppendRaw(t.Context(), leaderSegment, log.raw[leaderSegment:]))
		if _, high, err := s.QueueBounds(t.Context(), "orders", 0); high != int64(len(log.ends)) || err != nil {
			t.Errorf("the queue ends at %d, want %d; error %v", high, len(log.ends), err)
		}
	})
}

// A process is killed in the middle of a record, and the disk is full at the next start. The store opens, so
// that retention can free space.
func TestTornTailOnFullDisk(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
		for _, torn := range []int{60, 400, 900_000} { // bytes of the torn record, and garbage after it
			disk := disktest.New(t, 32)
			dir := filepath.Join(disk, "store")
			o := warmlog.Options{SegmentSize: 2 << 20, QueueFileSize: 2000, Durability: d}
			s := storetest.Create(t, dir, o)
			n := int64(0)
			for ; parts.Of(s).Ends().Written < 5<<20; n++ {
				_, err := s.Append(ctx, storetest.Message("orders", 0, n, 50_000))
				must(t, err)
			}
			end := parts.Of(s).Ends().Written
			must(t, s.Close())
			must(t, layout.CreateAbort(layout.Store(dir).Abort()))
			segment := filepath.Join(layout.Store(dir).CommitLog(), layout.FileName(end-end%o.SegmentSize))
			half := storetest.ReadAt(t, segment, 0, 50_000)[:min(torn, 50_000)]
			storetest.WriteAt(t, segment, end%o.SegmentSize, append(half, bytes.Repeat([]byte{1}, torn-len(half))...))
			disktest.Fill(t, disk)

			o.Retention = warmlog.Retention{MaxBytes: 2 << 20}
			o = storetest.ManualRetention(o)
			s = storetest.Create(t, dir, o)
			if now := parts.Of(s).Ends().Written; now != end {
				t.Errorf("the log ends at %d, not %d", now, end)
			}
			if deleted, err := s.Retain(ctx); len(deleted) == 0 || err != nil {
				t.Fatalf("retention has deleted %v: %v", deleted, err)
			}
			awaitSpace(t, s)
			_, err := s.Append(ctx, storetest.Message("orders", 0, n, 1000))
			must(t, err)
			must(t, s.Close())
		}
	})
}
