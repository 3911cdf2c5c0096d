package catalog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/replication"
)

// Catalog has the topics of a node. It is a [statelog.State], which its readers bring up to date. So it has no
// goroutine, and a node that has never had a topic in it has neither a file nor a document. All methods may be called
// concurrently.
type Catalog struct {
	topics *Topics
	logger *slog.Logger
	keeper Keeper
	reader statelog.Reader
	names  nameLocks

	// Set by Attach, before isAttached.
	ctx         context.Context // ends with the node
	store       *warmlog.Store
	parts       *parts.Parts
	replication *replication.Node
	hasOthers   bool
	isAttached  atomic.Bool

	hasTable atomic.Bool // a document, or the file of a node or broker, has brought entries
	inDoubt  atomic.Bool // retention was told so
	lacks    atomic.Bool // the table lacks records that the log cannot supply

	inherited atomic.Pointer[inheritance] // see hidesChanges

	exchange

	// saving guards the following fields, and is held while the file is written.
	saving   wake.Mutex
	file     *tables.File       // nil after Close, and if unusable is set
	unusable error              // why the file cannot be read; never changes after Load
	saved    mark               // of the file
	nextSave time.Time          // see pausePerByte
	loaded   tables.DataVersion // of the table; never changes after Load

	// mu guards the following fields. The table changes together with them.
	mu         sync.Mutex
	at         mark
	rest       tables.Members // the other members of the file
	isOfBroker bool           // the table is that of a file without a mark, and the log has not been read yet
	adopted    *snapshot      // takes the place of the table at the next Restore
}

// New returns the catalogue of the store in a directory. It does not access files.
func New(dir string, logger *slog.Logger) *Catalog {
	return &Catalog{topics: NewTopics(dir, nil), logger: logger}
}

// Load reads the file. The caller holds the lock of the store until it has called Close.
func (c *Catalog) Load() {
	stored, err := c.topics.Open(c.logger)
	if err != nil {
		c.unusable = fmt.Errorf("load the topics: %w", err)
		return
	}
	isMarked := c.topics.Lack.Find()
	switch {
	case stored.mark != nil:
		c.at = *stored.mark
		// Topics may never change again, so the file of an earlier release or of an edit must not wait for that.
		c.isAdopted.Store(layout.LacksChecksum(c.topics.paths.Topics()))
	case isMarked: // by a broker
		c.at.Next = -1
	case stored.Table != nil:
		c.at, c.isOfBroker = mark{Next: allRecords, End: allRecords}, true
	}
	c.file, c.saved, c.rest, c.loaded = stored.File, c.at, stored.Rest, stored.Version
	c.install(c.topics.snapshotOf(&stored.Topics, c.at))
	if c.isOfBroker && stored.isOfProgram() {
		c.hasTable.Store(false) // so the node neither writes nor sends the file before the log has a record of a topic
	}
}

// CheckFile returns the failure of Load if the open store has records of topics. Without those, a program may
// have a topics.json of its own. Only the calls of the catalogue fail then.
func (c *Catalog) CheckFile(store *warmlog.Store) error {
	if !parts.Of(store).Queues.HasTopicRecords() {
		return nil
	}
	return c.unusable
}

// skippedWarning is logged for a record that cannot be applied.
const skippedWarning = "a change of a topic is skipped"

// Attach applies the records of an open store, and gives its retention the limits. Retention must still be paused, and
// truncations must wait. hasOthers is set unless the node is alone. Without Attach, the calls of the node's lifecycle
// do nothing.
func (c *Catalog) Attach(ctx context.Context, store *warmlog.Store, r *replication.Node, hasOthers bool) {
	c.ctx, c.store, c.parts, c.replication, c.hasOthers = ctx, store, parts.Of(store), r, hasOthers
	c.reader.Follow(c.parts.States, queue, state{c}, skippedWarning)
	c.keeper = Keeper{Store: store, Topics: c.topics, Doubt: c.check}
	c.isAttached.Store(true)
	c.keeper.Start()
}

// isUsed reports whether the catalogue may have an entry to maintain. Each pull calls it.
func (c *Catalog) isUsed() bool {
	return c.isAttached.Load() && (c.parts.Queues.HasTopicRecords() || c.hasTable.Load())
}

// MaxMessages implements [parts.Catalog]. In doubt there is no limit, because readers would skip messages.
func (c *Catalog) MaxMessages(ctx context.Context, topic string) int64 {
	if !c.isUsed() || !c.reader.TryCatchUp(ctx) || c.lacks.Load() {
		return 0
	}
	return c.topics.rule(topic).MaxMessages
}

// CheckQueue implements [parts.Catalog].
func (c *Catalog) CheckQueue(topic string, id int32) error {
	if !c.isUsed() {
		return nil
	}
	queues := c.topics.rule(topic).queues
	if queues == 0 || id < queues || c.hidesChanges() || !c.reader.TryCatchUp(c.ctx) || c.lacks.Load() {
		return nil
	}
	if queues = c.topics.rule(topic).queues; queues == 0 || id < queues { // a new master may not have read the change
		return nil
	}
	const format = "%w: QueueID is %d, must be below the %d queues of topic %q"
	return fmt.Errorf(format, warmlog.ErrInvalid, id, queues, topic)
}

// HasQueue implements [parts.Catalog].
func (c *Catalog) HasQueue(ctx context.Context, topic string, id int32) bool {
	if !c.isUsed() || id < 0 {
		return false
	}
	c.reader.TryCatchUp(ctx) // otherwise the answer is that of a moment ago
	entry, exists := c.topics.Get(topic)
	return exists && id < queuesOf(&entry) && !trim.IsInternalTopic(topic)
}

// inheritance is the queue offset after the records that a master has found in its log, in a term of the store.
type inheritance struct{ term, end int64 }

// hidesChanges reports whether a new master has records that its slaves have not confirmed yet. The last master may
// have acknowledged them.
func (c *Catalog) hidesChanges() bool {
	q, ok := c.parts.Queues.Find(warmlog.JournalTopic, queue)
	if !ok {
		return false
	}
	found, term := c.inherited.Load(), c.store.Replica().Term()
	if found == nil || found.term != term {
		found = &inheritance{term, q.NextOffset()}
		c.inherited.Store(found)
	}
	confirmed, _ := q.KnownEnd()
	return confirmed < found.end
}

// catchUp brings the table and the queues up to the high watermark.
func (c *Catalog) catchUp(ctx context.Context) error {
	if c.unusable != nil {
		return c.unusable
	}
	if err := c.store.Dispatch(ctx); err != nil {
		return err
	}
	if err := c.reader.CatchUp(ctx); err != nil || !c.lacks.Load() {
		return err
	}
	return c.compare(ctx)
}

// Lead is called when the node has become the master.
func (c *Catalog) Lead() {
	if !c.isUsed() {
		return
	}
	c.keeper.Update()
	c.publish()
}

// errLacksRecords is the doubt of a table that cannot be completed from the log.
var errLacksRecords = errors.New("topics.json is missing or outdated, or a change of a topic is corrupt")

// Refresh is called twice a second. A slave that no reader uses must adopt a snapshot soon, because it can be promoted.
func (c *Catalog) Refresh() {
	if !c.isUsed() {
		return
	}
	isInDoubt := c.follow() != nil || c.lacks.Load() || c.outdated() != nil
	if isInDoubt != c.inDoubt.Load() || c.topics.Lack.IsAccepted() {
		c.keeper.Update()
	}
}

// follow applies the confirmed records, and handles the document.
func (c *Catalog) follow() error {
	if err := c.store.Dispatch(c.ctx); err != nil {
		return err
	}
	return errors.Join(c.reader.CatchUp(c.ctx), c.compare(c.ctx))
}

// check is Keeper.Doubt. Each check of retention calls it, so it also saves the file if that is due.
func (c *Catalog) check() (doubt error) {
	if !c.isUsed() {
		return nil
	}
	defer func() { c.inDoubt.Store(doubt != nil) }()
	if err := c.follow(); err != nil {
		return fmt.Errorf("the changes of topics cannot be read: %w", err)
	}
	lack := &c.topics.Lack
	if c.lacks.Load() && lack.IsAccepted() {
		c.acceptLack()
	}
	if c.lacks.Load() {
		_ = lack.Mark() // only for the operator; the next check tries again
		return fmt.Errorf("%w: connect a node that has the topics, or set their limits again and then remove %s "+
			"while this node runs", errLacksRecords, lack.Path())
	}
	lack.Unmark()
	c.topics.Snapshot() // forgets old deletions
	if err := c.saveIfDue(c.ctx); err != nil && c.ctx.Err() == nil && c.isNeededByExpired() {
		c.logger.Error("the topics are not saved, and the log no longer has all their changes", "error", err)
	}
	return c.outdated()
}

// Close saves the file for the last time. The store is still open.
func (c *Catalog) Close() error {
	var err error
	if c.isUsed() {
		ctx := context.WithoutCancel(c.ctx)
		c.reader.TryCatchUp(ctx)
		if err = c.save(ctx); !c.isNeededByExpired() {
			err = nil // the log has the changes
		}
	}
	c.saving.Lock()
	defer c.saving.Unlock()
	c.file = nil
	return err
}
