package warmlog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/checkpoint"
	"github.com/warmlog/warmlog/internal/dispatch"
	"github.com/warmlog/warmlog/internal/health"
	"github.com/warmlog/warmlog/internal/keyindex"
	"github.com/warmlog/warmlog/internal/layout"
	"github.com/warmlog/warmlog/internal/mapfile"
	"github.com/warmlog/warmlog/internal/readahead"
	"github.com/warmlog/warmlog/internal/segments"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
	"github.com/warmlog/warmlog/progress"
)

// Open opens the store in a directory, and creates it unless Options.ReadOnly is set.
func Open(dir string, o Options) (*Store, error) { return OpenContext(context.Background(), dir, o) }

// OpenContext is [Open] with a context. If it ends, opening is abandoned.
func OpenContext(ctx context.Context, dir string, o Options) (*Store, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", dir, err)
	}
	if !o.ReadOnly {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, fmt.Errorf("open store: %w", err)
		}
	}
	if st, err := os.Stat(dir); err != nil {
		return nil, fmt.Errorf("open store: %w", err)
	} else if !st.IsDir() {
		return nil, fmt.Errorf("open store: %s is not a directory", dir)
	}
	s, err := open(ctx, dir, o)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", dir, mapfile.Explained(err))
	}
	return s, nil
}

func open(ctx context.Context, dir string, o Options) (_ *Store, err error) {
	s := &Store{options: o, paths: layout.Store(dir), cache: mapfile.NewCache(mapfile.DefaultLimit())}
	s.readOnly = o.ReadOnly
	s.retention.Store(&o.Retention)
	s.index = keyindex.New(s.paths.Index(), s.dropBehind)
	if err := s.refuse(); err != nil {
		return nil, err
	}
	if !o.ReadOnly {
		if s.w, err = lockStore(ctx, s.paths, o); err != nil {
			return nil, err
		}
		defer func() {
			if err != nil {
				s.unlock()
			}
		}()
	}
	if s.threshold, err = pagecache.NewThreshold(o.Memory); err != nil {
		return nil, err
	}
	if err := s.readMarkers(); err != nil {
		return nil, err
	}
	s.cache.SetProber(s.newProber)
	if o.KeepCold {
		s.cache.KeepCold()
	}
	s.log, err = commitlog.Open(s.paths.CommitLog(), commitlog.Options{
		SegmentSize: o.SegmentSize, RefuseHoles: o.RefuseHoles, Files: s.cache,
	})
	if err != nil {
		return nil, err
	}
	s.files = segments.Files{Log: s.log, Paths: s.paths, Clock: o.Clock, Note: s.noteLine}
	s.records = segments.Reader{Log: s.log, DropBehind: o.DropBehind}
	s.health = health.New(health.Options{
		Paths: s.paths, Log: s.log, Clock: o.Clock, Logger: o.Logger, Failed: o.Events.Failed,
	})
	s.readAhead = readahead.New(s.log, readahead.Options{
		Direct: true, Observe: s.observers.coldRead, ReadingQueues: mapfile.CopiesOf(s.cache).Loading,
	})
	s.applyReadAheadBudget()
	s.reader = &getmessage.Reader{
		Log: &cachedLog{s.log, s.readAhead}, Limits: o.Limits, Threshold: s.threshold.Bytes, Policy: o.Policy,
		Strict: o.Strict, IncludeLoaded: o.defaultDiskLimits,
	}
	s.reader.SetRole(o.Role)
	s.waiters = getmessage.NewWaiters(s.findQueue, s.reader.Role)
	s.dispatch, err = dispatch.Open(dispatch.Options{
		Paths: s.paths, Log: s.log, Files: s.cache, ReadOnly: o.ReadOnly,
		QueueFileSize: o.QueueFileSize, DelayLevels: o.DelayLevels,
		IndexEntries: o.IndexEntries, NoIndex: o.NoIndex, DropBehind: o.DropBehind,
		Waiters: s.waiters, Health: s.health, Logger: o.Logger, Closed: &s.closed,
		Role: s.reader.Role, Truncated: s.readAhead.Reset, Background: s.rebuildLater,
	})
	if err != nil {
		s.log.Close()
		return nil, err
	}
	s.queues = s.dispatch.Queues()
	if !s.readOnly {
		s.checkpoints = checkpoint.NewWriter(checkpoint.Options{
			Paths: s.paths, State: s.w.state, Log: s.log, Dispatcher: s.dispatch, Health: s.health, Logger: o.Logger,
			Mode: s.mode(), Previous: s.checkpoint,
		})
	}
	s.readState()
	err = s.checkLog()
	if s.readOnly && o.CheckBytes != 0 {
		s.stateKnown = false // the caller selects how much of the log to read
	}
	if err == nil && !s.readOnly {
		err = s.refuseSize()
	}
	if err == nil && !s.readOnly && s.state.Truncating && s.stateKnown {
		err = s.dispatch.TruncateTombstones(s.state.TruncateTo)
	}
	if err != nil {
		s.log.Close()
		return nil, err
	}
	if err := s.recover(ctx); err != nil {
		s.closeFiles()
		return nil, err
	}
	run, stop := context.WithCancel(context.Background())
	s.run, s.stop = run, stop
	if !s.readOnly {
		if err := s.startWriting(ctx, run); err != nil {
			stop()
			s.closeFiles()
			return nil, err
		}
	} else {
		s.done.Go(func() { s.dispatch.FollowLoop(run) })
	}
	s.done.Go(func() { s.keepThreshold(run) })
	s.done.Go(func() { s.cache.Watch(run, s.advanceFresh) })
	return s, nil
}

// refuse returns an error if the store has the format of a later release, or uses an unsupported feature of RocketMQ.
func (s *Store) refuse() error {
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
	topics, _, err := progress.LoadTopics(filepath.Join(s.paths.Config(), "topics.json"))
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		s.note("cannot read the topics: %v", err)
	default:
		for name, topic := range topics.Table {
			if (&topic).BatchQueue() {
				return fmt.Errorf("%s: topic %s: batch consume queues: %w", s.paths.Config(), name, ErrUnsupported)
			}
		}
	}
	return nil
}

// readMarkers reads RocketMQ's checkpoint and abort files.
func (s *Store) readMarkers() error {
	var err error
	s.checkpoint, err = layout.ReadCheckpoint(s.paths.Checkpoint())
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case errors.Is(err, ErrCorrupt):
		// Without a checkpoint, more of the log is read.
		s.note("%v", err)
	case err != nil:
		return err
	}
	s.abort, err = layout.ReadAbort(s.paths.Abort())
	return err
}

// readState reads the state file. It holds if it belongs to the checkpoint and the log as they are: a
// RocketMQ broker may have written to the store since.
func (s *Store) readState() {
	if !s.readOnly {
		s.state, s.stateFound = s.w.state.Last(), s.w.state.WasFound()
	} else {
		var err error
		s.state, err = layout.ReadState(s.paths.State())
		s.stateFound = err == nil
	}
	ours := s.stateFound && s.state.Checkpoint == s.checkpoint.Digest() && s.state.Dispatched >= s.log.Min()
	s.queuesLost = ours && !s.dispatch.AnyQueueFile() && s.state.Dispatched > s.log.Min()
	s.stateKnown = ours && !s.queuesLost
}

// corruption records a corrupt part that Open skipped.
func (s *Store) corruption(d *message.CorruptionError) {
	s.reader.Distrust()
	s.options.Logger.Warn("corruption skipped", "file", d.File, "offset", d.Offset, "error", d.Err)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.corrupt = append(s.corrupt, d)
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

// Prober returns the prober that reports which pages of the store are resident.
func (s *Store) Prober() *pagecache.Prober { return s.cache.Prober() }

// advanceFresh updates which part of the log counts as just written: see [commitlog.Log.Step].
func (s *Store) advanceFresh() {
	if !s.readOnly {
		s.log.Step(s.appender.End())
	}
}
