// Package dispatch builds consume queues from the records of the commit log, in physical order, and passes the records
// to the indexer. They come from appends, from a leader, from recovery, or from another process. Dispatch applies
// deletion records itself, because the later records of their queues are numbered from 0 again.
//
// Invariant: every record below [Dispatcher.Offset] has its entry in its queue, unless a tombstone covers it, and no
// entry points beyond the high watermark. That offset never lies within a batch. A queue offset that does not continue
// its queue must be confirmed by other records.
//
// Crash: queue entries stay in memory until a checkpoint. A crash loses them, and recovery dispatches their records
// again: see [Replay]. That holds for deletions, too.
//
// These files have the rules that other packages depend on:
//
//   - horizon.go: which records a scan shows in recovery and in a read-only store, so that it ends at a whole batch.
//   - promotion.go: where each queue of a new master continues, also after records that are still hidden.
//   - changes.go: which rows of the queue table a checkpoint or a deletion has to write.
//   - follower.go: how a read-only store follows the process that writes.
//
// Locks are taken in this order: Dispatcher.mu, those of the indexer, those of the appender, those of a queue,
// Dispatcher.listMu. Only truncations wait for a sync of the index or of the tombstones with Dispatcher.mu held.
package dispatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/topicwatch"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/indexer"
	"github.com/warmlog/warmlog/internal/store/queuescan"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/message"
)

// Options configure a dispatcher.
type Options struct {
	Paths layout.Store
	Log   *commitlog.Log
	Files *mapfile.Cache // shared with the log
	// Tombstones hide the records of deleted queues.
	Tombstones *tombstone.Table
	Indexer    *indexer.Indexer
	// Rewinds receives the truncations and deletions.
	Rewinds *rewinds.List
	// Corrupt lists the ranges that dispatch passes over, and receives the records that it suspects.
	Corrupt *corrupt.List
	// ReadOnly is set if another process may write the store. The dispatcher then follows it, and changes no file.
	ReadOnly bool

	QueueFileSize int64           // bytes; 0: as the existing files, or the default
	DelayLevels   []time.Duration // the entries of delayed messages contain their delivery time
	DropBehind    bool            // scans of the log leave no new pages in the page cache
	// NewQueueFileSize, if set, returns the default of QueueFileSize, or 0 for that of RocketMQ.
	NewQueueFileSize func() int64
	// TrimQueue names the queue that [Dispatcher.TrimQueue] returns, and TopicQueue that of [Dispatcher.TopicQueue].
	TrimQueue, TopicQueue consumequeue.Named

	Waiters *topicwatch.Waiters
	Health  *health.Monitor
	Logger  *slog.Logger
	// Closed is set by the store when Close begins. The dispatcher only reads it.
	Closed *atomic.Bool
	// Role returns the present role of the store.
	Role func() getmessage.Role
	// Truncated is called when the physical offsets from one on can be used again. The store drops its copies of them.
	// [Dispatcher.Offset] has already fallen, so the backlog cache waits for the new records instead of skipping them.
	Truncated func(from int64)
	// Deleted, if not nil, gets the tombstones of each deletion record that readers of a writable store now see, except
	// during the replay. It is called with locks held.
	Deleted func([]consumequeue.Deletion)
	// Background starts the rebuild of a queue: see [consumequeue.Options].
	Background func(q *consumequeue.Queue, rebuild func(context.Context)) bool
}

// Dispatcher owns the queues and the dispatched offset of a store.
//
// Open creates it, a [Replay] brings it to the end of the log, and in a writable store Start connects it to the
// appender. From then on its methods may be called concurrently.
type Dispatcher struct {
	// Pulls and appends read the first fields. The options keep them out of the cache lines that dispatch writes.
	queues     consumequeue.Table
	tombstones *tombstone.Table
	rewinds    *rewinds.List                      // grows with mu held
	trimQueue  atomic.Pointer[consumequeue.Queue] // nil until the store has that queue
	topicQueue atomic.Pointer[consumequeue.Queue] // likewise
	trimCost   atomic.Int64                       // see TrimCost
	log        *commitlog.Log
	appender   *commitlog.Appender // nil before Start
	indexer    *indexer.Indexer
	observer   atomic.Pointer[Observer]

	options      Options
	queueOptions consumequeue.Options
	records      segments.Reader
	scans        *queuescan.Scans

	// These are set while the store opens.
	anyQueueFile bool // without one, the queues are rebuilt from the whole log
	stateTrusted bool // the state file described the files that Open found
	logMissing   bool // the newest part of the log is missing

	// knownFrom is the physical offset from which on the queue of each record is in queues. It never rises after
	// BeginReplay.
	knownFrom atomic.Int64

	// offset is the physical offset below which all records are dispatched. It is stored with mu held, as are the next
	// two fields.
	offset   atomic.Int64
	lastTime atomic.Int64 // store time of the last record
	fall     atomic.Pointer[layout.TimeFall]
	// isRefilling is set while some queues lack entries below offset: see refillLocked.
	isRefilling atomic.Bool
	// foreign is set if another store may have numbered the records.
	foreign atomic.Bool
	// stalled is the error that delays dispatch, or nil.
	stalled atomic.Pointer[error]

	// mu is held while records are dispatched. It guards the following fields.
	mu          sync.Mutex
	stopped     bool  // the store is closed
	wholeLog    bool  // a replay reads the whole log
	lastOffset  int64 // physical offset of the last record
	inherited   int64 // end of the log at the last promotion; the records below it stay foreign
	batch       batch
	open        openBatch
	unconfirmed map[*consumequeue.Queue]unconfirmedEntry
	gaps        []gap
	view        message.View          // the current record
	places      []message.Place       // of the current record
	targets     []*consumequeue.Queue // of places
	follower    follower

	// directoryMu is held to create or remove the directories of topics.
	directoryMu sync.Mutex

	listMu  sync.Mutex            // guards the following fields
	dirty   []*consumequeue.Queue // the next checkpoint flushes them
	changes queueChanges
	pending []pendingDeletion     // in order of position
	deleted []*consumequeue.Queue // they have a tombstone, and ForgetDeleted may be able to remove them
	// hasPending changes with pending. Each read of a table looks at it, and must not contend for listMu.
	hasPending atomic.Bool
}

// Open returns a dispatcher with each queue that has a directory. The files of a queue are read at its first use.
func Open(o Options) (*Dispatcher, error) {
	d := &Dispatcher{
		tombstones:  o.Tombstones,
		rewinds:     o.Rewinds,
		indexer:     o.Indexer,
		log:         o.Log,
		options:     o,
		records:     segments.Reader{Log: o.Log, Corrupt: o.Corrupt, DropBehind: o.DropBehind},
		unconfirmed: map[*consumequeue.Queue]unconfirmedEntry{},
	}
	d.scans = queuescan.New(queuescan.Options{
		Records: d.records, Queues: &d.queues, EntryOf: d.entryOf, Closed: o.Closed,
	})
	if o.ReadOnly {
		d.initFollower()
	}
	if err := d.openQueues(); err != nil {
		return nil, err
	}
	return d, nil
}

// Start passes the appender, which exists only after the replay.
func (d *Dispatcher) Start(appender *commitlog.Appender) { d.appender = appender }

// Tombstones returns Options.Tombstones.
func (d *Dispatcher) Tombstones() *tombstone.Table { return d.tombstones }

// Indexer returns Options.Indexer.
func (d *Dispatcher) Indexer() *indexer.Indexer { return d.indexer }

// SetForeign sets whether another store may have numbered the next records. The names and offsets of their queues are
// then checked, and tombstones are applied to them. It is set from the replay on.
func (d *Dispatcher) SetForeign(foreign bool) { d.foreign.Store(foreign) }

// Observer receives the number of messages in each batch. Its functions are called with locks held.
type Observer struct {
	Counts     func(topic string) bool // selects the topics whose entries are messages
	Dispatched func(messages int)
}

// SetObserver sets the observer.
func (d *Dispatcher) SetObserver(o Observer) { d.observer.Store(&o) }

// Offset returns the physical offset below which all records are dispatched.
func (d *Dispatcher) Offset() int64 { return d.offset.Load() }

// HasEntries reports whether the queues have the entries of all records below a physical offset. That stays so for each
// generation that the caller has taken before.
func (d *Dispatcher) HasEntries(below int64) bool {
	return !d.isRefilling.Load() && d.offset.Load() >= below
}

// LastTime returns the store time of the last dispatched record, in ms since 1970.
func (d *Dispatcher) LastTime() int64 { return d.lastTime.Load() }

func (d *Dispatcher) setLastRecord(last segments.LastRecord) {
	d.lastOffset = last.Offset
	d.lastTime.Store(last.StoreTime)
}

// Position is the dispatched offset with the last record before it.
type Position struct {
	Offset int64 // physical
	Last   segments.LastRecord
}

// Pause calls f while no record is dispatched, so that the bounds of all queues belong to one position. It first
// resolves the unconfirmed entries, because an Open that continues at this position does not read their records.
func (d *Dispatcher) Pause(ctx context.Context, f func(Position)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.resolveUnconfirmed(ctx, true); err != nil {
		return err
	}
	last := segments.LastRecord{Offset: d.lastOffset, StoreTime: d.lastTime.Load()}
	f(Position{Offset: d.offset.Load(), Last: last})
	return nil
}

// stallRetry is the interval of attempts after dispatch has reached the limit of open files.
const stallRetry = 50 * time.Millisecond

// DispatchLoop dispatches the appender's records until ctx ends.
func (d *Dispatcher) DispatchLoop(ctx context.Context) {
	for ctx.Err() == nil {
		d.Drain()
		if d.stalled.Load() != nil {
			wake.Pause(ctx, stallRetry)
			continue
		}
		if d.appender.WaitShown(ctx, d.isBehind) != nil {
			return
		}
	}
}

// Drain dispatches until the visible log ends, or dispatch fails or stalls.
func (d *Dispatcher) Drain() {
	for d.step() {
	}
}

// Stalled returns the error that delays dispatch, or nil.
func (d *Dispatcher) Stalled() error {
	if err := d.stalled.Load(); err != nil {
		return *err
	}
	return nil
}

// Stop waits for the goroutine that dispatches or follows. Later calls dispatch nothing.
func (d *Dispatcher) Stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopped = true
}

// isBehind reports whether the visible log has records to dispatch, or a deletion is due.
func (d *Dispatcher) isBehind() bool {
	if d.options.Health.DispatchFailure() != nil {
		return false
	}
	at := d.offset.Load() // once: a pull can dispatch up to a deletion in between
	return d.isDeletionDue(at) || at < d.log.Max()
}

// Refresh dispatches the visible log, so that a reader finds every message whose append has returned.
func (d *Dispatcher) Refresh(ctx context.Context) error {
	if d.options.ReadOnly {
		return d.follow(ctx)
	}
	d.CatchUp()
	return nil
}

// CatchUp is Refresh for a writable store. It ignores errors, because reads can continue.
func (d *Dispatcher) CatchUp() {
	_ = d.appender.Publish() // asynchronous appends
	to := d.log.Max()
	for d.offset.Load() < to && d.step() {
	}
}

// AwaitVisible waits until the queues contain every message of the visible log, and the deletions up to there are
// complete. It fails if dispatch has failed or the store is closed.
func (d *Dispatcher) AwaitVisible(ctx context.Context) error {
	d.CatchUp()
	to := d.log.Max()
	return d.dispatchUntil(ctx, func() bool {
		at := max(d.offset.Load(), d.log.Min()) // a log that has started over is empty, and begins beyond the offset
		return !d.isDeletionDue(at) && at >= min(to, d.log.Max())
	})
}

// dispatchUntil dispatches records until reached returns true. It fails if dispatch has failed or the store is closed.
func (d *Dispatcher) dispatchUntil(ctx context.Context, reached func() bool) error {
	done := false
	err := d.appender.Wait(ctx, func() bool {
		done = reached()
		for !done && d.step() {
			done = reached()
		}
		done = done || reached() // another goroutine may have taken the last step
		return done || d.options.Health.DispatchFailure() != nil || d.options.Closed.Load()
	})
	if err != nil || done {
		return err
	}
	return cmp.Or(d.options.Health.DispatchFailure(), health.ErrClosed)
}

// endStall ends the condition DispatchWaits. The caller holds mu.
func (d *Dispatcher) endStall() {
	if d.stalled.Load() != nil {
		d.stalled.Store(nil)
		d.options.Health.Update(health.DispatchWaits, "", nil)
		d.appender.Wake()
	}
}

// step dispatches some records or executes a deletion, and reports whether there may be more.
func (d *Dispatcher) step() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	monitor := d.options.Health
	if d.stopped || monitor.DispatchFailure() != nil {
		return false
	}
	to := d.log.Max() // first: a log without segments can begin anywhere, and its minimum is set before its maximum
	from := max(d.offset.Load(), d.log.Min())
	if pos, ok := d.nextDeletion(); ok {
		if pos <= from {
			d.executeDeletion()
			return true
		}
		to = min(to, pos)
	}
	if from >= to {
		d.endStall() // a truncation may have removed the records
		return false
	}
	var end int64
	err := d.indexer.Collect(func(keys indexer.Collector) (err error) {
		end, err = d.collectNext(keys, from, to)
		return err
	})
	d.flushBatch()
	d.offset.Store(end)
	if mapfile.AtLimit(err) || fsutil.NoSpace(err) { // temporary: step is called again
		err = mapfile.Explained(err)
		d.stalled.Store(new(err))
		monitor.Update(health.DispatchWaits, "", err)
		return false
	}
	d.endStall()
	if err != nil && !errors.Is(err, health.ErrClosed) { // after ErrClosed the next Open dispatches the rest
		monitor.Fail(fmt.Errorf("dispatch at %d: %w", end, err))
	}
	d.rebuildGaps(context.Background())
	return err == nil
}

// collectBatches collects entries from some records between two physical offsets, and returns the offset after the last
// one. It never stops within a batch of the log, so that readers and checkpoints get all of its entries or none.
func (d *Dispatcher) collectBatches(keys indexer.Collector, from, to int64) (int64, error) {
	d.open.isOpen = false
	end, err := d.collectSegment(keys, from, to)
	for err == nil && d.open.isOpen && end < to {
		end, err = d.collectSegment(keys, end, to)
	}
	if err != nil && d.open.isOpen {
		end = d.forgetOpenBatch()
	}
	return end, err
}

// collectSegment collects entries from the records of one segment, between two physical offsets. It returns the offset
// after the last record.
func (d *Dispatcher) collectSegment(keys indexer.Collector, from, to int64) (int64, error) {
	base, data, held, err := d.log.Map(from)
	if err != nil {
		return from, err
	}
	defer held.Release()
	pos := from
	fault := mapfile.Guard(func() {
		pos, err = d.collectBytes(keys, data[:min(int64(len(data)), to-base)], base, pos)
	})
	return pos, errors.Join(fault, err)
}

// collectBytes collects entries from the bytes of a segment. base is the physical offset of data, pos that of the first
// record. It returns the offset after the last record.
func (d *Dispatcher) collectBytes(keys indexer.Collector, data []byte, base, pos int64) (int64, error) {
	for pos < base+int64(len(data)) && (d.open.isOpen || !d.batch.isFull()) {
		rest := data[pos-base:]
		if _, magic := framing.Size(rest); magic == framing.MagicBlank {
			return base + d.log.SegmentSize(), nil
		}
		var err error
		d.view, err = message.Decode(rest)
		if err != nil {
			return pos, d.log.Corruption(pos, err)
		}
		continues := d.trackBatch(&d.view, pos)
		if err := d.collectRecord(&d.view, pos); err != nil {
			return pos, err
		}
		d.open.isOpen = continues
		keys.Add(&d.view)
		pos += int64(d.view.Size())
	}
	return pos, nil
}
