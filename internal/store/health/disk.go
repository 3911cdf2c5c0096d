package health

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/bits"
	"path/filepath"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/commitlog"
)

const (
	// hysteresis is the distance in percent between setting and clearing a condition. Without it, the condition would
	// change with every message.
	hysteresis = 2
	// maxMeasureInterval is the longest time between measurements of the file systems.
	maxMeasureInterval = time.Second
	// maxFreedPause is the last pause of awaitFreed. It waits twice as long in all, also if a snapshot keeps the space.
	maxFreedPause = 128 * time.Millisecond
)

// DiskLimits are the percentages of a file system above which a condition is set. 0 is no limit.
type DiskLimits struct {
	WarnAbove   int // DiskWarning
	DeleteAbove int // DiskCleaning, on the log's file system only
	RefuseAbove int // DiskFull
	// Interval is the time between measurements. A longer one than a second counts as a second.
	Interval time.Duration
}

func (l DiskLimits) isZero() bool {
	return l.WarnAbove == 0 && l.DeleteAbove == 0 && l.RefuseAbove == 0
}

// disk is a file system with a part of the store.
type disk struct {
	dir string // the first part of the store on it
	fsutil.Usage
}

// percent returns the used part, rounded up.
func (d disk) percent() int {
	if d.All <= 0 {
		return 0
	}
	high, low := bits.Mul64(uint64(d.Used), 100) // an int64 overflows from 92 PB on
	percent, rest := bits.Div64(high, low, uint64(d.All))
	return int(percent + min(rest, 1))
}

// exceeds reports whether the condition of a limit applies. wasSet is the previous result.
func (d disk) exceeds(limit int, wasSet bool) bool {
	if limit <= 0 {
		return false
	}
	if wasSet {
		limit = clearingLevel(limit)
	}
	return d.percent() > limit
}

// isNear reports whether the disk exceeds a limit that deletes or refuses, or the level at which its condition ends.
func (d disk) isNear(l DiskLimits) bool {
	return d.exceeds(l.DeleteAbove, true) || d.exceeds(l.RefuseAbove, true)
}

// measurement is the use of the log's file system in bytes, with the beginning of the log at that time.
type measurement struct{ used, logMin, logEnd int64 }

// excess returns the bytes to free so that the condition of a limit ends, at least 1.
func (d disk) excess(limit int) int64 { return max(1, d.Used-d.All/100*int64(clearingLevel(limit))) }

// clearingLevel returns the percentage at which the condition of a limit ends.
func clearingLevel(limit int) int { return limit - min(hysteresis, limit/10) }

// Measure updates the conditions that depend on disk space. It never waits for a deletion. It returns by how many bytes
// the log exceeds DeleteAbove.
//
// It calls limits after the previous measurement has ended, so that replaced limits cannot set a condition again.
func (m *Monitor) Measure(limits func() DiskLimits) (excess int64, err error) {
	m.measureMu.Lock()
	defer m.measureMu.Unlock()
	l := limits()
	var disks []disk
	if !l.isZero() || len(m.Conditions()) > 0 { // those of former limits must end
		disks, err = m.measureSettled(l)
		if err != nil {
			return 0, err
		}
	}
	for _, d := range disks {
		m.applyLimit(d, DiskWarning, l.WarnAbove)
		m.applyLimit(d, DiskFull, l.RefuseAbove)
		if d.dir != m.options.Paths.CommitLog() {
			continue
		}
		if l.DeleteAbove > m.lastDeleteAbove { // the disk may never have been above this limit
			m.Update(DiskCleaning, d.dir, nil)
		}
		if m.applyLimit(d, DiskCleaning, l.DeleteAbove) {
			excess = d.excess(l.DeleteAbove)
		}
	}
	m.lastDeleteAbove = l.DeleteAbove
	if lacked := m.lackedBytes.Load(); lacked > 0 && m.appender.Room(lacked) == nil {
		m.clearNoSpace()
	}
	return excess, nil
}

// Excess returns the bytes that are left to free until the condition DiskCleaning ends. Unlike Measure it neither waits
// nor changes a condition, so the result can include space that was just freed.
func (m *Monitor) Excess(l DiskLimits) (int64, error) {
	disks, err := m.measureDisks()
	if err != nil || len(disks) == 0 {
		return 0, err
	}
	if !disks[0].exceeds(l.DeleteAbove, true) {
		return 0, nil
	}
	return disks[0].excess(l.DeleteAbove), nil
}

// measureSettled is measureDisks, but makes sure that no limit is exceeded only because a file system reports freed
// space late. Each measurement until then would delete more segments.
func (m *Monitor) measureSettled(l DiskLimits) ([]disk, error) {
	last, logMin, logEnd := m.lastMeasured, m.options.Log.Min(), m.appender.End()
	disks, err := m.measureDisks()
	if err != nil || len(disks) == 0 {
		return disks, err
	}
	if m.mustDropCache(disks, l) { // the measurement is also outdated if the cache has just shrunk by itself
		freed := m.options.DropCache()
		if disks, err = m.awaitFreed(disks[0].Used-freed/2, freed > 0); err != nil || len(disks) == 0 {
			return disks, err
		}
	}
	if m.LacksSpace() || slices.ContainsFunc(disks, func(d disk) bool { return d.isNear(l) }) {
		for _, d := range disks {
			if err := fsutil.SettleUsage(d.dir); err != nil {
				return nil, err
			}
		}
		expected := last.used + logEnd - last.logEnd - (logMin-last.logMin)/2
		isPending := logMin > last.logMin && m.IsCleaning() && !fsutil.FreesAtOnce(m.options.Paths.CommitLog())
		disks, err = m.awaitFreed(expected, isPending)
	}
	if err == nil && len(disks) > 0 {
		m.lastMeasured = measurement{used: disks[0].Used, logMin: logMin, logEnd: logEnd}
	}
	return disks, err
}

// mustDropCache reports whether the disk of the backlog cache exceeds any limit. The cache shrinks long before that,
// unless another process has filled the disk at once, or the limit is new.
func (m *Monitor) mustDropCache(disks []disk, l DiskLimits) bool {
	return m.options.DropCache != nil && slices.ContainsFunc(disks, func(d disk) bool {
		if !d.isNear(l) && !d.exceeds(l.WarnAbove, true) {
			return false
		}
		own, err := fsutil.DiskUsage(filepath.Dir(m.options.Paths.BacklogCache()))
		return err == nil && own.Device == d.Device
	})
}

// awaitFreed measures the disks. After a deletion it waits a short time for the use of the log's disk to fall to a
// number of bytes: XFS frees the blocks of a file in the background.
func (m *Monitor) awaitFreed(used int64, deleted bool) ([]disk, error) {
	for pause := time.Millisecond; ; pause *= 2 {
		disks, err := m.measureDisks()
		if err != nil || !deleted || len(disks) == 0 || disks[0].Used <= used || pause > maxFreedPause {
			return disks, err
		}
		time.Sleep(pause)
	}
}

// measureDisks measures the file systems of the store, the log's first. Deleted files that are still open count as
// free.
func (m *Monitor) measureDisks() ([]disk, error) {
	var all []disk
	for _, dir := range m.options.Paths.Parts() {
		usage, err := fsutil.DiskUsage(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue // does not exist yet
		}
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(all, func(d disk) bool { return d.Device == usage.Device }) {
			continue
		}
		if dir == m.options.Paths.CommitLog() {
			usage.Used = max(0, usage.Used-m.options.Log.Unlinked())
		}
		all = append(all, disk{dir, usage})
	}
	return all, nil
}

// applyLimit updates the condition of a limit, and reports whether it is set.
func (m *Monitor) applyLimit(d disk, name Name, limit int) bool {
	if !d.exceeds(limit, m.IsSet(name, d.dir)) {
		m.Update(name, d.dir, nil)
		return false
	}
	cause := fmt.Errorf("%s: file system use %d %% (%d of %d bytes), limit %d %%",
		d.dir, d.percent(), d.Used, d.All, limit)
	if name == DiskFull {
		cause = fmt.Errorf("%w: %w", commitlog.ErrNoSpace, cause)
	}
	m.Update(name, d.dir, cause)
	return true
}

// MeasureLoop measures the file systems until ctx ends. It calls onExcess while the log exceeds DeleteAbove. The loop
// is separate from that of retention, because deleting a large file can take long.
func (m *Monitor) MeasureLoop(ctx context.Context, limits func() DiskLimits, onExcess func()) {
	for {
		m.retryBlocked()
		excess, err := m.Measure(limits)
		m.Update(RetentionFailed, string(m.options.Paths), err)
		if excess > 0 {
			onExcess()
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(min(maxMeasureInterval, limits().Interval)):
		}
	}
}
