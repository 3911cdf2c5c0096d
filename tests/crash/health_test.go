package crash_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// Health reports why a store refuses messages, and recovers with the store.
func TestHealthRecovers(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	t.Run("full", func(t *testing.T) {
		disk := disktest.New(t, 64)
		s := storetest.Create(t, disk+"/store", warmlog.Options{Retention: warmlog.Retention{RefuseAbove: 80, Interval: 1 << 40}})
		defer func() { must(t, s.Close()) }()
		// Refused messages must not be counted.
		healthy := func(when string, full bool) {
			t.Helper()
			_, err := s.Retain(ctx)
			must(t, err)
			reported := slices.ContainsFunc(s.Stats().Conditions, func(c warmlog.Condition) bool { return c.Name == warmlog.DiskFull })
			if reported != full || errors.Is(s.Health(), warmlog.ErrNoSpace) != full || (s.Health() != nil) != full {
				t.Errorf("%s: %v, %v", when, reported, s.Health())
			}
			_, err = s.Append(ctx, storetest.Message("orders", 0, 0, 10))
			if errors.Is(err, warmlog.ErrNoSpace) != full || (err != nil) != full {
				t.Errorf("%s: append: %v", when, err)
			}
		}
		healthy("at first", false)
		must(t, s.Dispatch(ctx))
		if st := s.Stats(); st.Queues != 1 {
			t.Errorf("%+v", st)
		}
		ballast := disktest.Fill(t, disk)
		healthy("full", true)
		if _, err := s.Append(ctx, storetest.Message("refused", 0, 0, 10)); err == nil || s.Stats().Queues != 1 {
			t.Errorf("a refused message created a queue: %v, %+v", err, s.Stats())
		}
		disktest.Free(t, ballast)
		healthy("not full any more", false)
	})
	t.Run("failed", func(t *testing.T) {
		dir := t.TempDir()
		s := storetest.Create(t, dir, warmlog.Options{})
		storetest.Append(t, s, "orders", 0, 0, 5)
		must(t, s.Checkpoint(ctx))
		if err := s.Health(); err != nil {
			t.Error(err)
		}
		seg := filepath.Join(layout.Store(dir).CommitLog(), layout.FileName(0))
		var err error
		for off := int64(5); err == nil && off < 15; off++ { // zero-filling in the background can extend the file again
			must(t, os.Truncate(seg, 0)) // the next store into the mapping faults
			_, err = s.Append(ctx, storetest.Message("orders", 0, off, 10))
		}
		if !errors.Is(err, warmlog.ErrFailed) || !errors.Is(s.Health(), warmlog.ErrFailed) {
			t.Errorf("append: %v; health: %v", err, s.Health())
		}
		_ = s.Close()
		if !errors.Is(s.Health(), warmlog.ErrClosed) {
			t.Errorf("closed: %v", s.Health())
		}
		must(t, os.Remove(seg))
		must(t, os.RemoveAll(dir))
		s = storetest.Create(t, dir, warmlog.Options{})
		if err := s.Health(); err != nil {
			t.Errorf("opened again: %v", err)
		}
		must(t, s.Close())
	})
}

// The disk of a follower is full when it receives a part as large as a segment. Health reports that, and
// recovers when space is free, without a further append.
func TestFollowerHealthAfterFullDisk(t *testing.T) {
	t.Parallel()
	const segment = 1 << 20
	ctx := context.Background()
	leader := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: segment})
	for off := int64(0); parts.Of(leader).Ends().Written <= segment; off++ {
		_, err := leader.Append(ctx, storetest.Message("orders", 0, off, 10_000))
		must(t, err)
	}
	part := make([]byte, segment)
	n, err := parts.Of(leader).ReadRaw(0, part)
	must(t, err)
	if n != segment {
		t.Fatalf("%d bytes", n)
	}
	for _, d := range []warmlog.Durability{warmlog.Written, warmlog.Flushed} {
		disk := disktest.New(t, 32)
		follower := storetest.Create(t, filepath.Join(disk, "store"), warmlog.Options{SegmentSize: segment, Durability: d, Role: getmessage.Slave})
		filler := disktest.Fill(t, disk)
		refused := parts.Of(follower).AppendRaw(ctx, 0, part)
		if !errors.Is(refused, warmlog.ErrNoSpace) || !errors.Is(follower.Health(), warmlog.ErrNoSpace) {
			t.Fatalf("full disk: %v; health: %v", refused, follower.Health())
		}
		disktest.Free(t, filler)
		_, err := follower.Retain(ctx) // measures the free space, as the background does
		must(t, err)
		if err := follower.Health(); err != nil {
			t.Errorf("after space was freed: %v", err)
		}
		must(t, parts.Of(follower).AppendRaw(ctx, 0, part))
		must(t, follower.Close())
	}
}
