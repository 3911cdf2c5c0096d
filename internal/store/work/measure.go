package work

import (
	"context"
	"os"
	"path/filepath"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/reserve"
)

const (
	// maxUnsettled bounds the bytes that a file system reports as used too late.
	maxUnsettled = 4 << 30
	// maxMeasurements limits the attempts of FreeSpace.
	maxMeasurements = 3
)

// logRange is the beginning and the end of the log.
type logRange struct{ from, to int64 }

// measureLocked counts the debt, and then measures the disk. Work that is finished in between counts twice.
func (l *Ledger) measureLocked(ctx context.Context) (space, error) {
	o := &l.options
	debt, err := l.debtLocked(ctx)
	if err != nil {
		return space{}, err
	}
	now := logRange{o.Log.Min(), o.Appender.End()}
	s := space{
		saves: l.saveBytes(), limits: o.Limits(), log: now.to - now.from, segment: o.Log.SegmentSize(),
		debt: debt, mayOwe: l.mayOwe(),
	}
	if o.IsMaster() {
		s.headroom = o.Appender.Headroom.Load()
		// The copies of tables come first in the headroom.
		s.uncovered = min(debt, max(0, debt+l.tableCopies()-l.maxCopies())) + o.Tables.Deletes.Load()
	}
	s.free, s.all, err = FreeSpace(o.Paths, o.Log, o.Appender, o.Reserve)
	if err == nil && s.mayBeOutdated(l.settled, now) {
		l.settled = now
		_ = fsutil.SettleUsage(o.Paths.CommitLog()) // the measurement is then no worse than the first
		s.free, s.all, err = FreeSpace(o.Paths, o.Log, o.Appender, o.Reserve)
	}
	if s.ofProducers() > 0 || now.from != l.measuredMin {
		l.overdrawn, l.measuredMin = 0, now.from
	}
	l.isFull.Store(s.ofProducers() < s.margin())
	l.isMeasured.Store(true)
	return s, err
}

// mayBeOutdated reports whether changes of the log since an exact measurement can decide about an append. btrfs
// reports both used and freed space late.
func (s space) mayBeOutdated(settled, now logRange) bool {
	grown := min(now.to-settled.to, maxUnsettled)
	room := s.ofWaiting()
	return grown > s.margin()/4 && room < 2*grown || now.from != settled.from && room < s.margin()
}

// FreeSpace returns the free and the total bytes of the log's file system. The backlog cache, and the space that is
// allocated for the log in advance, count as free. Space that is allocated during a measurement is missing in both
// parts, so such a measurement is repeated.
func FreeSpace(
	paths layout.Store, log *commitlog.Log, appender *commitlog.Appender, r *reserve.Reserve,
) (free, all int64, err error) {
	before := preallocated(paths, log, appender, r)
	for attempt := 1; ; attempt++ {
		usage, err := fsutil.DiskUsage(paths.CommitLog())
		after := preallocated(paths, log, appender, r)
		if err != nil || after <= before || attempt == maxMeasurements {
			return usage.Free() + before + r.CacheBytes(), usage.All, err
		}
		before = after
	}
}

// preallocated returns the disk space of the headroom, and that which the current segment and the next one have after
// the end of the log.
func preallocated(paths layout.Store, log *commitlog.Log, appender *commitlog.Appender, r *reserve.Reserve) int64 {
	size := log.SegmentSize()
	base := appender.End() / size * size
	var bytes int64
	for _, at := range [...]int64{base, base + size} {
		info, err := os.Stat(filepath.Join(paths.CommitLog(), layout.FileName(at)))
		if err == nil {
			bytes += fsutil.Allocated(info)
		}
	}
	return max(0, bytes-(appender.End()-base)) + r.HeldForLog()
}
