package warmlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/logqueue"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/files/topicwatch"
	"github.com/warmlog/warmlog/internal/files/waiters"
	"github.com/warmlog/warmlog/internal/store/backlogcache"
	"github.com/warmlog/warmlog/internal/store/checkpoint"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/indexer"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/recovery"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/store/snapshot"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/tombstone"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

// Open opens the store in a directory, and creates it unless Options.ReadOnly is set. If the process runs as root, the
// files that it adds to the store get the owner of their directory. A writable store stays in its directory if the
// process changes its working directory.
//
// Other accounts cannot read the files of a store, except for a group that you choose: see
// docs/security.md#who-can-read-the-files. A writable Open closes the directories within dir if they are open to
// others, and leaves dir itself as it is.
//
// In the directory of a node, a Store keeps the node's commits and changes of topics when it deletes their segments. It
// does not apply the limits of those topics, so its Retention.MaxAge also deletes the topics with a longer age.
func Open(dir string, o Options) (*Store, error) { return OpenContext(context.Background(), dir, o) }

// OpenContext is [Open] with a context. If it ends, opening is abandoned.
func OpenContext(ctx context.Context, dir string, o Options) (*Store, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", dir, err)
	}
	if !o.ReadOnly {
		if err := fsutil.MkdirOwn(dir); err != nil {
			return nil, fmt.Errorf("open store: %w", reserve.Classified(err))
		}
	}
	if st, err := os.Stat(dir); err != nil {
		return nil, fmt.Errorf("open store: %w", err)
	} else if !st.IsDir() {
		return nil, fmt.Errorf("open store: %s is not a directory", dir)
	}
	s, err := open(ctx, dir, o)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", dir, reserve.Classified(mapfile.Explained(err)))
	}
	return s, nil
}

// open opens the store in an existing directory, in these steps:
//
//  1. Refuse the format of a later release, and unsupported features of RocketMQ, before any file changes.
//  2. Take the write lock, set corrupt files with state aside, call Events.Locked, and open the state file. Complete an
//     interrupted StartOver.
//  3. List segments and queues. Note unexpected files and missing segments, and remove the files of deleted queues.
//  4. Make a plan from the state file, the queue table and the end of the log. The state file is trusted only if it
//     matches RocketMQ's checkpoint file, because otherwise a RocketMQ broker has written the store since. A log that
//     ends before the position in the state file is ErrLogMissing.
//  5. Add the keys that the index lacks before the last checkpoint, and dispatch the log from there on. Without a valid
//     state file, begin at a segment near the end (Options.CheckBytes). A replay that begins before the last checkpoint
//     takes the numbering of the queues, and the queues that have lost their files, from that checkpoint's table.
//  6. Move the bytes after the end of the log to quarantine, and open the log for appends. Complete an interrupted
//     truncation, and write a checkpoint if the next Open depends on it. With deduplication, read the unique keys in
//     its window.
//
// Package recovery has the rules of steps 3 to 6. A read-only store skips steps 2 and 6, and changes no file in the
// others. The files of a queue are read at its first use.
func open(ctx context.Context, dir string, o Options) (_ *Store, err error) {
	s := &Store{options: o, dir: dir, paths: layout.Store(dir), cache: mapfile.NewCache(mapfile.DefaultLimit())}
	if !o.ReadOnly { // tools name the files of a read-only store as their user has named its directory
		s.paths = layout.Store(fsutil.Anchor(dir))
	}
	o.Logger, s.endLog = logqueue.Open(o.Logger)
	s.options.Logger = o.Logger
	defer func() {
		if err != nil {
			s.endLog()
		}
	}()
	s.readOnly = o.ReadOnly
	s.groups, s.catalog = parts.SetupOf(&o).Groups, parts.SetupOf(&o).Catalog
	s.options.Retention = o.Retention.clone()
	s.notes.logger = o.Logger
	s.index = keyindex.New(s.paths.Index(), s.dropBehind)
	if err := s.refuse(); err != nil {
		return nil, err
	}
	if !o.ReadOnly && !o.AcceptLoss {
		if err := recovery.RefuseAbsentLog(s.paths); err != nil {
			return nil, err
		}
	}
	defer func() {
		if err != nil {
			s.unlock()
		}
	}()
	if s.readOnly {
		s.writers.begin(s.paths)
	} else if err := s.lockStore(ctx); err != nil {
		return nil, err
	}
	s.threshold, err = pagecache.NewThreshold(o.Memory)
	if err != nil {
		return nil, err
	}
	markers, err := recovery.ReadMarkers(s.paths, s.notes.add)
	if err != nil {
		return nil, err
	}
	if err := s.openLog(); err != nil {
		return nil, err
	}
	if err := s.openParts(markers.Checkpoint); err != nil {
		s.log.Close()
		return nil, err
	}
	if s.readOnly {
		s.unmark, err = layout.MarkReader(ctx, s.paths)
	}
	if err == nil {
		err = s.recoverLog(ctx, markers)
	}
	if err != nil {
		s.closeFiles()
		return nil, err
	}
	s.run, s.stop = context.WithCancel(context.Background())
	if s.readOnly {
		err = s.openArchive(ctx)
	} else if err = s.startWriting(ctx); err != nil {
		s.reserve.Close()
	}
	if err != nil {
		s.stop()
		s.closeFiles()
		return nil, err
	}
	s.offerParts()
	if !s.readOnly {
		s.openScrubber()
		s.loadTables(ctx) // before the first append, which must leave their disk space
		// The conditions must be right from the first question on.
		_, _ = s.health.Measure(s.retention.DiskLimits) // MeasureLoop reports an error
		s.probeSpace(ctx)
		s.health.ReviewFilesAside()
	}
	s.startLoops()
	if !s.readOnly {
		s.repairer.ReviewReturned(ctx)
	}
	return s, nil
}

// openLog lists the segments, and creates the readers of the log.
func (s *Store) openLog() error {
	o := &s.options
	s.cache.SetProber(s.newProber)
	if o.KeepCold {
		s.cache.KeepCold()
	}
	if o.DropBehind {
		s.cache.DropBehind()
	}
	s.cache.Disk().SetRateLimit(o.MaxDiskRate)
	if o.disk != nil {
		s.cache.ShareDisk(o.disk)
	}
	var err error
	s.log, err = commitlog.Open(s.paths.CommitLog(), commitlog.Options{
		SegmentSize: o.SegmentSize, RefuseHoles: o.RefuseHoles, Files: s.cache,
		Expired: func() (int64, bool) { return layout.TrustedExpired(s.paths) },
	})
	if err != nil {
		return err
	}
	if err := recovery.CheckFront(s.log, s.paths); err != nil {
		return err
	}
	if !s.readOnly {
		s.reserve = reserve.Open(s.paths)
		if s.backlog != nil {
			s.reserve.SetCache(s.backlog)
		}
		s.reserve.Loosen()
	}
	s.files = segments.Files{Log: s.log, Paths: s.paths, Reserve: s.reserve, Clock: o.Clock, Note: s.notes.add}
	s.records = segments.Reader{Log: s.log, Corrupt: &s.corrupt, DropBehind: o.DropBehind, AwaitRepair: s.awaitRepair}
	s.readAhead = readahead.New(s.log, readahead.Options{
		Direct: true, Observe: s.observers.coldRead, ReadingQueues: s.cache.Copies().Loading,
		Disk: s.cache.Disk(), Sorted: s.backlog,
	})
	log := &cachedLog{s.log, s}
	s.fetched = remote.New(log, o.Logger)
	s.applyReadAheadBudget()
	s.reader = &getmessage.Reader{
		Log: log, Limits: o.givenLimits, Threshold: s.threshold.Bytes, Policy: o.Policy,
		Strict: o.Strict, NoVerify: o.NoVerify,
		IncludeLoaded: o.givenLimits.DiskBytes == 0 && o.givenLimits.DiskMessages == 0,
	}
	if parts.SetupOf(&s.options).FixedLimits {
		s.reader.Limits = o.Limits
	}
	s.reader.SetRole(o.Role)
	s.waiters = &topicwatch.Waiters{Waiters: waiters.New(s.findQueue, s.reader.Role)}
	return nil
}

// openParts creates the parts that recovery works with. previous is RocketMQ's checkpoint file.
func (s *Store) openParts(previous layout.Checkpoint) error {
	o := &s.options
	s.health = health.New(health.Options{
		Paths: s.paths, Log: s.log, Clock: o.Clock, Logger: o.Logger, Failed: o.Events.Failed,
		DropCache: s.reserve.DropCache,
	})
	var err error
	s.tombstones, err = tombstone.Open(tombstone.Options{
		Paths: s.paths, Reserve: s.reserve, Sync: s.syncDeletions, ReadOnly: o.ReadOnly,
		AreNeeded: s.needsTombstones(),
	})
	if err != nil {
		return err
	}
	rewindList := rewinds.NewList()
	s.indexer = indexer.New(indexer.Options{
		Dir: s.paths.Index(), Records: segments.Reader{Log: s.log, Corrupt: &s.corrupt, DropBehind: o.DropBehind},
		Health:  s.health,
		Rewinds: rewindList, Files: s.cache, Entries: o.IndexEntries, Disabled: o.NoIndex, MayGrow: s.admitKeys,
		MaxEntries: s.maxIndexEntries(),
	})
	s.dispatch, err = dispatch.Open(dispatch.Options{
		Paths: s.paths, Log: s.log, Files: s.cache, ReadOnly: o.ReadOnly, Tombstones: s.tombstones, Corrupt: &s.corrupt,
		QueueFileSize: o.QueueFileSize, NewQueueFileSize: s.newQueueFileSize, DelayLevels: o.DelayLevels,
		Indexer: s.indexer, Rewinds: rewindList, DropBehind: o.DropBehind,
		Waiters: s.waiters, Health: s.health, Logger: o.Logger, Closed: &s.closed,
		Role: s.reader.Role, Background: s.rebuildLater, Deleted: s.deletions.applied,
		Truncated:  func(from int64) { s.forgetBytes(from, math.MaxInt64) },
		TrimQueue:  consumequeue.Named{Topic: JournalTopic, ID: work.TrimQueue},
		TopicQueue: consumequeue.Named{Topic: JournalTopic, ID: work.SettingsQueue},
	})
	if err != nil {
		return err
	}
	s.queues = s.dispatch.Queues()
	s.openView()
	if s.readOnly {
		return nil
	}
	s.describeQueuesToReserve()
	mode := layout.Written
	if o.Durability == Flushed {
		mode = layout.Flushed
	}
	s.checkpoints = checkpoint.NewWriter(checkpoint.Options{
		Paths: s.paths, State: s.state, Log: s.log, Dispatcher: s.dispatch, Health: s.health, Logger: o.Logger,
		Reserve: s.reserve, Disk: s.cache.Disk(), Mode: mode, Previous: previous,
	})
	return nil
}

// openView creates the view of readers, its history, and the parts that only they need.
func (s *Store) openView() {
	s.single = record.Source{
		Log: s.log, ReadAhead: s.readAhead, LastRewind: s.dispatch.LastRewind, AwaitRepair: s.awaitRepair,
		IsAwaited: func(off int64) bool { return s.repairer != nil && s.repairer.PausesWork(off) },
	}
	s.states = statelog.New(statelog.Options{
		Records: &s.single, Dispatcher: s.dispatch, Logger: s.options.Logger, ReadOnly: s.readOnly,
		Flush: s.inner().Flush, Paths: s.paths,
	})
	s.trims = trim.NewTable(trim.Options{
		Paths: s.paths, Log: s.log, States: s.states, Dispatcher: s.dispatch, WhileOpen: s.whileOpen,
		Logger: s.options.Logger,
	})
	s.deletions.open(s)
	others := sources.New(sources.Options{
		Paths: s.paths, Log: s.log, Dispatched: s.dispatch.Offset, WhileOpen: s.whileOpen, Logger: s.options.Logger,
		Tombstones: func() *tombstone.Set { return s.view.Tombstones() },
	})
	if s.readOnly { // else its node loads them
		others.Load()
	}
	s.view = view.New(view.Options{
		Dispatcher: s.dispatch, Tombstones: s.tombstones, Trims: s.trims, Sources: others, Records: &s.single,
		Watchers: &s.waiters.Watchers, ReadOnly: s.readOnly, NextOffset: s.nextOffset, Counts: s.catalog,
	})
	s.history = history.History{
		Queues: s.view, Fetched: s.fetched, Health: s.health, CheckRole: s.checkFetches, Get: s.Get,
		Times: new(history.Times),
	}
	s.openTables()
	s.archiver = s.newArchiver()
	others.SetArchive(s.archiver)
}

// startWriting prepares a recovered store for appends.
func (s *Store) startWriting(ctx context.Context) error {
	hidesRecords := s.log.Max() < s.recovered.End
	if err := s.openAppender(); err != nil {
		return err
	}
	err := s.setVisibleLimit(s.initialWatermark())
	if fsutil.NoSpace(err) {
		err = nil // the follower shows less after it is reopened
	}
	if err == nil {
		err = s.openRetention()
	}
	if err == nil {
		err = s.shrinkQueueFiles(ctx)
	}
	if err == nil {
		err = recovery.Commit(ctx, s.recoveryParts(), s.recovered)
	}
	if err == nil {
		err = s.openWindow(ctx)
	}
	if err == nil {
		err = s.openArchive(ctx)
	}
	if err == nil {
		err = s.reserve.Spend(func() error { return layout.CreateAbort(s.paths.Abort()) })
	}
	if err != nil {
		_ = s.appender.Close() // nothing was appended
		return err
	}
	s.startBacklogCache()
	s.archiver.RaiseFormat()
	s.recountInodes(ctx)
	s.reserve.Adjust()
	synced := int64(math.MaxInt64)
	if s.options.Durability == Flushed {
		synced = s.appender.Whole()
	}
	s.state.SetSynced(synced)
	s.dispatch.SetForeign(hidesRecords || s.Role() == getmessage.Slave)
	return nil
}

// openAppender opens the log for appends at its end, and passes the appender to the parts.
func (s *Store) openAppender() error {
	newest, checkpointed := max(s.dispatch.LastTime(), s.recovered.HiddenTime), s.checkpoints.Last().PhysicTime
	if hasFallenSince := newest > 0 && checkpointed > newest+commitlog.MaxTimeLead; !hasFallenSince {
		newest = max(newest, checkpointed)
	}
	o := commitlog.AppendOptions{
		Flushed: s.options.Durability == Flushed,
		Synced:  s.observers.synced, Failed: s.logFailed, Durable: s.state.SetSynced,
		Reserve: s.reserve, Corrupt: &s.corrupt,
	}
	var err error
	s.appender, err = s.log.OpenAppender(s.recovered.End, s.recovered.Durable, newest, o)
	if err != nil {
		return err
	}
	s.inheritReserve()
	s.acks.Start(s.appender)
	s.health.Start(s.appender)
	s.dispatch.Start(s.appender)
	s.checkpoints.Start(s.appender)
	return nil
}

// inheritReserve decides which parts of the last run's reserve are still needed.
func (s *Store) inheritReserve() {
	s.reserve.TrackTrims(s.dispatch.TrimCost())
	if s.dispatch.AnyQueueDirty() || s.log.Max() < s.recovered.End {
		s.reserve.ChargeReplayed(s.recovered.End)
		s.reserve.ChargeReplayedQueues(s.dispatch.DirtyQueues())
	}
	if s.queues.Get(JournalTopic, 0) == nil && !s.tables.IsUsed() {
		s.appender.Headroom.Store(0)
	}
}

// recountInodes writes a checkpoint if new queues could soon be refused for inodes that may not be needed any more.
func (s *Store) recountInodes(ctx context.Context) {
	if s.reserve.NeedsCheckpoint() {
		_ = s.checkpoints.Save(ctx) // the condition NoCheckpoint reports a failure
	}
}

// logFailed records a failed sync in the state file: the next Open must rewrite the end of the log.
func (s *Store) logFailed(err error) {
	if noted := s.state.MarkSyncFailed(); noted != nil {
		s.options.Logger.Error("cannot record the failed sync in the state file", "error", noted)
	}
	s.health.ReportFailure(err)
}

// refuse returns an error if the store has the format of a later release, or uses an unsupported feature of RocketMQ.
func (s *Store) refuse() error {
	if err := layout.CheckRestored(s.paths); err != nil {
		return err
	}
	if err := layout.CheckVersions(s.paths); err != nil {
		return err
	}
	batches := s.paths.BatchConsumeQueue()
	named, err := consumequeue.List(batches)
	if err != nil {
		return err
	}
	if consumequeue.AnyFile(batches, named) {
		return fmt.Errorf("%s: batch consume queues: %w", batches, ErrUnsupported)
	}
	if s.catalog != nil && hasOnlySimpleQueues(s.paths.Topics()) {
		return nil
	}
	topics, _, err := tables.LoadTopics(filepath.Join(s.paths.Config(), "topics.json"))
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		s.notes.add(fmt.Sprintf("cannot read the topics: %v", err))
	default:
		for name, topic := range topics.Table {
			if (&topic).BatchQueue() {
				return fmt.Errorf("%s: topic %s: batch consume queues: %w", s.paths.Config(), name, ErrUnsupported)
			}
		}
	}
	return nil
}

// hasOnlySimpleQueues reports whether a file of topics evidently names no batch consume queue. That saves a node, which
// decodes the file itself, the second pass over a large one.
func hasOnlySimpleQueues(path string) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > tables.MaxFileSize {
		return false
	}
	text, err := os.ReadFile(path)
	return err == nil && bytes.Contains(text, []byte("topicConfigTable")) && !bytes.Contains(text, []byte("BatchCQ"))
}

// newProber returns a prober for the file system of the commit log.
func (s *Store) newProber() *pagecache.Prober {
	path := s.paths.CommitLog()
	if segments := s.log.Segments(); len(segments) > 0 {
		path = segments[0].Path()
	}
	for _, parent := range []string{s.paths.CommitLog(), string(s.paths)} {
		if _, err := os.Stat(path); err != nil { // the writer has deleted it, or not created it yet
			path = parent
		}
	}
	p := pagecache.NewProber(path)
	if !p.Known() {
		s.options.Logger.Warn("page residency unavailable; using distance threshold", "methods", p.String())
	}
	return p
}

// logDirectReads logs that direct reads have stopped working, with the cause, or that they work again.
func (s *Store) logDirectReads(cause error) {
	if cause == nil {
		s.options.Logger.Info("direct reads available again")
		return
	}
	s.options.Logger.Warn("direct reads unavailable; reading old messages through the page cache", "error", cause)
}

// Prober returns the prober that reports which pages of the store are resident.
func (s *Store) Prober() *pagecache.Prober { return s.cache.Prober() }

// openLedger creates the ledger of accepted work.
func (s *Store) openLedger() {
	o := &s.options
	// The body of the shortest journal record is its header.
	empty := message.Message{Topic: JournalTopic, Body: make([]byte, work.HeaderBytes), BornHost: o.StoreHost}
	s.work = work.NewLedger(work.Options{
		Paths: s.paths, Log: s.log, Appender: s.appender, Reserve: s.reserve, Queues: s.queues, Health: s.health,
		Costs:      work.Costs{Record: int64(len(message.AppendRecord(nil, &empty, o.StoreHost, true)))},
		Tables:     s.tables.Costs(),
		Closed:     &s.closed,
		HasGroups:  s.groups != nil,
		Dispatched: s.dispatch.Offset,
		CatchUp:    s.dispatch.CatchUp,
		IsMaster:   func() bool { return s.Role() == getmessage.Master },
		Limits: func() work.Limits {
			l := s.retention.Limits()
			return work.Limits{DeleteAbove: l.DeleteAbove, RefuseAbove: l.RefuseAbove, MaxBytes: l.MaxBytes}
		},
	})
}

// lockStore acquires the store's write lock, and opens the state file. After an error the caller calls unlock.
func (s *Store) lockStore(ctx context.Context) error {
	var err error
	s.lock, err = takeLock(ctx, s.paths, s.options)
	if err != nil {
		return err
	}
	if err := snapshot.Complete(s.paths); err != nil {
		return err
	}
	if err := layout.Protect(s.paths); err != nil { // some file systems have fixed modes
		s.options.Logger.Warn("other accounts may be able to read the store: correct its owner, modes or mount options",
			"error", err)
	}
	if err := layout.SetCorruptFilesAside(s.paths, s.options.Logger); err != nil {
		return err
	}
	if locked := s.options.Events.Locked; locked != nil {
		if err := locked(); err != nil {
			return err
		}
	}
	s.backlog = backlogcache.Open(s.paths, s.options.BacklogCacheBytes, s.options.Logger)
	s.state, err = checkpoint.OpenStateFile(s.paths, s.options.Logger)
	if err != nil {
		return err
	}
	return recovery.Prepare(s.paths, s.state)
}

// lockPoll is the interval of attempts to get the lock. A blocking wait in the kernel could not be cancelled.
const lockPoll = 20 * time.Millisecond

// takeLock acquires the store's lock. It waits for up to Options.LockWait.
func takeLock(ctx context.Context, paths layout.Store, o Options) (*layout.Lock, error) {
	for until := time.Now().Add(o.LockWait); ; {
		l, err := layout.AcquireLock(paths)
		left := time.Until(until)
		if o.LockWait == 0 || !errors.Is(err, ErrInUse) {
			return l, err
		}
		if left <= 0 {
			return nil, fmt.Errorf("%w; waited %v", err, o.LockWait)
		}
		o.Events.Progress(Progress{Phase: fmt.Sprintf("waiting: %v", err)})
		select {
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), err)
		case <-time.After(min(left, lockPoll)):
		}
	}
}

// unlock closes the index and the state file, and releases the lock, as far as the store has opened them.
func (s *Store) unlock() {
	if s.indexer != nil {
		_ = s.indexer.Close() // the next Open indexes what is missing
	}
	if s.state != nil {
		_ = s.state.Close() // each write was synced
	}
	if s.lock != nil {
		_ = s.lock.Release()
	}
}
