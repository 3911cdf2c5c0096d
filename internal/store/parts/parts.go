// Package parts gives the packages above the store access to what the store does not export. The public API has only
// what any broker needs. What only this module needs belongs here, such as the raw log for replication, or a write with
// a work.Class, which says which disk space it may use and whether it waits for replicas.
//
// It is the only way around a public API in this module. A store has one order of locks, so it is not split into an
// internal type and a facade, as other types with hidden methods are.
package parts

import (
	"errors"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/iosched"
	"github.com/warmlog/warmlog/internal/base/logqueue"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/archiver"
	"github.com/warmlog/warmlog/internal/store/backlogcache"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/keyvalue"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/supply"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/pagecache"
)

// ErrCloseInCallback is the result of a Close that would wait for its own caller.
var ErrCloseInCallback = errors.New("a callback has called Close, which continues in the background")

// Parts are parts of a store. A read-only store has only those that readers need.
type Parts struct {
	Appends
	Calls
	Reads
	Follower

	// Paths names the files. Unlike warmlog.Store.Dir, that of a writable store ignores the working directory.
	Paths layout.Store
	// Queues is what readers see of the queues. Nothing else here tells of their state.
	Queues *view.Queues
	// States applies the records of the states that all nodes share.
	States *statelog.Log
	// Tables are those of package kv.
	Tables *keyvalue.Tables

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
	// FormerEnd is the physical offset that a log had reached before Open found it shorter, or 0.
	FormerEnd int64
	// SyncHadFailed is set if the last writer has recorded a failed sync of the log.
	SyncHadFailed bool
	// KnowsDispatched is set if warmlog.Recovery.Dispatched is known, also where that is 0.
	KnowsDispatched bool
	// Reader has the policy and the current threshold of pulls.
	Reader *getmessage.Reader
	// LogLines is the queue for the loggers of the store and of the parts above it.
	LogLines *logqueue.Queue

	// Replication is set when replication has started.
	Replication Replication
	// IsNode is set if the store belongs to a node.
	IsNode bool
	// Fetched has the records that the store gets from its slaves and its archive.
	Fetched *remote.Cache
	// BacklogCache is nil in a read-only store, and if it is switched off.
	BacklogCache *backlogcache.Cache
	Supplier     *supply.Supplier
	// History asks other nodes about the messages that this one no longer has.
	History *history.History
	Fetcher *history.Fetcher
	Archive *archiver.Archiver

	// Router is nil unless the store belongs to a node or broker, which sets it before users get the store.
	Router Router
	// Node is nil unless the store belongs to a node of package node, which sets it before users get the store.
	Node Node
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
