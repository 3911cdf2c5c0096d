package retention

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/work"
)

// Deleting a segment frees nothing while a backup, a reflink, a snapshot of the file system or another process has its
// blocks. A disk that is just above Limits.DeleteAbove would then cost the whole log
// (TestDeletingStopsWhenItFreesNothing). Hard links are known in advance. All other causes show in the free space.

const (
	// sampleShare is the part of the disk that is deleted before the gain counts. Other writers would hide less.
	sampleShare = 100
	// minGainShare is the part of the deleted bytes that must become free.
	minGainShare = 4
	// After deletions without gain, single segments are tried after growing pauses. Another writer may have hidden the
	// gain, and later segments may not be shared.
	firstPause  = time.Second
	pauseGrowth = 4
	maxPause    = 24 * time.Hour
)

var errLinked = errors.New("it is a hard link, as in a backup on the same file system; move the backup to another one")

// isMostlyLinked reports whether at least the older half of a log has other hard links. Fewer linked segments are
// deleted, to reach those that free space.
func isMostlyLinked(all []*commitlog.Segment) bool {
	for _, segment := range all[:len(all)/2] {
		if !fsutil.Shared(segment.Path()) {
			return false
		}
	}
	return true
}

// gain compares the deletions for disk use with the space that they free. All figures are bytes.
type gain struct {
	deleted, freed int64 // since the last verdict

	// After a verdict against them, deletions pause until a time, or until the free space reaches a number.
	cause      error
	pause      time.Duration
	until      time.Time
	enoughFree int64
}

// isDue reports whether the deletions since the last verdict allow another one.
func (g *gain) isDue(diskSize int64) bool {
	return g.deleted > 0 && (g.cause != nil || g.deleted >= diskSize/sampleShare)
}

// judge pauses deletions if those since the last verdict have freed too little.
func (g *gain) judge(free int64, now time.Time) {
	deleted, freed := g.deleted, g.freed
	if freed >= deleted/minGainShare {
		*g = gain{}
		return
	}
	const format = "deleting %d bytes has freed %d: a snapshot, a reflink copy or another process may have their blocks"
	pause := min(max(firstPause, g.pause*pauseGrowth), maxPause)
	*g = gain{
		cause: fmt.Errorf(format, deleted, max(freed, 0)),
		pause: pause, until: now.Add(pause), enoughFree: free + deleted/minGainShare,
	}
}

// obstacle returns why no segment is deleted for disk use now, or nil.
func (g *gain) obstacle(free int64, now time.Time) error {
	if g.cause != nil && free >= g.enoughFree { // the blocks were freed late
		*g = gain{}
	}
	if now.Before(g.until) {
		return g.cause
	}
	return nil
}

// measureFree returns the size of the log's disk, and a figure that rises with its free space. Appends do not change
// it.
func (m *Manager) measureFree() (free, diskSize int64, err error) {
	o := &m.options
	o.Checkpoints.BetweenFlushes(func() { free, diskSize, err = work.FreeSpace(o.Paths, o.Log, o.Appender, o.Reserve) })
	return free + o.Log.Unlinked() + o.Appender.End(), diskSize, err
}

// findNoGain returns why deleting the oldest of some segments would free no space, or nil.
func (r *run) findNoGain(all []*commitlog.Segment) (obstacle, err error) {
	if isMostlyLinked(all) {
		return errLinked, nil
	}
	free, _, err := r.measureFree()
	if err != nil {
		return nil, err
	}
	return r.gain.obstacle(free, time.Now()), nil
}

// beginGain measures the disk before a segment is deleted for disk use, unless that is done. The result of all those
// deletions is measured later, because file systems free blocks in the background.
func (r *run) beginGain(file string) {
	info, err := os.Stat(file)
	if err != nil || fsutil.Shared(file) {
		return
	}
	if !r.isGaining {
		if r.freeBefore, r.diskSize, err = r.measureFree(); err != nil {
			return // the next measurement reports it
		}
		r.isGaining = true
	}
	r.gain.deleted += fsutil.Allocated(info)
}

// endGain adds the space that has become free since beginGain. The caller has waited for the file system.
func (r *run) endGain() error {
	if !r.isGaining {
		return nil
	}
	r.isGaining = false
	free, _, err := r.measureFree()
	if err != nil {
		return err
	}
	r.gain.freed += free - r.freeBefore
	if r.gain.isDue(r.diskSize) {
		r.gain.judge(free, time.Now())
	}
	return nil
}
