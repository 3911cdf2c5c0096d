// Package parts gives the packages above the store access to parts that the store does not export. The public
// API has only what any broker needs, because an exported name stays for ever. What only the broker of this module
// needs belongs here, such as a write with a work.Class, which says which disk space it may use and whether it waits
// for replicas.
package parts

import (
	"context"
	"errors"
	"iter"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/iosched"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/archiver"
	"github.com/warmlog/warmlog/internal/store/backlogcache"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

// ErrCloseInCallback is the result of a Close that would wait for its own caller.
var ErrCloseInCallback = errors.New("a callback has called Close, which continues in the background")

// Identity tells which node of a group a store has been.
type Identity struct {
	FormerNames []string // of this store, and not of one that it is a copy of
}

// Parts are parts of a store. A read-only store has only those that readers need.
type Parts struct {
	// Paths names the files. Unlike warmlog.Store.Dir, that of a writable store ignores the working directory.
	Paths layout.Store
	// Queues is what readers see of the queues. Nothing else here tells of their state.
	Queues *view.Queues
	// States applies the records of the states that all nodes share.
	States *statelog.Log

	Log       *commitlog.Log
	Appender  *commitlog.Appender
	Disk      *iosched.Disk
	Files     *mapfile.Cache
	Health    *health.Monitor
	Repair    *repair.Repairer
	Retention *retention.Manager
	Work      *work.Ledger
	Reserve   *reserve.Reserve
	Threshold *pagecache.Threshold
	Flushed   bool // the store syncs each record before it is acknowledged
	// IsPausedByUser reports whether the user has set Options.PauseRetention, and has not resumed retention yet.
	IsPausedByUser func() bool
	// FormerEnd is the physical offset that a log had reached before Open found it shorter, or 0.
	FormerEnd int64
	// SyncHadFailed is set if the last writer has recorded a failed sync of the log.
	SyncHadFailed bool
	// KnowsDispatched is set if warmlog.Recovery.Dispatched is known, also where that is 0.
	KnowsDispatched bool
	// WriteRaw is warmlog.Replica.AppendRaw without its wait for a sync.
	WriteRaw func(off int64, b []byte) error
	// Lead is warmlog.Store.SetRole for a master that shows its log only up to a physical offset, or as far as it did.
	// Its queues continue after the hidden records.
	Lead func(ctx context.Context, limit int64) error
	// FindDuplicate returns nil unless deduplication is on, and the unique key of a valid message is taken. It is for
	// callers of warmlog.Replica.Submit, which looks for no duplicates itself.
	FindDuplicate func(*message.Message) *Duplicate
	// AwaitHeld waits until the log is on disk up to a physical offset, and enough replicas have it.
	AwaitHeld func(ctx context.Context, end int64) error
	// TrimToCount appends the trims that leave each queue of a topic a number of messages, in a term. It does not wait
	// for them.
	TrimToCount func(ctx context.Context, term int64, topic string, count int64) error
	// ReplicasRefusal returns why replication admits no append now, or nil.
	ReplicasRefusal func() error
	// StopAppends begins a planned stop: appends fail with warmlog.ErrClosed from now on. It saves the progress
	// of groups, and returns the end of the log once replicas can read up to there.
	StopAppends func(context.Context) (end int64, _ error)
	// InCallback reports whether a callback of an asynchronous append is the caller.
	InCallback func() bool
	// ReplaceTombstones gives queues of a slave other tombstones, or none with position 0, and builds them again from
	// the log. Appends wait for that. The store needs warmlog.Replica.AdoptNumbering afterwards.
	// Events.Deleted reports the tombstones that are new or have risen.
	ReplaceTombstones func(context.Context, []consumequeue.Deletion) error
	// Losses returns the parts of the log that are missing although retention has not deleted them.
	Losses func(context.Context) ([]*message.CorruptionError, error)
	// Reader has the policy and the current threshold of pulls.
	Reader *getmessage.Reader

	// Identity and NameOfNode are set when replication has started. NameOfNode returns the name of the other node with
	// a name or an address, or else its argument.
	Identity   Identity
	NameOfNode func(string) string
	// AwaitCopies is set at the same time. It waits until each slave that follows closely has the log up to a physical
	// offset or is disconnected, also if appends do not wait for slaves. The error is that of ctx.
	AwaitCopies func(ctx context.Context, end int64) error
	// IsNode is set if the store belongs to a node.
	IsNode bool
	// Fetched has the records that the store gets from its slaves and its archive.
	Fetched *remote.Cache
	// BacklogCache is nil in a read-only store, and if it is switched off.
	BacklogCache *backlogcache.Cache
	// Supply answers such a request at a slave. It appends the records to an empty buffer.
	Supply func(ctx context.Context, r *remote.Request, buffer []byte) (remote.Answer, error)
	// Prefetch is the [remote.Prefetcher] of the store.
	Prefetch remote.Prefetcher
	// History asks other nodes about the messages that this one no longer has.
	History *history.History
	Fetcher *history.Fetcher
	Archive *archiver.Archiver
	// LocalBounds and LocalMessages are warmlog.Store.QueueBounds and Messages without the archive. They wait for no
	// source.
	LocalBounds   func(ctx context.Context, topic string, id int32) (low, end int64, _ error)
	LocalMessages func(ctx context.Context, topic string, id int32, from int64) iter.Seq2[*message.View, error]

	// NoteRead is nil unless the store belongs to a node or broker, which sets it before users get the store. It is
	// called after each read that a user makes for a group with warmlog.Store.Get.
	NoteRead func(remote.Name, *getmessage.Batch)

	slaveRefusal func() error // see SetSlaveRefusal
}

// Access is embedded in the store. It adds no exported name to it.
type Access struct{ parts Parts }

// NewAccess returns the access to parts.
func NewAccess(p Parts) Access { return Access{p} }

func (a *Access) storeParts() *Parts { return &a.parts }

// Store is a *warmlog.Store.
type Store interface{ storeParts() *Parts }

// Of returns the parts of a store.
func Of(s Store) *Parts { return s.storeParts() }
