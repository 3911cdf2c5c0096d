package store_test

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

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
	o := storetest.ManualRetention(warmlog.Options{Retention: warmlog.Retention{MaxBytes: maxBytes}})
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
	o = storetest.ManualRetention(o)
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

// fileSizesAfterAppend opens a store, appends a message with keys, and returns the sizes of its queue file and index
// file. It skips the test on a disk that is too small for those of RocketMQ.
func fileSizesAfterAppend(t *testing.T, dir string, o warmlog.Options) (sizes [2]int64) {
	t.Helper()
	if disk, err := fsutil.DiskUsage(dir); err == nil && disk.All > 0 && disk.All < 2<<30 {
		t.Skip("needs a temporary directory on a disk of 2 GiB")
	}
	s, err := warmlog.Open(dir, o)
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	appendWithKeys(t, s, 0, 1)
	must(t, s.Close())
	for i, pattern := range []string{"consumequeue/orders/0/*", "index/*"} {
		files, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil || len(files) != 1 {
			t.Fatalf("%s matches %v, want one file; error: %v", pattern, files, err)
		}
		info, err := os.Stat(files[0])
		must(t, err)
		sizes[i] = info.Size()
	}
	return sizes
}

const rocketMQIndexSize = 420_000_040

func TestNewStoreWithMaxBytesHasTheQueuesAndIndexOfRocketMQ(t *testing.T) {
	t.Parallel()
	for _, maxBytes := range []int64{6_000_000, 64 << 20, 1 << 30} {
		got := fileSizesAfterAppend(t, t.TempDir(), warmlog.Options{Retention: warmlog.Retention{MaxBytes: maxBytes}})
		if want := [2]int64{6_000_000, rocketMQIndexSize}; got != want {
			t.Errorf("with a MaxBytes of %d the files have %v bytes, want %v", maxBytes, got, want)
		}
	}
}

func TestMaxBytesLimitsTheIndexOnlyOfAStoreThatHasChosenItsSizes(t *testing.T) {
	t.Parallel()
	for name, want := range map[string][2]int64{
		"release 0.6": {40_960, 5_505_064},
		"the user":    {20_000, rocketMQIndexSize},
	} {
		dir, limits := t.TempDir(), warmlog.Retention{MaxBytes: 64 << 20}
		s := storetest.Create(t, dir, warmlog.Options{QueueFileSize: want[0], NoIndex: true})
		_, err := s.Append(t.Context(), &message.Message{Topic: "keyless"})
		must(t, err)
		must(t, s.Close())
		if got := fileSizesAfterAppend(t, dir, warmlog.Options{Retention: limits}); got != want {
			t.Errorf("after %s has chosen the size of queue files, the files have %v bytes, want %v", name, got, want)
		}
	}
}
