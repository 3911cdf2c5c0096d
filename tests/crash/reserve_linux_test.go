package crash_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

const smallSegment = 256 << 10

// keepOne makes retention delete all but the newest segments, when the test calls it.
var keepOne = warmlog.Retention{MaxBytes: smallSegment, Interval: time.Hour}

// onEachDisk runs a test with a disk of 16 MiB for each file system and durability.
func onEachDisk(t *testing.T, test func(t *testing.T, disk string, o warmlog.Options)) {
	t.Parallel()
	disktest.Each(t, func(t *testing.T, kind disktest.Kind) {
		storetest.Each(t, durabilities, func(t *testing.T, d warmlog.Durability) {
			test(t, kind.New(t, 16), warmlog.Options{SegmentSize: smallSegment, QueueFileSize: 20_000, Durability: d})
		})
	})
}

// appendRound appends one message to each of some queues of a topic.
func appendRound(t *testing.T, s *warmlog.Store, topic string, queues int32, size int) error {
	var round []*message.Message
	for id := range queues {
		round = append(round, &message.Message{Topic: topic, QueueID: id, Body: make([]byte, size)})
	}
	_, err := s.Put(t.Context(), warmlog.PutOptions{}, round...)
	return err
}

// appendUntilFull appends until the store reports a full disk.
func appendUntilFull(t *testing.T, s *warmlog.Store, queues int32, size int) {
	t.Helper()
	var err error
	for err == nil {
		err = appendRound(t, s, "orders", queues, size)
	}
	if !errors.Is(err, warmlog.ErrNoSpace) || errors.Is(err, warmlog.ErrFailed) {
		t.Fatalf("on the full disk: %v", err)
	}
}

// deleteOldSegments applies keepOne, and checks that the first segment is gone.
func deleteOldSegments(t *testing.T, s *warmlog.Store) {
	t.Helper()
	before, _ := s.Bounds()
	must(t, s.SetRetention(keepOne))
	_, err := s.Retain(t.Context())
	must(t, err)
	if after, _ := s.Bounds(); after == before {
		t.Fatalf("retention has deleted nothing: %v", s.Health())
	}
}

// awaitAppend waits until an append succeeds. A process that a parallel test starts can hold deleted files.
func awaitAppend(t *testing.T, s *warmlog.Store) {
	t.Helper()
	waitfor.Equal(t, "the error of an append", "<nil>", func() string {
		return fmt.Sprint(appendRound(t, s, "orders", 1, 100))
	})
}

// copyBlocks copies a directory. Unlike those of os.CopyFS, the files have blocks of their own on each file system.
func copyBlocks(t *testing.T, from, to string) {
	t.Helper()
	must(t, fs.WalkDir(os.DirFS(from), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return os.Mkdir(filepath.Join(to, name), 0o755)
		}
		content, err := os.ReadFile(filepath.Join(from, name))
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, name), content, 0o644)
	}))
}

// The store fills its disk before its first checkpoint, so no queue has a file or directory yet.
func TestRetentionFreesADiskThatTheStoreHasFilled(t *testing.T) {
	onEachDisk(t, func(t *testing.T, disk string, o warmlog.Options) {
		s := storetest.Create(t, filepath.Join(disk, "store"), o)
		appendUntilFull(t, s, 100, 1000)
		deleteOldSegments(t, s)
		awaitAppend(t, s)
		must(t, s.Close())
	})
}

// Another process takes each block that becomes free, between all steps. The store begins as a kill has left it.
func TestStoreWorksOnADiskThatStaysFull(t *testing.T) {
	onEachDisk(t, func(t *testing.T, disk string, o warmlog.Options) {
		live, dir := filepath.Join(disk, "live"), filepath.Join(disk, "store")
		s := storetest.Create(t, live, o)
		must(t, appendRound(t, s, "doomed", 4, 100))
		const rounds, queues = 12, 40
		for off := range int64(rounds) {
			var round []*message.Message
			for id := range int32(queues) {
				round = append(round, storetest.Message("orders", id, off, 1500))
			}
			_, err := s.Put(t.Context(), warmlog.PutOptions{}, round...)
			must(t, err)
		}
		copyBlocks(t, live, dir)
		must(t, s.Close())
		filler := disktest.Fill(t, disk)

		s = storetest.Create(t, dir, o)
		storetest.Whole(t, s, "orders", queues-1, rounds)
		storetest.FillDisk(t, s, disk)
		must(t, s.DeleteTopic(t.Context(), "doomed"))
		appendUntilFull(t, s, 1, 5000)
		storetest.FillDisk(t, s, disk)
		must(t, s.Close())
		disktest.Fill(t, disk)

		s = storetest.Create(t, dir, o)
		storetest.FillDisk(t, s, disk)
		deleteOldSegments(t, s)
		disktest.Free(t, filler)
		awaitAppend(t, s)
		must(t, s.Close())
	})
}

// The queue table and the file of tombstones are so large that the store writes only their changes.
func TestLargeTablesChangeOnAFullDisk(t *testing.T) {
	t.Parallel()
	disktest.Each(t, func(t *testing.T, kind disktest.Kind) {
		disk, o := kind.New(t, 16), warmlog.Options{SegmentSize: smallSegment, QueueFileSize: 20_000}
		dir := filepath.Join(disk, "store")
		s := storetest.Create(t, dir, o)
		for n := range 5 { // more than the fixed part of the reserve
			storetest.AddTombstones(t, s, fmt.Sprint(goneTopic, n), 200)
			must(t, s.Checkpoint(t.Context()))
		}
		storetest.AddQueues(t, s, idleTopic, largeTable)
		storetest.Append(t, s, "orders", 0, 0, 3000)
		must(t, s.Checkpoint(t.Context()))
		const deleted = 4
		for id := range int32(deleted) {
			storetest.FillDisk(t, s, disk)
			must(t, errors.Join(s.DeleteQueue(t.Context(), idleTopic, id), s.Checkpoint(t.Context())))
			if id == 1 { // the next deletion replaces the file
				must(t, s.Close())
				s = storetest.Create(t, dir, o)
			}
		}
		storetest.FillDisk(t, s, disk)
		deleteOldSegments(t, s)
		must(t, s.Close())
		s = storetest.Create(t, dir, o)
		queues, tombstones := len(s.Queues()), len(s.Deletions())
		if queues != largeTable-deleted+1 || tombstones != deleted {
			t.Errorf("%d queues and %d tombstones are left", queues, tombstones)
		}
	})
}

// Each segment has waiting messages. Their copies find space although the disk was filled while the store was closed.
func TestHeadroomSurvivesARestart(t *testing.T) {
	onEachDisk(t, func(t *testing.T, disk string, o warmlog.Options) {
		dir := filepath.Join(disk, "store")
		s := storetest.Create(t, dir, o)
		scheduler, err := schedule.Open(s, schedule.Options{})
		must(t, err)
		for range 12 {
			waiting := &message.Message{Topic: "later", Body: make([]byte, 30_000)}
			_, err := scheduler.At(t.Context(), waiting, time.Now().Add(time.Hour))
			must(t, err)
			must(t, appendRound(t, s, "orders", 1, 60_000))
		}
		must(t, errors.Join(scheduler.Close(), s.Close()))
		must(t, storetest.Create(t, dir, o).Close()) // without a scheduler
		disktest.Fill(t, disk)

		s = storetest.Create(t, dir, o)
		scheduler, err = schedule.Open(s, schedule.Options{})
		must(t, err)
		storetest.FillDisk(t, s, disk)
		must(t, s.SetRetention(warmlog.Retention{MaxBytes: smallSegment, Interval: 20 * time.Millisecond}))
		waitfor.AtLeast(t, "the beginning of the log", 2*smallSegment, func() int64 { return s.Stats().Min })
		must(t, errors.Join(scheduler.Close(), s.Close()))
	})
}

// The copy of a slave begins in the middle of each queue, so its first checkpoint also writes the fillers before that.
func TestSlaveFreesAFullDisk(t *testing.T) {
	master := storetest.Create(t, t.TempDir(), warmlog.Options{SegmentSize: smallSegment})
	for range 900 {
		must(t, appendRound(t, master, "orders", 80, 0))
	}
	from := (master.Stats().Written/smallSegment - 3) * smallSegment
	onEachDisk(t, func(t *testing.T, disk string, o warmlog.Options) {
		o.Role = getmessage.Slave
		s := storetest.Create(t, filepath.Join(disk, "store"), o)
		segment := make([]byte, smallSegment)
		for at := from; at < from+3*smallSegment; at += smallSegment {
			n, err := parts.Of(master).ReadRaw(at, segment)
			must(t, err)
			must(t, parts.Of(s).AppendRaw(t.Context(), at, segment[:n]))
		}
		must(t, s.Dispatch(t.Context()))
		storetest.FillDisk(t, s, disk)
		must(t, parts.Of(s).SetVisibleLimit(s.Stats().Written))
		deleteOldSegments(t, s)
		must(t, s.Close())
	})
}
