package dispatch

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"os"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/message"
)

// FollowInterval is the interval at which a read-only store polls for new messages while readers wait. It reads a few
// bytes each time.
const FollowInterval = 50 * time.Millisecond

// listInterval is the interval at which a read-only store lists the segments, unless it notices a change earlier.
const listInterval = time.Second

// follower is the state of a read-only store that follows the writing process.
type follower struct {
	listed time.Time // when the segments were last listed
	// missedBelow is the physical offset below which the writer deleted records before they were dispatched here.
	missedBelow int64
	// registered signals that a consumer waits. It needs no lock.
	registered chan struct{}
	unlimited  bool // see IgnoreWatermark
	// begun and done count the scans for new records. They are stored with Dispatcher.mu held; done only after a
	// success.
	begun, done atomic.Int64
	// heldBack is set if the last scan has ended at a batch that was not visible.
	heldBack bool
	stamps   [2]stamp // of the log's directory and the tombstones, at the last listing
}

// stamp changes with most changes of a file or directory. It is zero if there is none.
type stamp struct{ modified, size int64 }

func stampOf(path string) stamp {
	info, err := os.Stat(path)
	if err != nil {
		return stamp{}
	}
	return stamp{info.ModTime().UnixNano(), info.Size()}
}

func (d *Dispatcher) initFollower() {
	d.follower.listed = time.Now()
	d.follower.registered = make(chan struct{}, 1)
	d.options.Waiters.OnRegister = func() {
		select {
		case d.follower.registered <- struct{}{}:
		default: // FollowLoop has not received the last signal yet
		}
	}
}

// FollowLoop follows the log of another process while there are waiters, until ctx ends.
func (d *Dispatcher) FollowLoop(ctx context.Context) {
	for {
		select {
		case <-d.follower.registered:
		case <-ctx.Done():
			return
		}
		for d.options.Waiters.Len() > 0 {
			if !wake.Pause(ctx, FollowInterval) {
				return
			}
			err := d.follow(ctx)
			if errors.Is(err, health.ErrClosed) {
				return
			}
			if err != nil {
				d.options.Waiters.WakeAll(getmessage.Changed)
			}
		}
	}
}

// Synchronize waits for a truncation that is under way. A read-only store also looks for all changes of the writer.
// Readers call it before they report that a position is wrong.
func (d *Dispatcher) Synchronize(ctx context.Context) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.options.ReadOnly {
		d.follower.listed = time.Time{}
		_ = d.followLocked(ctx) // the next read returns the error
	}
}

// follow dispatches the records that another process has written before the call. Concurrent callers share a scan, but
// not one that has begun before their call: it may have passed the end of the log already.
func (d *Dispatcher) follow(ctx context.Context) error {
	before := d.follower.begun.Load()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.follower.done.Load() > before {
		return nil
	}
	return d.followLocked(ctx)
}

// followLocked is follow with mu held.
func (d *Dispatcher) followLocked(ctx context.Context) error {
	f := &d.follower
	number, listed := f.begun.Add(1), f.listed
	err := d.followListed(ctx)
	mayContinue := f.heldBack || d.log.Max() == d.log.Limit() // in a segment that is not listed yet
	if err == nil && mayContinue && f.listed.Equal(listed) {
		f.listed = time.Time{}
		err = d.followListed(ctx)
	}
	if err == nil {
		f.done.Store(number)
	}
	return err
}

// followListed dispatches the new records of the listed segments.
func (d *Dispatcher) followListed(ctx context.Context) error {
	if d.options.Closed.Load() {
		return health.ErrClosed
	}
	d.follower.heldBack = false
	complete, err := d.followFiles(ctx)
	if err != nil {
		return err
	}
	from := d.log.Max()
	if from > d.offset.Load() {
		d.follower.missedBelow = from
	}
	scan := d.log.Scan(from, d.log.Limit(), true)
	defer scan.Close()
	skipped, err := d.followRecords(ctx, scan, complete)
	if err != nil && !errors.Is(err, errUnfinished) {
		return err
	}
	// The scan ended at the tail, at an incomplete record or batch, or at the writer's high watermark.
	d.log.SetMax(max(scan.Offset(), d.log.Max()))
	d.flushBatch()
	if skipped {
		d.offset.Store(d.log.Max()) // a rebuild reads the log up to here
		defer d.options.Waiters.WakeAll(getmessage.Changed)
		if err := d.resolveUnconfirmed(ctx, false); err != nil {
			return err
		}
	}
	d.rebuildGaps(ctx)
	d.offset.Store(d.log.Max())
	d.executeDeletions(d.log.Max())
	if err != nil {
		return ctx.Err()
	}
	return nil
}

// errUnfinished ends a scan between two batches, because its context has ended.
var errUnfinished = errors.New("the scan is unfinished")

// followFiles looks for new segments, truncations and deletions, if that is due. It returns the result of
// findCompleteOffset, or 0 if it has not looked.
func (d *Dispatcher) followFiles(ctx context.Context) (complete int64, err error) {
	f, now := &d.follower, time.Now()
	stamps := [2]stamp{stampOf(d.options.Paths.CommitLog()), stampOf(d.options.Paths.Deleted())}
	if now.Sub(f.listed) < listInterval && stamps == f.stamps && d.log.Max() != d.log.Limit() {
		return 0, nil
	}
	f.listed, f.stamps = now, stamps
	defer func() {
		if err != nil { // the next call must not pass over the error
			f.listed = time.Time{}
		}
	}()
	if err := d.log.Refresh(); err != nil {
		return 0, err
	}
	if err := d.followTruncation(ctx); err != nil {
		return 0, err
	}
	if err := d.followDeletions(ctx); err != nil {
		return 0, err
	}
	return d.findCompleteOffset(), nil
}

// followRecords collects the complete records of a scan, and raises the high watermark. It reports whether it has
// skipped corruption.
func (d *Dispatcher) followRecords(
	ctx context.Context, scan *commitlog.Scanner, complete int64,
) (skipped bool, err error) {
	horizon := Horizon{
		Log: d.log, To: d.log.Limit(), IsTorn: d.isTornWrite,
		Limit:     d.writerLimit,
		IsCorrupt: func(ahead *commitlog.Scanner) bool { return d.skipCorruption(ahead, complete) },
	}
	scan.SwapBuffer(func(used []byte) []byte {
		horizon.Expire()
		return used
	})
	d.open.isOpen = false
	defer func() {
		if err != nil && d.open.isOpen {
			d.forgetOpenBatch()
		}
	}()
	for first := true; ; first = false {
		for !scan.Next() {
			failed := scan.Err() != nil && !errors.Is(scan.Err(), message.ErrCorrupt)
			if failed && (d.open.isOpen || !isRemoved(scan.Err())) {
				return skipped, scan.Err()
			}
			if !d.skipCorruption(scan, complete) {
				return skipped, nil
			}
			skipped = true
		}
		if d.isTornWrite(scan) {
			scan.Skip(scan.Pos())
			return skipped, nil
		}
		pos, continued := scan.Pos(), scan.View().BatchContinues()
		if visible, err := horizon.Admits(scan); !visible {
			d.follower.heldBack = continued
			scan.Skip(pos)
			return skipped, err
		}
		if first { // a tombstone without a record is on disk before the records after it
			if err := d.followDeletions(ctx); err != nil {
				return skipped, err
			}
		}
		if !d.open.isOpen {
			d.executeDeletions(scan.Pos())
		}
		continues := d.trackBatch(scan.View(), pos)
		if err := d.collectRecord(scan.View(), scan.Pos()); err != nil {
			return skipped, err
		}
		d.open.isOpen = continues
		if continues {
			continue
		}
		// The log first: no entry may point beyond its end.
		d.log.SetMax(scan.Offset())
		if d.batch.isFull() {
			d.flushBatch()
			if ctx.Err() != nil {
				return skipped, errUnfinished
			}
		}
	}
}

// isRemoved reports whether a read has failed because the writer has deleted or truncated the segment.
func isRemoved(err error) bool {
	return errors.Is(err, commitlog.ErrGone) || errors.Is(err, commitlog.ErrBeyond) || errors.Is(err, fs.ErrNotExist)
}

// IgnoreWatermark makes a read-only store dispatch all whole batches of the log, now and later.
func (d *Dispatcher) IgnoreWatermark(ctx context.Context) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.follower.unlimited = true
	d.follower.listed = time.Time{}
	return d.followLocked(ctx)
}

// writerLimit returns the physical offset above which a read-only store hides records.
func (d *Dispatcher) writerLimit() (int64, error) {
	limit := int64(math.MaxInt64)
	// Queues and tombstones may no longer describe the records that a truncation is removing.
	if state, err := layout.ReadState(d.options.Paths.State()); err == nil && state.Truncating && d.stateTrusted {
		limit = state.TruncateTo
	}
	if d.follower.unlimited {
		return limit, nil
	}
	visible, err := layout.ReadVisible(d.options.Paths)
	return min(limit, visible), err
}

// findCompleteOffset returns a physical offset below which the writing process has no write under way.
func (d *Dispatcher) findCompleteOffset() int64 {
	var off int64
	if state, err := layout.ReadState(d.options.Paths.State()); err == nil && !state.Truncating {
		off = state.Durable
	}
	if d.log.Limit()-d.log.Max() > d.log.SegmentSize() && !d.awaitsRecovery() {
		if last := d.log.LastStarted(); last != nil {
			off = max(off, last.Base)
		}
	}
	return off
}

// awaitsRecovery reports whether this engine has written the store last, and no writer runs. After a power cut, any
// segment above the durable offset can then be torn, and the next writer ends the log there.
func (d *Dispatcher) awaitsRecovery() bool {
	if !d.stateTrusted {
		return false
	}
	held, _, err := layout.LockHolder(d.options.Paths.Lock())
	return err == nil && !held
}

// skipCorruption moves a scan past corrupt bytes below the result of findCompleteOffset, and reports whether it did.
// Otherwise a reader would wait forever for the writer to complete them.
func (d *Dispatcher) skipCorruption(scan *commitlog.Scanner, complete int64) bool {
	at := scan.Offset()
	if at >= complete || !errors.Is(scan.Err(), message.ErrCorrupt) || d.logMissing {
		return false
	}
	size := d.log.SegmentSize()
	// Only a valid record or blank after them proves that the log continues.
	for !scan.Resync(nil) {
		next := scan.Offset() - scan.Offset()%size + size
		if next > complete || next >= d.log.Limit() {
			scan.Skip(at)
			return false
		}
		scan.Skip(next)
		if scan.Next() {
			scan.Skip(next)
			break
		}
	}
	return true
}

// followTruncation removes the messages that another process has truncated. A restarted writer can also have replaced
// files with the same records.
func (d *Dispatcher) followTruncation(ctx context.Context) error {
	from := d.log.Replaced()
	if from >= d.log.Max() {
		return nil
	}
	d.scans.Forget()
	v, _, err := d.log.ReadRecord(d.lastOffset, 0, nil)
	if err == nil && v.StoreTimestamp() == d.lastTime.Load() {
		return nil
	}
	if start, err := d.log.BatchStart(from); err == nil { // a batch can span two segments
		from = start
	}
	for _, q := range d.queues.All() {
		if _, err := q.Truncate(from); err != nil {
			return err
		}
	}
	d.log.SetMax(from)
	d.rewindTo(from)
	d.options.Waiters.WakeAll(getmessage.Changed)
	return d.followTakenBack(ctx, d.tombstones.Abandoned(from))
}

// followTakenBack builds the queues again whose deletions another process has taken back.
func (d *Dispatcher) followTakenBack(ctx context.Context, list []consumequeue.Deletion) error {
	if len(list) == 0 {
		return nil
	}
	defer d.options.Waiters.WakeAll(getmessage.Changed)
	trial := d.tombstones.Try(list)
	if err := d.refillLocked(context.WithoutCancel(ctx), list); err != nil {
		trial.Undo() // the next call tries again
		return err
	}
	return trial.Save()
}

// followDeletions deletes the queues that another process has deleted.
func (d *Dispatcher) followDeletions(ctx context.Context) error {
	news, takenBack, err := d.tombstones.Reload(d.log.Min())
	if err != nil {
		return err
	}
	for _, one := range news {
		d.scheduleTombstone(one)
	}
	if err := d.followTakenBack(ctx, takenBack); err != nil {
		return err
	}
	d.executeDeletions(d.log.Max())
	return nil
}

// isTornWrite reports whether the record of a scan is incomplete: it looks so, its queue has no entry for it, and no
// record follows.
func (d *Dispatcher) isTornWrite(scan *commitlog.Scanner) bool {
	if !scan.View().Torn() {
		return false
	}
	if !d.hasQueueEntry(scan.View()) && !scan.Followed() {
		return true
	}
	return !scan.Reread() // read it again, because its writer may have finished it
}

// hasQueueEntry reports whether the file of a record's queue contains its entry.
func (d *Dispatcher) hasQueueEntry(v *message.View) bool {
	q := d.findQueue(v.Topic(), v.QueueID())
	return q != nil && v.Queued() && q.FileEntry(v.QueueOffset()) == d.entryOf(v, v.PhysicalOffset())
}
