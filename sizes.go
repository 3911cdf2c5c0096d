package warmlog

import (
	"context"
	"fmt"
	"math/bits"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/recovery"
	"github.com/warmlog/warmlog/internal/store/work"
)

// A queue file or index file can go only when all its records have left the log. With RocketMQ's sizes, each queue can
// keep 6 MB of expired entries, which fills a small disk for good. Holes would free them, but RocketMQ truncates a
// queue at its first entry of zeros. So a store with little space has smaller files, which RocketMQ can be set to.

const (
	// ampleSpace is the number of bytes from which on a store has RocketMQ's sizes. RocketMQ needs as much for the two
	// segments that it allocates by default.
	ampleSpace = 2 << 30

	// One file of each queue may take a quarter of the space. A new store expects plannedQueues.
	queueFileShare = 4
	plannedQueues  = 256
	// Each file costs a sync and an inode, and ends a pull. Only a disk that has filled up gets the smallest ones.
	minNewQueueEntries = 1024
	minQueueEntries    = 128
	// minExpiredBytes is the size of expired entries from which on smaller files are worth a rewrite.
	minExpiredBytes = 1 << 20

	// An index file may take an eighth of the space. keyBytes is the size of an entry with its part of the slots.
	indexFileShare  = 8
	keyBytes        = 21
	minIndexEntries = 16 << 10
)

// Retention frees a disk only by whole segments, and never by the one that is being written. So the disk must hold
// several of them, or no limit can keep it from filling up.
const (
	// ampleForSegments is the size of a disk in bytes from which on its segments have RocketMQ's size.
	ampleForSegments = 4 * layout.RocketMQSegmentSize
	// segmentShare is the part of a smaller disk that a segment may take.
	segmentShare = 8
	// recordOverhead is more than a record has besides its body, together with the records that accompany it.
	recordOverhead = 64 << 10
)

// newSegmentSize returns the size of the segments of a new log in bytes, unless a limit or a master has another one.
// It returns 0 if the user has chosen the size.
func (s *Store) newSegmentSize() int64 {
	if s.options.SegmentSize != 0 {
		return 0
	}
	disk := s.diskOf(s.paths.CommitLog()).All
	if disk == 0 || disk >= ampleForSegments {
		return layout.RocketMQSegmentSize
	}
	body := min(int64(s.options.MaxBody), layout.RocketMQSegmentSize)
	record := (body + 2*recordOverhead - 1) / recordOverhead * recordOverhead // whole pages on any machine
	return min(max(entriesIn(disk/segmentShare, 1, 1), record), layout.RocketMQSegmentSize)
}

// entriesIn returns the number of entries of a size that fit into some bytes, rounded down to a power of two.
func entriesIn(bytes, entrySize, minEntries int64) int64 {
	return 1 << (bits.Len64(uint64(max(bytes/entrySize, minEntries))) - 1)
}

// diskOf measures the file system of a part of the store, which may not exist yet. The zero value has no limit.
func (s *Store) diskOf(dir string) fsutil.Usage {
	disk, err := fsutil.DiskUsage(dir)
	if err != nil {
		disk, _ = fsutil.DiskUsage(string(s.paths))
	}
	return disk
}

// spaceFor returns the bytes to which the files in a directory must be in proportion, or 0 if the space is ample.
func (s *Store) spaceFor(dir string) int64 {
	space := int64(ampleSpace)
	if all := s.diskOf(dir).All; all > 0 {
		space = min(space, all)
	}
	if limit := s.options.Retention.MaxBytes; limit > 0 && limit < space && s.sizesFollowMaxBytes(space) {
		space = limit
	}
	if space == ampleSpace {
		return 0
	}
	return space
}

// sizesFollowMaxBytes reports whether the files on a disk with some bytes of space are in proportion to MaxBytes.
//
// A RocketMQ broker, or a program that names RocketMQ's sizes, cannot open other files. So a new store gives those
// sizes up only if its disk is too small for them anyway, or if one queue file would be larger than the whole log.
func (s *Store) sizesFollowMaxBytes(space int64) bool {
	if s.options.SegmentSize != 0 || s.options.QueueFileSize != 0 {
		return false
	}
	if len(s.log.Segments()) == 0 {
		return space < ampleSpace || s.options.Retention.MaxBytes < consumequeue.DefaultFileSize
	}
	// A store that has chosen small queue files keeps a small index. It always chooses a power of two of entries.
	recorded := layout.RecordedQueueFileSize(s.paths)
	return recorded < consumequeue.DefaultFileSize && bits.OnesCount64(uint64(recorded/consumequeue.EntrySize)) == 1
}

// newQueueFileSize returns the size of the first queue file in bytes, or 0 for that of RocketMQ.
func (s *Store) newQueueFileSize() int64 {
	if s.readOnly {
		return layout.RecordedQueueFileSize(s.paths) // the writer has chosen it
	}
	space := s.spaceFor(s.paths.ConsumeQueue())
	if space == 0 {
		return 0
	}
	const entry = consumequeue.EntrySize
	return entry * entriesIn(space/queueFileShare/plannedQueues, entry, minNewQueueEntries)
}

// maxIndexEntries returns the largest capacity of a new index file without Options.IndexEntries, or 0 for any.
func (s *Store) maxIndexEntries() int {
	if s.readOnly {
		return 0
	}
	space := s.spaceFor(s.paths.Index())
	if space == 0 {
		return 0
	}
	return int(entriesIn(space/indexFileShare, keyBytes, minIndexEntries))
}

// shrinkQueueFiles gives a recovered store smaller queue files if their expired entries take more space than the log,
// and more than is free. That happens with very many queues, and with files of RocketMQ's size on a small disk.
func (s *Store) shrinkQueueFiles(ctx context.Context) error {
	plan := s.recovered.Plan
	isSettled := plan.TrustState && plan.Truncation == recovery.NoTruncation
	if s.options.QueueFileSize != 0 || s.log.Min() == 0 || !isSettled {
		return nil
	}
	free := s.diskOf(s.paths.ConsumeQueue()).Free()
	expired, queues := s.measureExpiredEntries(ctx, max(free, s.log.Max()-s.log.Min(), minExpiredBytes))
	if expired == 0 {
		return nil
	}
	const entry = consumequeue.EntrySize
	size := entry * entriesIn((expired+free)/queueFileShare/max(queues, plannedQueues), entry, minQueueEntries)
	if size >= s.dispatch.QueueFileSize() {
		return nil
	}
	s.notes.add(fmt.Sprintf("expired queue entries take %d bytes; queue files now have %d bytes instead of %d",
		expired, size, s.dispatch.QueueFileSize()))
	x := s.checkpoints.Exclusive()
	defer x.Release()
	err := x.ResizeQueues(ctx, size)
	s.describeQueuesToReserve()
	if fsutil.NoSpace(err) { // the full disk needs reads and deletions
		s.notes.add(fmt.Sprintf("opened without a checkpoint: %v", err))
		return nil
	}
	return err
}

// measureExpiredEntries returns the bytes of the expired entries that share a file with later ones, and the number of
// queues with a file. Both are 0 unless the bytes exceed a limit, and all queues can be read.
func (s *Store) measureExpiredEntries(ctx context.Context, limit int64) (bytes, queues int64) {
	var atMost int64
	for q := range s.queues.Each {
		known, _ := q.Known()
		atMost += min(known.Max, q.FileEntries()) * consumequeue.EntrySize
	}
	if atMost <= limit { // saves the reads
		return 0, 0
	}
	for q := range s.queues.Each {
		low, end, err := q.Bounds(ctx)
		if err != nil {
			return 0, 0
		}
		if end > 0 {
			bytes += min(low, end-1) % q.FileEntries() * consumequeue.EntrySize // an empty queue keeps its last file
			queues++
		}
	}
	if bytes <= limit {
		return 0, 0
	}
	return bytes, queues
}

// describeQueuesToReserve tells the reserve what the entries of the queues will cost.
func (s *Store) describeQueuesToReserve() {
	queues := s.dispatch.DescribeQueues()
	queues.Journal = JournalTopic
	s.reserve.SetQueues(queues)
}

// admitKeys returns an error if the key index would take disk space that is set aside for accepted work.
func (s *Store) admitKeys(bytes int64) error {
	if s.work == nil { // during recovery
		return work.AdmitKeysOfRecovery(s.paths, bytes)
	}
	return s.work.AdmitKeys(bytes)
}
