package crash_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// A sequential read can cache a segment in folios of many pages. ext4 then needs disk space for a whole folio before
// it allows a store to one of its mapped pages, although the record's own page has space.
func TestSmallAppendsOnAFullDiskWithLargeFolios(t *testing.T) {
	t.Parallel()
	disk := disktest.New(t, 16)
	dir := filepath.Join(disk, "store")
	options := warmlog.Options{SegmentSize: 4 << 20, QueueFileSize: 20 * 10_000, NoIndex: true}
	s := storetest.Create(t, dir, options)
	next := storetest.Append(t, s, "orders", 0, 0, 2001)
	must(t, s.Checkpoint(t.Context()))
	must(t, s.Close())
	filler := disktest.Fill(t, disk)
	s = storetest.Create(t, dir, options)

	segment, err := os.Open(filepath.Join(layout.Store(dir).CommitLog(), layout.FileName(0)))
	must(t, err)
	defer segment.Close()
	storetest.Evict(t, segment)
	_, err = io.Copy(io.Discard, segment)
	must(t, err)

	for ; ; next++ {
		_, err := s.Append(t.Context(), storetest.Message("orders", 0, next, 10))
		if errors.Is(err, warmlog.ErrNoSpace) {
			break
		}
		must(t, err)
	}
	storetest.Whole(t, s, "orders", 0, next)
	disktest.Free(t, filler)
	must(t, s.Close())
	storetest.Whole(t, storetest.Create(t, dir, options), "orders", 0, next)
}
