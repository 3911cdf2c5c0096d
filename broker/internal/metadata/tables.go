// Package metadata owns the groups and the progress of delayed messages of a broker, with their files in the directory
// config. It adds the rules of RocketMQ to the topics of package catalog. [Users] stores the users apart from them.
//
// Invariant: reading or changing one entry takes constant time, and never waits for work on a whole table. The maps of
// a [Snapshot] are never changed. Clients cannot grow a table beyond Options.MaxBytes. Files are written only between
// [Tables.Load] and [Tables.Close].
//
// A crash during a save leaves each file or its backup complete: see [tables.File]. The files can be older than the
// log, or lost. [Tables.RestoreTopics] and [Tables.RestoreGroups] then add the entries that are evidently missing. The
// topics that have an age are saved twice, because their messages would expire without it: see agesfile.go.
//
// An entry that an operator has edited in a file gets a new stamp, so that it replaces those of other brokers. A
// topic with messages returns if it is only removed from the file. If a crash has torn a file, the broker warns, uses
// its previous version NAME.bak, and keeps the torn one as NAME.torn-TIME. A file that does not match its checksum is
// gone before Load, because the store has set it aside. So an edit must remove that member.
//
// Lock order: Tables.saving, changeLog.mu, the locks of one table, Tables.mu.
package metadata

import (
	"log/slog"
	"maps"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/catalog"
)

// Options configure Tables.
type Options struct {
	Dir      string // directory of the store
	MaxBytes int    // limit of the topics and of the groups, as JSON

	// Cluster and BrokerName are also topics, by which clients find brokers.
	Cluster, BrokerName string
	// DefaultQueues is the number of queues of the template for new topics. 0: the stored value, or 8.
	DefaultQueues int32
	// DelayLevels is the number of delay levels.
	DelayLevels int32

	// NoAutoGroups reports whether only an administrator may create groups, besides those of RocketMQ's own programs.
	// It is called with the lock of its table held, and may be nil.
	NoAutoGroups func() bool

	// Admit can refuse a topic or group that is new or grows. It is called with the lock of its table held, and may be
	// nil.
	Admit func(Growth) error

	// Changed is called without a lock after a topic or group was created, changed or deleted. It must not block. Load,
	// Merge and the methods that restore entries do not call it.
	Changed func()
	// OwnsDelays reports whether this broker delivers the delayed messages. Merge then ignores the progress of others.
	OwnsDelays func() bool
	// JoinsGroup is set if a broker without messages gets its topics from other brokers.
	JoinsGroup bool
	// Logger receives the warnings of Load. It may be nil.
	Logger *slog.Logger
}

// Names of the tables in errors, and between brokers.
const (
	TopicsTable = catalog.TableName
	GroupsTable = "groups"
	DelaysTable = "delays"
)

// Tables contains the topics, the groups and the progress of delayed messages.
type Tables struct {
	o Options

	initialGroups map[string]tables.Group // never changes after Load and RestoreGroups
	formerGroups  map[string]bool         // those with progress that RestoreGroups has omitted; never changes
	unsent        atomic.Bool             // topics or groups have changed, or other brokers lack some

	topics *catalog.Topics
	groups *catalog.Table[tables.Group]

	// mu guards the following fields. It is never held during I/O.
	mu     sync.Mutex
	delays tables.DelayOffsets
	// The other members of the files.
	topicsRest, groupsRest tables.Members
	forbidden              map[string]map[string]int32

	changes changeLog
	ages    agesFiles

	requested atomic.Int64 // number of calls of SaveConfigs

	// saving guards the following fields, and is held while files are written.
	saving sync.Mutex
	files  *files // nil before Load and after Close
	saved  int64  // the value of requested that the files include
}

// New returns empty tables. It does not access files.
func New(o Options) *Tables {
	t := &Tables{o: o, topics: catalog.NewTopics(o.Dir, reservedAge), groups: catalog.NewTable(groupKind)}
	t.changes.path = filepath.Join(o.Dir, "config", "warmlogChanges")
	t.delays.Table = map[int32]int64{}
	return t
}

// Catalog returns the table of the topics. The caller must not change it.
func (t *Tables) Catalog() *catalog.Topics { return t.topics }

// Snapshot contains each table as it was at one moment. Its maps must not be changed.
type Snapshot struct {
	Topics tables.Topics
	Groups tables.Groups
	Delays tables.DelayOffsets
}

// Snapshot returns the current tables. The first one after a change copies the table, so a request that needs only some
// entries calls [Tables.Topic] or [Tables.Group].
func (t *Tables) Snapshot() Snapshot {
	topics, groups := t.topics.Snapshot(), t.groups.Snapshot()
	t.mu.Lock()
	defer t.mu.Unlock()
	return Snapshot{
		tables.Topics{Configs: topics, Rest: t.topicsRest},
		tables.Groups{Configs: groups, Forbidden: t.forbidden, Rest: t.groupsRest},
		t.delays,
	}
}

// Delays returns the progress of delayed messages. Its map must not be changed.
func (t *Tables) Delays() tables.DelayOffsets {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.delays
}

// change calls apply with the lock of a table held. A successful change is marked as unsent, and reported to
// Options.Changed.
func change[V any](
	t *Tables, table *catalog.Table[V], apply func(*catalog.Entries[V]) (changed bool, err error),
) (err error) {
	var changed bool
	table.Change(func(all *catalog.Entries[V]) { changed, err = apply(all) })
	if changed && err == nil {
		t.MarkUnsent()
		t.o.Changed()
	}
	return err
}

// Delayed returns the offset of the next message of a delay level to deliver.
func (t *Tables) Delayed(level int32) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.delays.Table[level]
}

// SetDelayed sets that offset. It increments the counter in the version of the table.
func (t *Tables) SetDelayed(level int32, offset int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.delays.Table[level] == offset {
		return
	}
	next := maps.Clone(t.delays.Table)
	next[level] = offset
	t.delays.Table = next
	t.delays.Version = t.delays.Version.Next()
}
