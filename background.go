package warmlog

import (
	"context"
	"log/slog"
	"time"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/store/archiver"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/pagecache"
)

// startLoops starts the background work of the store. Close ends it.
func (s *Store) startLoops() {
	ctx := s.run
	if s.readOnly {
		s.done.Go(func() { s.dispatch.FollowLoop(ctx) })
	} else {
		s.done.Go(func() { s.dispatch.DispatchLoop(ctx) })
		s.done.Go(func() { s.indexer.WriteLoop(ctx) })
		s.done.Go(func() { s.acks.run(ctx, s) })
		s.done.Go(func() { s.repairer.Run(ctx) })
		s.done.Go(func() { s.deletions.run(ctx) })
		s.done.Go(func() { s.checkpoints.SyncLoop(ctx) })
		s.done.Go(func() { s.reserve.AdjustLoop(ctx) })
		s.done.Go(func() { s.probeLoop(ctx) })
		s.done.Go(func() { s.backlog.Loop(ctx) })
		s.done.Go(func() { s.health.MeasureLoop(ctx, s.retention.DiskLimits, s.retention.Wake) })
		if s.recovered.End > 0 && (s.retention.Limits().DeletesAnything() || s.view.MayHaveRemoved()) {
			s.retention.Wake()
		}
		s.done.Go(func() {
			if parts.SetupOf(&s.options).ManualRetention {
				<-ctx.Done() // the loop then only saves its state
			}
			s.retention.RetentionLoop(ctx)
		})
		writable := archiver.Parts{Retention: s.retention, Timeline: s.timeline, Repairer: s.repairer}
		s.done.Go(func() { s.archiver.WriteLoop(ctx, writable) })
	}
	s.done.Go(func() { s.archiver.WatchLoop(ctx, s.retention.Wake) })
	s.done.Go(func() { s.keepThreshold(ctx) })
	s.done.Go(func() { mapfile.RetestDirect(ctx, s.cache, s.logDirectReads) })
	s.done.Go(func() { s.cache.Watch(ctx, s.advanceFresh) })
}

// rebuildLater rebuilds a queue in the background, and then wakes its waiters. It returns false if the store
// is closing.
func (s *Store) rebuildLater(q *consumequeue.Queue, rebuild func(context.Context)) bool {
	s.backgroundMu.Lock()
	defer s.backgroundMu.Unlock()
	if s.closed.Load() || s.run == nil {
		return false
	}
	s.done.Go(func() {
		s.logLimited(slog.LevelInfo, "rebuilding a queue", "topic", q.Topic(), "queue", q.ID())
		rebuild(s.run)
		s.waiters.Wake(q.Topic(), q.ID(), getmessage.Changed)
	})
	return true
}

// idleInterval is the time after which an unused file is closed and unmapped. It can take up to twice as long.
const idleInterval = time.Minute

// keepThreshold refreshes the limits of memory and open files, and closes unused files, until ctx ends.
func (s *Store) keepThreshold(ctx context.Context) {
	tick := time.NewTicker(pagecache.RefreshInterval)
	defer tick.Stop()
	swept := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if err := s.threshold.Refresh(); err != nil {
				s.options.Logger.Warn("cannot refresh the memory limits", "error", err)
			}
			s.applyReadAheadBudget()
			s.forgetExpiredCorruption()
			s.reviewWindow()
			s.cache.SetLimit(mapfile.DefaultLimit())
			if time.Since(swept) >= idleInterval {
				s.cache.Sweep()
				s.dispatch.SweepScans()
				swept = time.Now()
			}
		}
	}
}

// advanceFresh updates which part of the log counts as just written: see [commitlog.Log.Step]. It also tells the
// backlog cache that the log may have grown.
func (s *Store) advanceFresh() {
	if !s.readOnly {
		s.log.Step(s.appender.End())
		s.backlog.Notify()
	}
}
