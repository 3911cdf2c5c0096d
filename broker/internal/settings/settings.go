// Package settings replicates the changes of topics, groups and users through the commit log.
//
// An explicit change is a record with the entry before and after it. Each broker applies the record to its table when
// the high watermark passes it, and takes it back before a truncation removes it. The tables are the snapshot: they are
// saved in RocketMQ's files and sent as documents, so the records pin no segment. An entry has a stamp that grows with
// each change, which makes a replay harmless.
//
// Invariant: while the log has the record of a change, the change reaches other brokers through the log only. A
// document names the [origin] of such an entry, and the receiver accepts the entry only if its own log has that record,
// or begins after it. So the change of an abandoned epoch spreads neither by a document nor by a clock that is ahead.
//
// A broker that never had a replica writes no records. Neither do the groups and retry topics that clients cause: their
// stamps lose against any explicit change, and they travel in documents.
//
// Lock order: Log.changing, Log.purging, Log.reading, the locks of Options.TakenBack, Log.mu, those of the tables.
package settings

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/progress"
	"github.com/warmlog/warmlog/replication"
)

// Table names a table in records. Topics and Groups are also the names of their documents.
type Table string

// The tables.
const (
	Topics Table = metadata.TopicsTable
	Groups Table = metadata.GroupsTable
	Users  Table = "users"
)

// Key identifies a topic, group or user.
type Key struct {
	Table Table  `json:"table"`
	Name  string `json:"name"`
}

// Options configure a Log.
type Options struct {
	Store       *warmlog.Store
	Replication *replication.Node
	Tables      *metadata.Tables
	Users       *acl.Table // nil: no access control
	Progress    func() *progress.Consumers
	Logger      *slog.Logger

	// ExpectsReplicas is set if the options of the broker imply other brokers.
	ExpectsReplicas bool
	// WaitsForSlaves reports whether a message is acknowledged only when slaves have it.
	WaitsForSlaves func() bool
	// CopiesTables is set if the broker, as a slave, gets its tables by RocketMQ's requests.
	CopiesTables bool

	// Purge deletes what belongs to a deleted topic or group: messages, leases and progress. Only a master calls it.
	Purge func(context.Context, Key) error
	// Changed is called after records have changed the tables, with share set if other brokers need the tables. It must
	// not block.
	Changed func(share bool)
	// TakenBack saves and sends the tables and the progress before a truncation. An error prevents the truncation.
	TakenBack func() error
}

// Log is the history of the settings in the log of a broker. Its methods may be called concurrently.
type Log struct {
	o      Options
	store  warmlog.Replica
	users  *metadata.Users[acl.User] // nil: no access control
	tables map[Table]table

	hadReplica atomic.Bool
	term       atomic.Int64                    // of the store, when the log was last read
	refreshed  atomic.Int64                    // the end of the queue at the last Refresh
	deleting   atomic.Pointer[map[string]bool] // see IsDeleting

	announcing sync.Mutex        // held while the requested deletions are sent, without another lock
	requested  map[Key]time.Time // see release.go; guarded by announcing

	changing sync.Mutex // held during an explicit change
	purging  sync.Mutex // held while deletions are completed

	// reading is held while records are read, and during a truncation. It guards the following fields.
	reading   sync.Mutex
	replayed  bool // the tables have followed the log since it was read from its beginning
	isFailing bool
	oldest    int64 // the physical offset at which the log began when it was last read

	// mu guards the following fields. The tables change together with them.
	mu          sync.Mutex
	applied     int64 // the tables have the records below this physical offset
	unreadable  int64 // records below this physical offset may have been skipped
	origins     map[Key]origin
	swept       sweep
	deferred    map[Key]offer
	deletions   map[Key]*deletion
	unconfirmed *submission // the last explicit change of this master, until it is applied

	readErr        error // of the last attempt to read the records
	othersLackAges bool  // the last table of topics from another broker may lack ages
}

// Open returns the log of a broker whose tables are loaded, and applies the records that they lack.
func Open(ctx context.Context, o Options) *Log {
	l := &Log{
		o: o, store: o.Store.Replica(),
		tables:  map[Table]table{Topics: topicTable(o.Tables), Groups: groupTable(o.Tables)},
		origins: map[Key]origin{}, deferred: map[Key]offer{}, deletions: map[Key]*deletion{},
		requested: map[Key]time.Time{},
	}
	if o.Users != nil {
		l.users = (*metadata.Users[acl.User])(o.Users)
		l.tables[Users] = userTable(l.users)
	}
	l.hadReplica.Store(layout.Store(o.Store.Dir()).WasReplicated())
	l.CatchUp(ctx)
	return l
}

func (l *Log) isMaster() bool { return l.store.Role() == getmessage.Master }

// NoteReplica records that another broker has the same log.
func (l *Log) NoteReplica() {
	if l.hadReplica.Swap(true) {
		return
	}
	if err := layout.Store(l.store.Dir()).MarkReplicated(); err != nil {
		l.o.Logger.Warn("after a restart, changes of settings may bypass the log until a slave connects", "error", err)
	}
}

// writesRecords reports whether changes go through the log.
func (l *Log) writesRecords(ctx context.Context) bool {
	if l.o.ExpectsReplicas || l.o.WaitsForSlaves() || l.hadReplica.Load() {
		return true
	}
	end, err := l.queueEnd(ctx)
	return end > 0 || err != nil // an unreadable queue may have records, which a change must not bypass
}
