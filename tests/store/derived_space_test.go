package store_test

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// allocatedIn returns the disk space of the files in a directory.
func allocatedIn(t *testing.T, dir string) (bytes int64) {
	t.Helper()
	must(t, filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err == nil {
			bytes += fsutil.Allocated(info)
		}
		return err
	}))
	return bytes
}

// appendWithKeys appends the messages between two offsets to a queue, with the keys "k" and "k" followed by the offset.
func appendWithKeys(t *testing.T, s *warmlog.Store, from, to int) {
	t.Helper()
	for off := from; off < to; off++ {
		_, err := s.Append(t.Context(), &message.Message{Topic: "orders", Keys: fmt.Sprint("k k", off)})
		must(t, err)
	}
	must(t, s.Checkpoint(t.Context()))
}

// findsKeyOf checks that a search finds the message of appendWithKeys at an offset, and no other.
func findsKeyOf(t *testing.T, s *warmlog.Store, off int64) {
	t.Helper()
	found, err := s.FindByKey(t.Context(), warmlog.KeyQuery{Topic: "orders", Key: fmt.Sprint("k", off)})
	must(t, err)
	physical, _, err := s.Locate(t.Context(), "orders", 0, off)
	must(t, err)
	if len(found.Offsets) != 1 || found.Offsets[0] != physical || found.Corrupt != nil {
		t.Errorf("the key of the message at %d leads to %+v", physical, found)
	}
}

func TestQueuesAndIndexOfASmallLogStaySmall(t *testing.T) {
	t.Parallel()
	const maxBytes, messages = 512 << 10, 50_000
	paths := layout.Store(t.TempDir())
	o := warmlog.Options{Retention: warmlog.Retention{MaxBytes: maxBytes, Interval: time.Hour}}
	for _, from := range []int{0, messages} { // the second run finds the sizes without options
		s, err := warmlog.Open(string(paths), o)
		must(t, err)
		t.Cleanup(func() { _ = s.Close() })
		appendWithKeys(t, s, from, from+messages)
		retain(t, s)
		queues, index := allocatedIn(t, paths.ConsumeQueue()), allocatedIn(t, paths.Index())
		if queues > maxBytes/2 || index > 2*maxBytes {
			t.Errorf("the queues take %d bytes, and the index %d", queues, index)
		}
		findsKeyOf(t, s, int64(from+messages-1))
		storetest.Sound(t, s)
		must(t, s.Close())
	}
}

func TestLargeIndexFileGoesWithItsRecords(t *testing.T) {
	t.Parallel()
	const messages = 15_000
	paths := layout.Store(t.TempDir())
	o := warmlog.Options{SegmentSize: 256 << 10, IndexEntries: 1 << 20}
	o.Retention.Interval = time.Hour
	s := storetest.Create(t, string(paths), o)
	trimLeaves := func(below int64, want int) {
		t.Helper()
		must(t, s.Trim(t.Context(), "orders", 0, below))
		retain(t, s)
		if files, err := fsutil.List(paths.Index()); err != nil || len(files) != want {
			t.Fatalf("after a trim to %d the index has %v, want %d files; error: %v", below, files, want, err)
		}
	}
	appendWithKeys(t, s, 0, messages)
	trimLeaves(messages-10, 1)
	appendWithKeys(t, s, messages, 2*messages)
	trimLeaves(messages-5, 2)
	findsKeyOf(t, s, messages-1)
	findsKeyOf(t, s, messages)
	storetest.Sound(t, s)
	trimLeaves(2*messages-10, 1)

	storetest.Append(t, s, "keyless", 0, 0, 1)
	_, err := s.Append(t.Context(), &message.Message{Topic: "keyless", Body: make([]byte, 255<<10)})
	must(t, err)
	must(t, s.Trim(t.Context(), "keyless", 0, 1))
	trimLeaves(2*messages, 0)
	must(t, s.Close())
	s = storetest.Create(t, string(paths), o)
	appendWithKeys(t, s, 2*messages, 2*messages+1)
	findsKeyOf(t, s, 2*messages)
	storetest.Sound(t, s)
}
