package warmlog

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/logqueue"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/files/topicwatch"
	"github.com/warmlog/warmlog/internal/store/acks"
	"github.com/warmlog/warmlog/internal/store/age"
	"github.com/warmlog/warmlog/internal/store/archiver"
	"github.com/warmlog/warmlog/internal/store/backlogcache"
	"github.com/warmlog/warmlog/internal/store/checkpoint"
	"github.com/warmlog/warmlog/internal/store/dedup"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/indexer"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/keyvalue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/recovery"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/internal/store/scrub"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/supply"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/pagecache"
)

// A Store appends, pulls, reads and searches itself, in files that are named after these subjects. An append leads from
// append.go to write.go. Both ask deduplication.go, commit.go and tables.go, and pass the batch of batch.go. The other
// state of a store belongs to packages in internal/store. These are the main ones, and none of them imports one that
// comes later in the list:
//
//	health      the conditions, the failure of the store, and the measurement of disks
//	segments    file operations on the log outside of appends
//	work        the records and the disk space that accepted work needs
//	tombstone   the deleted queues
//	indexer     the keys in memory, and their way into the index
//	dispatch    the queues, and the offset up to which they have the log's records
//	checkpoint  the state file, the queue tables, and the syncs in the background
//	recovery    the rules and steps of Open
//	record      the reader of single records, which rebuilds entries and waits for repairs
//	statelog    the reader of the records that nodes must agree on
//	trim        the trim points of the queues
//	sources     the archive and the nodes with older messages
//	view        what readers see of a queue
//	keyvalue    the tables of package kv
//	history     the questions about older messages that a source has to answer
//	age         how old a place in the log is, whatever the clock has done
//	retention   the limits, the expiry of messages, and the deletion of segments
//	repair      the replacement of corrupt records by the bytes of a replica
//	scrub       the check of the log and the queues in the background
//	archiver    uploads and expiry at a master, and the archive as a source
//	dedup       the unique keys of the newest records
//	acks        the asynchronous appends in flight
//	supply      the answers to a master that fetches records
//	backlogcache  the unread records of lagging groups, sorted by queue

// Store is an open store. Its methods may be called concurrently. The overview of the package names the call for each
// common task. These are all methods, by purpose:
//
//   - Appending: [Store.Put], its short form [Store.Append], and [Store.PutAsync].
//   - Iterating: [Store.Messages], [Store.FollowFrom], [Store.FollowMessages].
//   - Batches: [Store.Get], [Store.Pull], [Store.PullAny]. [Store.Register] waits without a goroutine.
//   - Queues: [Store.Queues], [Store.QueueBounds], [Store.QueueEnd].
//   - Searching: [Store.FindByKey], [Store.OffsetByTime], [Store.Locate].
//   - The raw log, for tools: [Store.Records], [Store.Record], [Store.RecordAt], [Store.Bounds].
//   - Deleting: [Store.Trim], [Store.DeleteTopic], [Store.DeleteQueue], [Store.Deletions], [Store.Retention],
//     [Store.SetRetention], [Store.Retain], [Store.ResumeRetention].
//   - Replication: [Store.Role], [Store.SetRole], [Store.Replica].
//   - Monitoring: [Store.Health], [Store.Stats], [Store.Observe], [Store.Disk], [Store.Prober], [Store.Now].
//   - Findings of Open: [Store.Recovery], [Store.Notes], [Store.Corruptions].
//   - Files: [Store.Snapshot], [Store.Dir], [Store.Segments], [Store.SegmentSize].
//   - Flushing: [Store.Sync], [Store.Checkpoint], [Store.Dispatch], [Store.FlushArchive].
//   - Closing: [Store.Close], [Store.CloseContext].
type Store struct {
	// Open sets these fields. Each part has its own locks.
	options    Options
	endLog     func() // ends the queue of options.Logger
	dir        string // as Open has got it
	paths      layout.Store
	cache      *mapfile.Cache
	log        *commitlog.Log
	corrupt    corrupt.List
	files      segments.Files
	unmark     func() // ends layout.MarkReader; nil in a writable store
	records    segments.Reader
	queues     *consumequeue.Table // for appends and deletions; readers ask view
	tombstones *tombstone.Table
	states     *statelog.Log
	trims      *trim.Table
	view       *view.Queues
	tables     *keyvalue.Tables
	single     record.Source
	threshold  *pagecache.Threshold
	index      *keyindex.Index
	indexer    *indexer.Indexer
	reader     *getmessage.Reader
	readAhead  *readahead.Cache
	fetched    *remote.Cache
	archiver   *archiver.Archiver
	history    history.History
	waiters    *topicwatch.Waiters
	health     *health.Monitor
	dispatch   *dispatch.Dispatcher
	recovered  recovery.Result
	notes      notes
	writers    writerWatch   // of a read-only store
	groups     parts.Groups  // nil unless the store belongs to a node
	catalog    parts.Catalog // nil unless the store belongs to a node of package node

	// These are nil in a read-only store.
	lock        *layout.Lock
	reserve     *reserve.Reserve
	state       *checkpoint.StateFile
	appender    *commitlog.Appender
	checkpoints *checkpoint.Writer
	timeline    *age.Timeline
	retention   *retention.Manager
	work        *work.Ledger
	repairer    *repair.Repairer
	scrubber    *scrub.Scrubber
	window      *dedup.Window       // also nil without Options.Deduplication
	backlog     *backlogcache.Cache // also nil if Options.BacklogCacheBytes is negative

	writtenTrims writtenTrims
	deletions    deletionState

	access

	replicas    atomic.Pointer[replicas] // nil: appends do not wait for other stores
	inherited   atomic.Int64             // the end of the log when the store last became a master
	roleChanges atomic.Int64             // changed within enterAlone
	isResumed   atomic.Bool              // by ResumeRetention
	observers   observers

	closing      atomic.Pointer[string] // the step that Close waits for
	run          context.Context        // ends when the store closes
	stop         context.CancelFunc
	backgroundMu sync.Mutex     // held to add to done while the store is open
	done         sync.WaitGroup // goroutines of the store

	// Appends write to the end of gate and to acks. They come last, apart from the fields that pulls read.
	gate
	acks acks.Queue
}

// Bounds returns the physical offsets of the oldest byte of the log and of its end. A read-only store first looks for
// new records of the writer.
func (s *Store) Bounds() (min, max int64) {
	if s.readOnly {
		_ = s.dispatch.Refresh(context.Background()) // the next read returns the error
	}
	return s.log.Min(), s.log.Max()
}

// Now returns the time of Options.Clock.
func (s *Store) Now() time.Time { return s.options.Clock() }

// Dir returns the directory of the store, as it was passed to Open.
func (s *Store) Dir() string { return s.dir }

// SegmentSize returns the size of a segment in bytes.
func (s *Store) SegmentSize() int64 { return s.log.SegmentSize() }

// SegmentInfo is one segment of the log.
type SegmentInfo struct {
	File string `json:"file"`
	From int64  `json:"from"` // physical offset of its first byte
	To   int64  `json:"to"`   // physical offset after its last byte
	Size int64  `json:"size"` // bytes of the file
}

// Segments returns the segments of the log, by offset. It omits those whose files are missing: see [SegmentMissing].
func (s *Store) Segments() []SegmentInfo {
	var all []SegmentInfo
	for _, seg := range s.log.Segments() {
		if !seg.IsMissing() {
			all = append(all, SegmentInfo{seg.Path(), seg.Base, seg.End(), seg.Size})
		}
	}
	return all
}

// QueueBounds returns the offset of the first message of a queue, and the offset after its last one. It fails
// with [ErrUnknownQueue] if the store has no such queue. At a node, the queues of a created topic exist at once.
//
// The first message can be in the [Archive]. While the bucket does not answer, that offset can be too low. The
// bounds do not include the messages that only a slave has.
func (s *Store) QueueBounds(ctx context.Context, topic string, id int32) (min, max int64, err error) {
	if min, max, err = s.inner().LocalBounds(ctx, topic, id); err != nil || min == 0 {
		return min, max, err
	}
	if q, ok := s.view.Find(topic, id); ok && q.HasArchived(ctx) {
		first, err := s.history.First(ctx, topic, id, 0, history.InArchive, history.AskOnce)
		if err != nil || first < min {
			return first, max, s.explained(err)
		}
	}
	return min, max, nil
}

// LocalBounds implements [parts.Reads].
func (s inner) LocalBounds(ctx context.Context, topic string, id int32) (min, max int64, err error) {
	q, err := s.queue(ctx, topic, id)
	if err != nil {
		return 0, 0, err
	}
	min, max, err = q.Bounds(ctx)
	return min, max, s.explained(err)
}

// QueueEnd returns the offset after the last message of a queue. Unlike [Store.QueueBounds] it reads no file
// if the end is known, which makes it cheap for all queues of a store.
func (s *Store) QueueEnd(ctx context.Context, topic string, id int32) (int64, error) {
	q, err := s.queue(ctx, topic, id)
	if err != nil {
		return 0, err
	}
	end, err := q.End(ctx)
	return end, s.explained(err)
}

// refresh dispatches the rest of the log, so that a read finds every message whose append has returned.
func (s *Store) refresh(ctx context.Context) error {
	if s.closed.Load() {
		return ErrClosed
	}
	return s.explained(s.dispatch.Refresh(ctx))
}

// reach is refresh for a read of the log at a physical offset. Only a read-only store can lag behind the log.
func (s *Store) reach(off int64) error {
	if s.closed.Load() || s.readOnly && off >= s.log.Max() {
		return s.refresh(context.Background())
	}
	return nil
}

// queue returns a queue after dispatching the rest of the log.
func (s *Store) queue(ctx context.Context, topic string, id int32) (view.Queue, error) {
	if err := s.refresh(ctx); err != nil {
		return view.Queue{}, err
	}
	q, ok := s.view.Lookup(topic, id)
	switch {
	case ok:
		return q, nil
	case s.catalog != nil && s.catalog.HasQueue(ctx, topic, id):
		return s.view.Empty(topic, id), nil
	}
	return q, fmt.Errorf("%w: %.300s/%d", ErrUnknownQueue, topic, id)
}

// Checkpoint syncs the visible log with its queues and key index, and records the position: the next Open reads the log
// from there. Close does the same. So does the store in the background, where it syncs the key index less often.
//
// A late checkpoint loses no message, but makes the start after a crash longer. In the background, one begins after at
// most 256 MiB of the log or a million messages. Before Linux 5.8 a checkpoint is slower with many queues, because each
// queue file needs its own sync.
func (s *Store) Checkpoint(ctx context.Context) error {
	return s.whileOpen(func() error {
		s.dispatch.CatchUp() // a checkpoint ends at the dispatched offset, which can lag behind the caller's appends
		return s.checkpoints.Save(ctx)
	})
}

// Dispatch waits until the queues have every message of the visible log, and deletions up to there are
// complete. Consumers do not need it: pulls dispatch what they need.
func (s *Store) Dispatch(ctx context.Context) error {
	if s.readOnly {
		return ErrReadOnly
	}
	return s.dispatch.AwaitVisible(ctx)
}

// The locks of a store are taken in this order:
//
//  1. retention.Manager.mu, for a whole run of retention.
//  2. gate.slow. Store.Checkpoint, the end of a deletion and each step of retention hold it for reading.
//  3. One of: health.Monitor.measureMu; retention.Manager.doubtMu and then writtenTrims.mu; the lock of a scheduler and
//     then that of its journal, which deletions take, too.
//  4. gate.using, which appends hold for reading.
//  5. One of: work.Ledger.mu; checkpoint.Writer.mu and then Writer.flushing. Writer.mu is held during a checkpoint and
//     a truncation. Retention also takes Writer.flushing alone.
//  6. The locks of the packages dispatch, indexer, commitlog, consumequeue and tombstone, as their comments describe.
//     An append with a unique key holds dedup.Window.mu around those of commitlog.
//  7. One of: dispatch.Dispatcher.listMu, acks.Queue.mu, Store.backgroundMu, and the locks of package health, the
//     timeline, the log, the waiters, the disk scheduler and the state file.
//
// The packages statelog and archiver describe their own locks. A pull takes none of the above if its queue has messages
// and its files are mapped. At the end of a queue it writes buffered appends and dispatches the rest of the log, with
// the locks from dispatch.Dispatcher.mu on. The comment of this package says which callbacks run with locks held.

// cacheLine is the size of a cache line in bytes, on the processors with the largest ones.
const cacheLine = 128

// gate admits changes of a store while it is open. Close waits for the changes under way. No change begins after Close,
// because another process may have the store then.
type gate struct {
	readOnly bool
	closed   atomic.Bool
	stopping atomic.Bool // appends are refused before Close: see inner.StopAppends

	// slow is held for reading by each change that waits for the disk, such as a checkpoint. A call that needs the
	// store alone locks it before using: a writer that waits for a lock blocks its new readers, and appends would
	// otherwise wait with it for the disk.
	slow sync.RWMutex

	// Each append writes to using, and each pull reads closed. They must not share a cache line.
	_ [cacheLine]byte
	// using is held for reading by each append. Close, SetRole, SetRetention, repairs, and the methods of Replica that
	// truncate the log or set its segment size lock slow and then using for writing.
	using sync.RWMutex
}

// enter begins an append, or another change that waits for no sync. Close waits until the caller calls leave.
func (g *gate) enter() error { return g.share(&g.using) }

// leave ends the change that enter began.
func (g *gate) leave() { g.using.RUnlock() }

// share locks one of the gate's locks for reading, unless the store takes no changes.
func (g *gate) share(lock *sync.RWMutex) error {
	if g.readOnly {
		return ErrReadOnly
	}
	lock.RLock()
	if g.closed.Load() {
		lock.RUnlock()
		return ErrClosed
	}
	return nil
}

// whileEntered calls f between enter and leave.
func (g *gate) whileEntered(f func() error) error {
	if err := g.enter(); err != nil {
		return err
	}
	defer g.leave()
	return f()
}

// whileOpen calls f, which may change files of the store and wait for the disk. Close waits for f. After Close, f is
// not called.
func (g *gate) whileOpen(f func() error) error {
	if err := g.share(&g.slow); err != nil {
		return err
	}
	defer g.slow.RUnlock()
	return f()
}

// unlessAlone is like whileOpen, but omits f instead of waiting for a call that needs the store alone.
func (g *gate) unlessAlone(f func()) {
	if !g.slow.TryRLock() {
		return
	}
	defer g.slow.RUnlock()
	if !g.closed.Load() {
		f()
	}
}

// enterAlone is like enter, but waits for all other changes, and blocks new ones until the caller calls leaveAlone.
func (g *gate) enterAlone() error {
	if g.readOnly {
		return ErrReadOnly
	}
	g.lockAll()
	if g.closed.Load() {
		g.leaveAlone()
		return ErrClosed
	}
	return nil
}

func (g *gate) lockAll() {
	g.slow.Lock()
	g.using.Lock()
}

// leaveAlone ends the change that enterAlone began.
func (g *gate) leaveAlone() {
	g.using.Unlock()
	g.slow.Unlock()
}

// awaitChanges waits for the changes that began before the store was marked closed. It keeps no lock: a callback may
// try to append, and must be refused.
func (g *gate) awaitChanges() {
	g.lockAll()
	g.leaveAlone()
}

// awaitAppends waits until the appends that have entered the gate have left it.
func (g *gate) awaitAppends() {
	g.using.Lock()
	defer g.using.Unlock()
}

// whileAlone calls f between enterAlone and leaveAlone.
func (s *Store) whileAlone(f func() error) error {
	if err := s.enterAlone(); err != nil {
		return err
	}
	defer s.leaveAlone()
	return f()
}

// inner is a store with the methods that only this module calls, through [parts.Of]. Package parts describes them.
// Each stands in the file of its subject.
type inner struct{ *Store }

func (s *Store) inner() inner { return inner{s} }

// access implements parts.Store.
type access = parts.Access

// offerParts makes the parts of an opened store available to [parts.Of].
func (s *Store) offerParts() {
	fetcher := history.NewFetcher(s.view)
	s.fetched.SetSource(fetcher)
	s.access = parts.NewAccess(parts.Parts{
		Appends: s.inner(), Calls: s.inner(), Reads: s.inner(), Follower: s.inner(),
		Paths: s.paths, Queues: s.view, States: s.states, Log: s.log, Appender: s.appender, Reader: s.reader,
		Disk: s.cache.Disk(), Files: s.cache, Health: s.health, Repair: s.openRepairer(),
		Retention: s.retention, Work: s.work, Reserve: s.reserve, Threshold: s.threshold, Tables: s.tables,
		Fetched: s.fetched, History: &s.history, Fetcher: fetcher, Archive: s.archiver, BacklogCache: s.backlog,
		Supplier: &supply.Supplier{
			Store: supplyHost{s}, Queues: s.view, Records: &s.single, Reader: s.reader, Limits: s.options.Limits,
		},
		Flushed: s.options.Durability == Flushed, IsNode: s.groups != nil,
		FormerEnd: s.recovered.FormerEnd, SyncHadFailed: s.recovered.State.SyncFailed,
		KnowsDispatched: !s.readOnly || s.recovered.Plan.TrustState,
		LogLines:        logqueue.Of(s.options.Logger),
	})
}

// Term implements [parts.Appends].
func (s inner) Term() int64 { return s.term() }

// AdmitContext implements [parts.Appends].
func (s inner) AdmitContext(ctx context.Context) (context.Context, error) { return s.admitContext(ctx) }

// InCallback implements [parts.Appends].
func (s inner) InCallback() bool { return s.acks.InCallback() }
