// Package settings replicates the changes of topics, groups and users through the commit log.
//
// An explicit change is a record with the entry before and after it. Package statelog passes it to each broker's table
// once it is confirmed, and has it taken back before a truncation removes it. The tables are the snapshot: they are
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
// ages.go decides whether a broker knows the ages of all topics, without which retention must not delete by age.
// release.go has the changes that free the disk of a full slave.
//
// Lock order: Log.changing, Log.reading, the lock of Log.reader, the locks of Options.TakenBack, Log.mu, those of the
// tables and the offsets.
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
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/statelog"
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
	States      *statelog.Log
	Offsets     *offsets.Table
	Logger      *slog.Logger

	// ExpectsReplicas is set if the options of the broker imply other brokers.
	ExpectsReplicas bool
	// WaitsForSlaves reports whether a message is acknowledged only when slaves have it.
	WaitsForSlaves func() bool
	// CopiesTables is set if the broker, as a slave, gets its tables by RocketMQ's requests.
	CopiesTables bool

	// SubmitDeletion appends the records of a deletion in one batch with those that delete the messages of its topic,
	// or the leases of its group. Without such records it may append nothing, and return the zero value.
	SubmitDeletion func(context.Context, Deletion) (Submitted, error)
	// Purge deletes the messages, leases and progress of a topic or group at a broker that writes no records.
	Purge func(context.Context, Key) error
	// Save makes the tables durable.
	Save func() error
	// Changed is called after records have changed the tables, with share set if other brokers need the tables. It must
	// not block.
	Changed func(share bool)
	// TakenBack saves and sends the tables and the progress before a truncation. An error prevents the truncation.
	TakenBack func() error
}

// Log is the history of the settings in the log of a broker. Its methods may be called concurrently.
type Log struct {
	o      Options
	store  *warmlog.Store
	parts  *parts.Parts
	users  *metadata.Users[acl.User] // nil: no access control
	tables map[Table]table

	reader statelog.Reader

	hadReplica atomic.Bool
	term       atomic.Int64                 // of the store, when the log was last read
	deleting   atomic.Pointer[map[Key]bool] // see IsDeleting
	sends      atomic.Pointer[sync.RWMutex] // see BeginSend

	announcing sync.Mutex        // held while the requested deletions are sent, without another lock
	requested  map[Key]time.Time // see release.go; guarded by announcing

	changing sync.Mutex // held during an explicit change
	reading  sync.Mutex // held by CatchUp

	run        *history // the records since the last Settle; guarded by the lock of reader
	hasRecords bool     // one was ever applied; guarded by the lock of reader

	// mu guards the following fields. The tables change together with them.
	mu          sync.Mutex
	applied     int64 // the tables have the records below this physical offset
	unreadable  int64 // records below this physical offset may have been skipped
	origins     map[Key]origin
	swept       sweep
	deferred    map[Key]offer
	hidden      map[Key]int64 // deletions that the tables lack, with a physical offset in their batch
	begun       map[Key]bool  // see compatibility.go
	unconfirmed *submission   // the last explicit change of this master, until it is applied

	readErr        error // of the last attempt to read the records
	othersLackAges bool  // the last table of topics from another broker may lack ages
}

// Open returns the log of a broker whose tables are loaded, and applies the records that they lack.
func Open(ctx context.Context, o Options) *Log {
	l := &Log{
		o: o, store: o.Store, parts: parts.Of(o.Store),
		tables:  map[Table]table{Topics: topicTable(o.Tables), Groups: groupTable(o.Tables)},
		origins: map[Key]origin{}, deferred: map[Key]offer{}, hidden: map[Key]int64{}, begun: map[Key]bool{},
		requested: map[Key]time.Time{},
	}
	if o.Users != nil {
		l.users = (*metadata.Users[acl.User])(o.Users)
		l.tables[Users] = userTable(l.users)
	}
	l.hadReplica.Store(parts.Of(o.Store).Paths.WasReplicated())
	l.sends.Store(new(sync.RWMutex))
	l.reader.Follow(o.States, queue, state{l}, "a change of settings is skipped; another broker has to send its table")
	l.CatchUp(ctx)
	return l
}

func (l *Log) isMaster() bool { return l.store.Role() == getmessage.Master }

// NoteReplica records that another broker has the same log.
func (l *Log) NoteReplica() {
	if l.hadReplica.Swap(true) {
		return
	}
	if err := l.parts.Paths.MarkReplicated(); err != nil {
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
