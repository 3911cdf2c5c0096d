package retention

import (
	"cmp"
	"context"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/work"
)

// Consumers write records of progress: leases, acknowledgements, commits and trims. With small messages these take more
// space than the messages, so a worker could push its own backlog out of the log. The oldest segment is therefore
// spared if it has unread messages, and the store would be within its limits without the records of progress.
//
// A spared segment keeps the whole log, so these rules bound the log:
//
//   - It never exceeds maxGrowth times Limits.MaxBytes.
//   - It takes no space that producers need. No segment is spared after a message was refused. Above
//     Limits.DeleteAbove a segment is spared only while no producer appends. The same holds once the log has taken half
//     of the space that Limits.MaxBytes leaves free, because users size their disks by that limit.
//   - The messages of a topic without groups may never be read. They count only if the user consumes the topic by
//     trimming it, or a group may be unknown, and only while no producer appends. They always count in the
//     segments below layout.State.Inherited. Those were written under that rule, and an upgrade must delete nothing.

const (
	// maxGrowth suffices for four groups that take and acknowledge the smallest messages one at a time.
	maxGrowth = 20
	// Producers count as idle if the log ends with this many bytes of progress.
	idleBytes = 16 << 10
)

// progressQueues are the queues of work.JournalTopic with records of progress.
var progressQueues = [...]int32{0, work.TrimQueue, work.OffsetQueue}

// spared has the limits that the oldest segment exceeds only because of progress, and that do not apply to it.
type spared struct{ bytes, disk bool }

// NoteRefusal makes the next run spare no segment, because a message has found no space. If a segment was spared,
// that run begins now. It takes no lock.
func (m *Manager) NoteRefusal() {
	m.hasRefused.Store(true)
	if m.hasSpared.Swap(false) {
		m.Wake()
	}
	m.NoteGrowth()
}

// findSpared returns the limits that spare the oldest segment. readers are the groups of all queues, and the findings
// have their unread messages.
func (r *run) findSpared(ctx context.Context, f *findings, readers []reader) (s spared, err error) {
	isOfTimers := f.isOnlyJournal && f.groupsKnown && !r.hasWorkQueues // its records are no progress then
	if f.byProgress == (spared{}) || isOfTimers {
		return s, nil
	}
	isIdle := false
	err = r.options.Host.WhileOpen(func() error {
		isIdle = r.areProducersIdle()
		return nil
	})
	if err != nil {
		return s, err
	}
	isUnread := len(f.oldest.Unread) > 0
	if !isUnread {
		if isUnread, err = r.mayBeUnread(ctx, f, readers, isIdle); err != nil {
			return s, err
		}
	}
	if !isUnread {
		return s, nil
	}
	leavesRoom := isIdle || !f.isCrowding
	s = spared{bytes: f.byProgress.bytes && leavesRoom, disk: f.byProgress.disk && isIdle}
	r.hasSpared.Store(s != spared{})
	return s, nil
}

// mayBeUnread reports whether the oldest segment has messages that wait for a reader which the store does not know.
func (r *run) mayBeUnread(ctx context.Context, f *findings, readers []reader, isIdle bool) (bool, error) {
	var j journal
	if !f.groupsKnown {
		if err := r.readKeepPoint(ctx, &j); err != nil {
			return false, err
		}
	}
	if !j.mayHaveGroups() && !isIdle {
		return false, nil
	}
	isRead := map[string]bool{}
	if !j.mayHaveGroups() {
		for _, one := range readers {
			isRead[one.queue.Topic()] = true
		}
	}
	allCount := j.mayHaveGroups() || f.lacksNodeGroups || f.oldest.From < r.options.Inherited
	isTrimmed := r.options.Trims.TrimmedByUser()
	keeper, err := r.findKeeper(ctx, f.oldest.end(), func(topic string) bool {
		return !trim.IsSystemTopic(topic) && !isRead[topic] && (allCount || isTrimmed[topic])
	})
	return keeper != "", err
}

// lacksNodeGroups reports whether a node may have groups that listReaders does not find: its master still waits for
// the offsets of the others, or its store was opened without it.
func (r *run) lacksNodeGroups(ctx context.Context) bool {
	o := &r.options
	if o.Progress == nil {
		commits := o.Dispatcher.Queues().Get(work.JournalTopic, work.OffsetQueue)
		return commits != nil && commits.Exists()
	}
	return o.Host.IsMaster() && !o.Progress.AreGroupsKnown(ctx)
}

// inspectProgress finds out which of the exceeded limits the store would meet without its records of progress. copies
// is the result of countCopies. It is called within Host.WhileOpen.
func (r *run) inspectProgress(ctx context.Context, f *findings, copies int64) error {
	o := &r.options
	var progress int64
	for i, id := range progressQueues {
		_, bytes, err := r.sumFrom(ctx, &r.progress[i], id, f.oldest.end())
		if err != nil {
			return err
		}
		progress += bytes
		f.isOnlyJournal = id == 0 || f.isOnlyJournal && bytes == 0
	}
	if progress == 0 || r.lacksRoom {
		return nil
	}
	free, all, err := work.FreeSpace(o.Paths, o.Log, o.Appender, o.Reserve)
	if err != nil {
		return err
	}
	if f.exceedsBytes {
		rest, limit := o.Log.Segments()[1:], f.limits.MaxBytes+copies
		f.byProgress.bytes = !o.Log.Holds(rest, limit+min(progress, (maxGrowth-1)*f.limits.MaxBytes))
		forProducers := free - all/100*int64(100-cmp.Or(f.limits.RefuseAbove, 100))
		f.isCrowding = o.Log.Holds(rest, limit+max(forProducers, 0))
	}
	if f.diskExcess > 0 {
		// Half as much again covers the queue entries of the records, and the reserve for these entries.
		f.byProgress.disk = all-free-progress*3/2 <= all/100*int64(f.limits.DeleteAbove)
	}
	return nil
}

// sumFrom returns the number and the size of the records in a queue of work.JournalTopic from a physical offset on.
func (r *run) sumFrom(ctx context.Context, t *work.Tally, id int32, from int64) (records, bytes int64, err error) {
	q := r.options.Dispatcher.Queues().Get(work.JournalTopic, id)
	if q == nil {
		return 0, 0, nil
	}
	r.options.Dispatcher.CatchUp()
	if _, _, err := q.Bounds(ctx); err != nil {
		return 0, 0, err
	}
	return t.Sum(q, q.FirstAt(from))
}

// areProducersIdle reports whether the log ended with idleBytes of progress before this run added its own records. It
// follows their entries back, until a gap shows another record. It is called within Host.WhileOpen.
func (r *run) areProducersIdle() bool {
	o := &r.options
	pos := min(o.Dispatcher.Offset(), r.began)
	sizeByEnd := map[int64]int64{}
	for _, id := range progressQueues {
		if q := o.Dispatcher.Queues().Get(work.JournalTopic, id); q != nil {
			for _, e := range lastEntries(q, pos) {
				sizeByEnd[e.End()] = int64(e.Size)
			}
		}
	}
	for bytes := int64(0); bytes < idleBytes; {
		if segment := o.Log.Segment(pos - 1); segment != nil && segment.End() == pos {
			pos = o.Log.Blank(segment)
		}
		size, isProgress := sizeByEnd[pos]
		if !isProgress {
			return false
		}
		pos, bytes = pos-size, bytes+size
	}
	return true
}

// lastEntries returns the entries of a queue for its last idleBytes below a physical offset, up to a missing one.
func lastEntries(q *consumequeue.Queue, below int64) (all []consumequeue.Entry) {
	known, ok := q.Known()
	if !ok {
		return nil
	}
	var buf []byte
	for off, bytes := q.FirstAt(below)-1, int64(0); off >= known.Min && bytes < idleBytes; off-- {
		buf, _ = q.Read(off, 1, buf) // without the entry, the producers count as active
		if len(buf) < consumequeue.EntrySize || !consumequeue.Decode(buf).Real() {
			break
		}
		e := consumequeue.Decode(buf)
		all, bytes = append(all, e), bytes+int64(e.Size)
	}
	return all
}
