package warmlog

import (
	"errors"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/recovery"
	"github.com/warmlog/warmlog/message"
)

// Errors of opening and reading.
var (
	// ErrClosed: the store is closed.
	ErrClosed = health.ErrClosed

	// ErrUnsupported: the store uses a feature of RocketMQ that this engine does not have, or a later release has
	// written it.
	ErrUnsupported = layout.ErrUnsupported

	// ErrInUse: another process, or another Store of this one, has the store open for writing.
	ErrInUse = layout.ErrLocked

	// ErrCorrupt: stored bytes violate the format. The error is or wraps a *message.CorruptionError, which
	// has the file and the offset.
	ErrCorrupt = message.ErrCorrupt

	// ErrGone: a physical offset lies below the beginning of the log, or messages were removed before they were read.
	ErrGone = commitlog.ErrGone

	// ErrBeyond: a physical offset lies beyond the end of the log.
	ErrBeyond = commitlog.ErrBeyond

	// ErrLimit: the process has reached its limit of open files or mappings. The error names the limit, its
	// value and the share of the stores. Nothing has changed; try again after closing files or raising the
	// limit.
	//
	// Each segment and each queue file that is in use takes one descriptor and one mapping. A store keeps at most half
	// as many files open as the lower of the two limits allows. Each store counts only its own files, so several stores
	// in one process can reach the limit together.
	ErrLimit = mapfile.ErrLimit

	// ErrUnknownQueue: the store has no such queue.
	ErrUnknownQueue = errors.New("unknown queue")

	// ErrLogMissing: the commit log, or its newest part, is missing, while queues and state exist. See
	// [Options].AcceptLoss. It is also the cause of the condition [SegmentMissing].
	ErrLogMissing = recovery.ErrLogMissing
)

// Errors of appends.
var (
	// ErrReadOnly: the store is open for reading only.
	ErrReadOnly = errors.New("store is read-only")

	// ErrInvalid: the message violates a limit of the format or of the store. Nothing was written.
	ErrInvalid = message.ErrInvalid

	// ErrConflict: the queue does not end at PutOptions.ExpectedEnd, or a unique key is taken elsewhere. Nothing was
	// written. The error is a [*ConflictError], or a *kv.ConflictError if a key of a table has another version.
	ErrConflict = generation.ErrUnexpected

	// ErrMoved: a consumer group is not at the offset that a commit expects. Nothing was written. The error is a
	// [*MovedError].
	ErrMoved = errors.New("the group was moved")

	// ErrFailed: a write or sync failed, or the disk or the files of the store are gone. The store accepts no messages
	// until it is reopened; reads continue.
	// The message of an append that returns it may be in the log.
	ErrFailed = commitlog.ErrFailed

	// ErrNoSpace: the disk has no space for the message, or no inodes for the files of its queue. Nothing was written.
	// Appends succeed again as soon as there is space: see docs/retention.md#when-the-disk-is-full. If a queue or the
	// size of the segments keeps the limits from freeing the disk, the error names that cause and its remedies.
	//
	// A store with a node or a scheduler refuses producers before the disk is full, so that the writers which drain it
	// can go on. Producers leave the size of the waiting messages, a margin, and one segment for the results of
	// consumers. The margin is a 64th of the disk, at most 256 MiB, and the space for that segment at most a sixteenth.
	// New timers, delayed messages and transactions are refused one margin earlier. Producers leave less if they could
	// not reach a limit of [Retention] otherwise, and at a node without a scheduler at most twice the size of the log.
	//
	// When inodes run short, new queues are refused first. They leave an eighth of the inodes, at most 1,024, to the
	// existing queues. Inodes are not counted where the file system reports no limit of them, as on btrfs and CephFS.
	// A store without a node or scheduler leaves up to 1 MiB of the disk to the program.
	ErrNoSpace = commitlog.ErrNoSpace

	// ErrBusy: the log has more unsynced bytes than Options.MaxUnsynced, or too many queue entries wait for a
	// checkpoint: see [CheckpointBlocked]. Nothing was written; a later append may succeed.
	//
	// New queue entries stay in memory until a checkpoint writes them. If checkpoints stall, producers wait once there
	// are 4 million entries (80 to 160 MiB), and get ErrBusy after 10 s. A slave then stops copying, and a master with
	// a lease hands over. Readers, trims, deletions, acknowledgements and the delivery of waiting messages go on, but
	// retention deletes no segment that is newer than the last checkpoint.
	ErrBusy = health.ErrBusy
)

// ErrRole is the error of an operation that does not fit the store's role. Only a master accepts messages, and only a
// slave accepts the log of another store.
var ErrRole = errors.New("wrong role")

// explained returns the error of a read for the caller: ErrClosed if the read met Close.
func (s *Store) explained(err error) error {
	switch {
	case err == nil:
		return nil
	case s.closed.Load():
		return ErrClosed
	}
	return mapfile.Explained(err)
}

// untilClosed wraps the yield function of an iteration. It explains errors, and ends the iteration with ErrClosed once
// the store is closed.
func (s *Store) untilClosed(yield func(*message.View, error) bool) func(*message.View, error) bool {
	return func(v *message.View, err error) bool {
		if s.closed.Load() {
			yield(nil, ErrClosed)
			return false
		}
		return yield(v, mapfile.Explained(err))
	}
}
