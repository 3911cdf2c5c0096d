package retention

import (
	"cmp"
	"fmt"
	"time"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/store/work"
)

// A user who has set a limit expects that the disk never fills up. This file has what that takes besides the limits: an
// early run if the disk would not last until the next one, and an explanation if no run can help.

const (
	// growthShare is the part of the free space by which the log may grow between two runs.
	growthShare = 4
	// refusalInterval is the time between two runs while producers are refused. A consumer, a slave or an upload can
	// release a segment at any moment.
	refusalInterval = time.Second
	// minGrowthForSlaves keeps tiny segments from causing a run each: see isDueEarly. It is in bytes.
	minGrowthForSlaves = 4 << 20
)

// lastRun tells when the last run began, and where the log ended then.
type lastRun struct {
	at  time.Time
	end int64
}

// NoteGrowth makes RetentionLoop check whether a run is due early. Producers fill a small disk in a fraction of
// Limits.Interval, and would be refused for the rest of it (TestLimitKeepsProducersGoing). It takes no lock.
func (m *Manager) NoteGrowth() {
	select {
	case m.filling <- struct{}{}:
	default:
	}
}

// isDueEarly reports whether a run should begin before Limits.Interval has passed. That needs a store that may have a
// limit, and an interval of at most the default. A run is then due if producers are refused, or if the log has grown
// enough since the last run to threaten this disk or that of a slave.
func (m *Manager) isDueEarly() bool {
	limits := m.limits.Load()
	if limits.Interval > DefaultInterval { // the user wants segments to stay for that long, or starts the runs
		return false
	}
	// Only a run gets the limits of a node's topics from its catalogue, so any record of a topic may have brought one.
	mayLimitTopics := m.HasSizes() || m.options.Queues.HasTopicRecords()
	if !limits.DeletesAnything() && !mayLimitTopics && !m.options.Queues.MayHaveRemoved() {
		return false
	}
	last := m.lastRun.Load()
	if m.hasRefused.Load() && time.Since(last.at) >= refusalInterval {
		return true
	}
	grown, segment := m.options.Appender.End()-last.end, m.options.Log.SegmentSize()
	// A master cannot measure the disks of its slaves, which need its trims and may hold only a few segments.
	if m.options.Host.HasReplicas() && grown >= max(segment, minGrowthForSlaves) {
		return true
	}
	// A full disk has no room, and must not get a run for each of the few records that it still takes.
	if grown*growthShare <= segment {
		return false
	}
	room, _ := m.measureRoom()
	return grown*growthShare > room
}

// measureRoom returns the bytes that the log's disk has left below Limits.RefuseAbove, and its size. A disk that cannot
// be measured has any room: the conditions of the store report that failure.
func (m *Manager) measureRoom() (room, all int64) {
	o := &m.options
	free, all, err := work.FreeSpace(o.Paths, o.Log, o.Appender, o.Reserve)
	if err != nil || all == 0 {
		return fsutil.Unlimited, fsutil.Unlimited
	}
	return free - all/100*int64(100-cmp.Or(m.limits.Load().RefuseAbove, 100)), all
}

// isRunningShort reports whether producers are refused for disk space, or soon will be. A refusal counts for one
// segment, because the conditions end only after the run.
func (r *run) isRunningShort() bool {
	isRefusing := (r.isShortOfSpace || r.lacksRoom) && !r.hasFreed
	room, all := r.measureRoom()
	return isRefusing || r.diskExcess > 0 || room < min(2*r.options.Log.SegmentSize(), all/4)
}

// explainFilling returns the cause of the condition KeptQueue, or nil. The log must have taken half of the space that
// it can get, and still grow. A log whose limits hold it at that size deletes a segment for each one that it begins.
func (r *run) explainFilling() error {
	o, f := &r.options, r.kept
	if f == nil || f.topics == nil || f.topics.keeper == "" || f.topics.keeper == unknownKeeper {
		return nil
	}
	room, _ := r.measureRoom()
	begin, end, segment := o.Log.Min(), o.Appender.End(), o.Log.SegmentSize()
	isGrowing := end-max(r.freedAt, begin) > 2*segment || room < segment
	if end-begin < room || !isGrowing || r.applied.DeleteAbove > 0 {
		return nil
	}
	var bytes int64
	_ = o.Host.WhileOpen(func() error { // after Close the log counts as empty
		bytes = r.bytesOf(o.Log.Segments())
		return nil
	})
	if isBounded := r.applied.MaxBytes > 0 && r.applied.MaxBytes+segment < bytes+room; bytes < room || isBounded {
		return nil
	}
	const format = "queue %q/%d has messages in the oldest segment, and so keeps all %d bytes of the log: " +
		"trim that queue, give its topic a shorter age, set Options.Retention.MaxBytes, or %s"
	return fmt.Errorf(format, f.topics.keeper, f.topics.keeperQueue, bytes, f.archive.remedy())
}

// remedy returns how an archive can free the segments that a queue keeps.
func (c Coverage) remedy() string {
	switch {
	case !c.IsUsed:
		return "add an archive (Options.Archive), for which a directory suffices"
	case !c.Frees:
		return "set Options.Archive.FreeSegments"
	}
	return "let the archive take over, for which the topic needs a limit, or the store an age"
}
