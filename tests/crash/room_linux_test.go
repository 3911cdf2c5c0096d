package crash_test

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/schedule"
)

func TestFillingDiskStopsWritesInTheOrderOfTheirOrigins(t *testing.T) {
	t.Parallel()
	const size = 4 << 10
	dir := filepath.Join(disktest.Tmpfs.New(t, 16), "store")
	s := storetest.Create(t, dir, warmlog.Options{SegmentSize: 1 << 20})
	scheduler, err := schedule.Open(s, schedule.Options{})
	must(t, err)
	defer scheduler.Close()
	for range 8 { // the debt is less than a margin
		_, err := scheduler.At(t.Context(), storetest.Message("orders", 0, 0, size), s.Now().Add(time.Hour))
		must(t, err)
	}
	// fill appends until the disk refuses an origin, and returns the bytes that it has taken.
	fill := func(origin work.Origin) (bytes int) {
		r, m := parts.Of(s), storetest.Message("orders", 0, 0, size)
		for ; ; bytes += size {
			_, _, err := r.Submit(t.Context(), work.Class{Origin: origin}, r.Term(), m)
			if errors.Is(err, warmlog.ErrNoSpace) {
				return bytes
			}
			must(t, err)
		}
	}
	// A checkpoint can free the few pages that were reserved for the entries of new queues.
	const noise = 4 * size
	for _, sameRoom := range [][]work.Origin{
		{work.New, work.Copy},
		{work.Progress, work.Accepted, work.Repeatable},
		{work.Partial},
		{work.Urgent},
		{work.Passing},
		{work.Saving},
		{work.Owed, work.Releasing, work.Freeing},
	} {
		must(t, s.Checkpoint(t.Context()))
		if bytes := fill(sameRoom[0]); bytes <= noise {
			t.Errorf("origin %d gets only %d bytes after those before it", sameRoom[0], bytes)
		}
		for _, origin := range sameRoom[1:] {
			if bytes := fill(origin); bytes > noise {
				t.Errorf("origin %d gets %d bytes after origin %d", origin, bytes, sameRoom[0])
			}
		}
	}
}
