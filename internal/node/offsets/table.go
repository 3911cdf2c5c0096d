// Package offsets owns the offsets of consumer groups at one node: their table, its file, its records in the log, and
// its exchange with other nodes.
//
// The table is the merge of the file, the records after it, and the tables of the other nodes. A plain commit changes
// only the table. One that must be durable, or has results, is also a record in work.OffsetQueue.
//
// Invariants:
//
//   - An offset counts only in a log that has the message before it, and the results that were committed with it. So
//     the table follows the epochs of the log (epoch.go) and the deletions of queues, and a master checks each offset
//     against the end of its queue.
//   - No removal is more durable than the commits before it (durable.go).
//   - In a topic of Retention.TrimConsumed, a new group and a move back are durable when their call returns
//     (setbacks.go).
//
// Crash: plain commits since the last save are lost, and their messages are delivered again. The file is never on disk
// before the records that it includes, and no segment is deleted before the file has its records.
//
// After a reset, a fail-over or a deletion has moved a group, a commit counts only if its consumer knows of the move.
// Otherwise it would skip messages. The consumer's mark shows that. Without a mark, a commit counts only as far as the
// group has read since. Package tables applies these rules in mark.go and guard.go, and merges tables in merge.go. In
// this package:
//
//   - marks.go makes marks, and compares them with the history of the log.
//   - exchange.go merges the tables of other nodes, after epoch.go has fitted them to this log. Epochs are compared by
//     their IDs, because two masters can have used the same number. changes.go sends a large table by its changes.
//   - durable.go writes records of commits, and replay.go reads them.
//   - results.go commits together with results, for the root's commit.go. gaps.go has the ranges without messages
//     that such a commit may pass.
//   - newcomers.go stores where a new group begins.
//   - deletion.go handles the deletion of a topic, and unrecorded.go those without a record.
//
// Locks are taken in this order: Table.saving, Table.mergeMu or the turns; Table.recordMu, Table.followMu or
// Table.sizeMu; the lock of tables.Consumers; the locks of the store, or claims.mu and then the lock of a watcher.
// The other locks are held without taking another one.
package offsets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/replication"
)

var (
	// ErrFull is returned for a new position if the table has reached Options.MaxBytes.
	ErrFull = errors.New("the table of offsets is full")
	// ErrNegative is returned for a negative offset or queue id.
	ErrNegative = errors.New("negative")
)

// Options configure a table. All fields are required.
type Options struct {
	Dir      string // of the store
	MaxBytes int    // of the offsets as JSON
	// Moved is called for each group whose running consumers another node has moved. Urgent is called after a change
	// that the other nodes need soon. Neither may block.
	Moved  func(group string)
	Urgent func()
	// ShareNow sends the table to the other nodes before it returns.
	ShareNow func()
	// WaitsForSlaves reports whether appends do. FlushTable waits until the table is on the disk of this node, and of
	// the nodes that appends wait for. Both are called after Table.Attach.
	WaitsForSlaves func() bool
	FlushTable     func(context.Context) error
	Logger         *slog.Logger
}

// Position identifies the offset of a group in a queue.
type Position = positions.Key

// Table contains the offsets of all groups. [Load] returns it, and [Table.Attach] completes it. All other methods may
// be called concurrently.
type Table struct {
	options   Options
	consumers *tables.Consumers

	// These describe the file that was loaded.
	isFromRocketMQ, hasGenerations bool

	attached chan struct{}   // closed by Attach
	ctx      context.Context // ends when the node closes
	log      Log
	reader   statelog.Reader  // of the records; used with followMu held
	fence    *retention.Fence // nil in a table that is only read

	followed   atomic.Pointer[followed] // nil before the first success; stored with followMu held
	epoch      atomic.Int64             // of the log, as far as consumers knows it
	epochs     atomic.Int64             // see Table.Epochs
	isMergeDue atomic.Bool              // the tables of the other nodes were merged in another epoch

	countsReads atomic.Bool // see Table.CountReads

	// followMu is held while the table follows its log, or reads records. It guards the following fields.
	followMu sync.Mutex
	source   positions.Source
	fork     positions.Fork // the lowest one since an epoch was last entered

	recordMu sync.Mutex // held from taking changes until their records are written
	turns    turns
	gaps     gaps

	// limited is not set while a starting master may have offsets beyond the ends of its queues.
	limited     atomic.Bool
	prepareOnce sync.Once
	prepared    chan struct{} // closed when a master has the offsets of its slaves

	// Admit can refuse a new position of some bytes, for a table of a size. It is called without a lock, and must be
	// set before Attach. nil: only Options.MaxBytes applies.
	Admit func(p Position, bytes, size int) error
	// IsCurrent reports whether this master may decide on a mark of an epoch that its log lacks. It is called without a
	// lock, and must be set before the first pull.
	IsCurrent func(epoch int64) bool

	sizeMu sync.Mutex
	size   size // guarded by sizeMu

	mergeMu sync.Mutex // held by a merge, so that an older table of a node cannot follow its newer one
	peersMu sync.Mutex
	peers   map[string]*peer // by name; guarded by peersMu

	saving  sync.Mutex
	file    *tables.File // nil after Close; guarded by saving
	saved   savedState   // guarded by saving
	written *written     // nil before the first save; guarded by saving
	closing atomic.Bool
	unsaved atomic.Bool // the last save has failed

	setbacks    atomic.Int64 // counts the new groups and the offsets that went back
	backedUp    int64        // setbacks and removals that the backup of the file has; guarded by saving
	lacksGroups bool         // see Table.MayLackGroups; never changes after Load

	flusher       flusher
	confirmations confirmations
	claims        claims
	newcomers     newcomers
	hidden        hiddenResults
}

// Groups returns the offsets of the groups that read a queue. A loop that reads the topic and has no offset there is
// at 0. So is, in queue 0 of a topic of Retention.TrimConsumed, a group whose queues may not exist yet. Groups may be
// called before [Table.Attach].
func (t *Table) Groups(topic string, queue int32) map[string]int64 {
	groups := t.consumers.Groups(topic, queue)
	defer t.releaseDeleted(groups, topic)
	t.claims.addGroups(groups, topic)
	if queue != 0 || !t.IsTrimmed(topic) {
		return groups
	}
	for _, group := range t.consumers.GroupNames(topic) {
		if _, hasOffset := groups[group]; !hasOffset {
			groups[group] = 0
		}
	}
	return groups
}

// Offset returns the offset of a position. Unlike [Table.Ask], it has no effect on later commits.
func (t *Table) Offset(p Position) (offset int64, found bool) {
	return t.Current().Offset(p.Topic, p.Group, p.Queue)
}

// Ask returns the offset of a position to a caller that may continue there, in reads that name no group.
func (t *Table) Ask(p Position) (offset int64, found bool) { return t.Current().Ask(p) }

// IsReset reports whether a reset or a deletion has moved a position, and its consumer has not followed yet.
func (t *Table) IsReset(p Position) bool { return t.Current().IsReset(p.Topic, p.Group, p.Queue) }

// IsResetAfter reports whether the offset of a group that pops was reset, and its position in the journal, which has a
// version, does not include that yet. Otherwise the offset follows that position.
func IsResetAfter(c *tables.Consumers, p Position, version int64) bool {
	return c.IsReset(p.Topic, p.Group, p.Queue) || c.Stamp(p.Topic, p.Group, p.Queue) > version
}

// Commit stores the offset that a consumer has committed. If that has no effect, the error is a *warmlog.MovedError or
// a [*BeyondError], unless the outcome is [positions.Overtaken].
func (t *Table) Commit(p Position, offset int64) error {
	if err := t.CheckStarted(); err != nil {
		return err
	}
	if err := checkChange(p, offset); err != nil {
		return err
	}
	t.Current()
	return t.commit(p, offset, nil)
}

// commit stores an offset. claim has the same one, or is nil for a consumer without a mark.
func (t *Table) commit(p Position, offset int64, claim *positions.Claim) error {
	try := func(mayAdd bool) (positions.Outcome, int64) {
		if claim != nil {
			return t.consumers.CommitMarked(p, *claim, mayAdd)
		}
		return t.consumers.TryCommit(p, offset, mayAdd)
	}
	isSetback := t.isSetback(p, offset)
	outcome, at := try(false)
	if outcome == positions.Absent {
		if err := t.Reserve(p); err != nil {
			return err
		}
		outcome, at = try(true)
	}
	if isSetback && outcome == positions.Taken && at == offset {
		t.secure(t.ctx, p)
	}
	return cmp.Or(t.checkOpen(), refusalOf(outcome, p, offset, at)) // a commit that returns nil precedes Close's save
}

// BeyondError is the error of an offset beyond the end of its queue at a master. It is a warmlog.ErrInvalid.
type BeyondError struct {
	Position
	Offset, End int64
}

func (e *BeyondError) Error() string {
	const format = "invalid request: offset %d of group %q is beyond the end %d of queue %q/%d"
	return fmt.Sprintf(format, e.Offset, e.Group, e.End, e.Topic, e.Queue)
}

// Unwrap returns warmlog.ErrInvalid.
func (e *BeyondError) Unwrap() error { return warmlog.ErrInvalid }

// refusalOf returns the error for the results of [tables.Consumers.TryCommit], or nil.
func refusalOf(outcome positions.Outcome, p Position, offset, at int64) error {
	switch outcome {
	case positions.Moved:
		return &warmlog.MovedError{Topic: p.Topic, QueueID: p.Queue, Group: p.Group, Offset: at}
	case positions.Beyond:
		return &BeyondError{p, offset, at}
	}
	return nil
}

// Reset sets an offset on behalf of an operator: see [tables.Consumers.Reset]. At a master, an offset beyond the end
// of the queue selects that end.
func (t *Table) Reset(p Position, offset int64) error {
	if err := checkChange(p, offset); err != nil {
		return err
	}
	if err := t.Reserve(p); err != nil {
		return err
	}
	if end, isBeyond := t.log.EndBelow(p.Topic, p.Queue, offset); isBeyond {
		offset = end
	}
	consumers := t.Current()
	isSetback := t.isSetback(p, offset)
	consumers.Reset(p.Topic, p.Group, p.Queue, offset)
	t.options.Urgent()
	if isSetback {
		t.secure(t.ctx, p)
	}
	return t.checkOpen()
}

// Begin gives a group the offset of a queue's first message if it has none. Retention and a later master then know of
// the group before its first commit.
func (t *Table) Begin(p Position, first int64) error {
	return t.BeginAt(t.ctx, p, math.MaxInt64, func() (int64, error) { return first, nil })
}

// BeginAt is [Table.Begin] with a function that finds the offset. Retention.TrimConsumed does not pass its result.
// atMost is the offset of a consumer that already reads, so that the messages which it lacks do not count as consumed.
func (t *Table) BeginAt(ctx context.Context, p Position, atMost int64, find func() (int64, error)) error {
	if t.Current(); t.contains(p) {
		return nil
	}
	isSetback, isNew := t.isSetback(p, 0), !t.consumers.HasProgress(p.Topic, p.Group)
	if err := t.begin(ctx, p, atMost, find); err != nil {
		return err
	}
	if isNew { // a node that knows the group in one queue lets it read the others from their first messages
		t.options.Urgent()
	}
	if isSetback {
		t.secure(ctx, p)
	}
	return nil
}

func (t *Table) begin(ctx context.Context, p Position, atMost int64, find func() (int64, error)) error {
	release := t.holdTrims(ctx, p.Topic)
	defer release()
	first, err := find()
	if err != nil {
		return err
	}
	if err := t.Reserve(p); err != nil {
		return err
	}
	t.consumers.Begin(p, min(max(first, t.fence.First(p.Topic, p.Queue)), atMost))
	return nil
}

// IsFormer reports whether a group has had offsets in a topic when that was deleted. Without an offset, it is then
// moved to the beginning of each queue.
func (t *Table) IsFormer(p Position) bool { return t.consumers.IsFormer(p.Topic, p.Group) }

// mayReturn reports whether the table has room for the offset that a former group gets by reading at an offset.
func (t *Table) mayReturn(p Position, offset int64) bool {
	return offset > 0 || !t.IsFormer(p) || t.Reserve(p) == nil
}

// CheckStarted returns replication.ErrStarting while a starting master does not accept commits.
func (t *Table) CheckStarted() error {
	if !t.limited.Load() && t.log.IsMaster() {
		return replication.ErrStarting
	}
	return nil
}

func (t *Table) checkOpen() error {
	if t.closing.Load() {
		return warmlog.ErrClosed
	}
	return nil
}

func checkChange(p Position, offset int64) error {
	if p.Queue < 0 || offset < 0 {
		return fmt.Errorf("offset %d of queue %s/%d is %w", offset, p.Topic, p.Queue, ErrNegative)
	}
	return nil
}

func (t *Table) contains(p Position) bool {
	_, exists := t.consumers.Offset(p.Topic, p.Group, p.Queue)
	return exists
}
