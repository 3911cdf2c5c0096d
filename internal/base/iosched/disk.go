package iosched

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

const (
	// Background I/O is paced for writerTime after a sync. In Written mode, the log is synced twice a second.
	writerTime = 2 * time.Second
	// maxYield is the longest time for which a turn waits for the end of a sync.
	maxYield = 50 * time.Millisecond
	// The pause after a turn is at most maxPauseShare times as long as its I/O. A faster turn has not needed the disk.
	maxPauseShare = 32
	// A sync of longSync bytes or more waits for the piece that is under way, for at most maxTurnTime. The rest of
	// that piece would otherwise queue behind the sync, and both would keep a processor.
	longSync = 1 << 20
	// A read that has waited for less than minSlowed does not count as held back.
	minSlowed = 50 * time.Microsecond
	// MinCost is the cost of a small request, in bytes. Cloud volumes and SSDs transfer about that much in its time.
	MinCost = 32 << 10
	// unpacedPiece is the size of pieces that need no turn.
	unpacedPiece = 4 << 20
)

// Work is a kind of background I/O. Kinds take turns, so a long transfer does not hold up the others.
type Work string

// The kinds of work.
const (
	Reads  Work = "reads"  // of backlogs: for consumers, followers, rebuilds and searches
	Writes Work = "writes" // of checkpoints and snapshots
)

// Disk schedules the background I/O of one store. Its methods may be called concurrently. The zero value is ready for
// use, and a nil Disk runs everything at once.
type Disk struct {
	limit atomic.Pointer[rate.Limiter]
	line  Line // of callers that need a part of a turn; only the first one waits in admit

	mu      sync.Mutex
	speed   speed
	turn    turn
	spare   spare
	next    time.Time     // when the next turn is due
	stopped bool          // see Stop
	syncing bool          // between BeginSync and EndSync
	shared  bool          // that sync has met a turn
	syncs   int64         // that have ended
	holds   int           // see Hold
	synced  time.Time     // when the last one ended
	changed chan struct{} // closed when I/O or a sync ends; nil while nothing waits
	slowed  time.Duration // see Stats
	held    time.Time     // when a read last waited for its turn
}

// turn is the background I/O that may be at the disk at one time.
type turn struct {
	cost    int64         // bytes that it has admitted; at least MinCost for each piece
	running int           // pieces
	busy    time.Duration // for which any piece has been running, up to since
	since   time.Time     // when running last left or reached 0
	// isMeasured is set unless all pieces were sparse. Their bytes are not known, so they do not show the disk's speed.
	isMeasured bool
}

// BeginSync records the start of a sync of n bytes of the log. If syncs overlap, turns yield until the first one ends.
func (d *Disk) BeginSync(n int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncing, d.shared = true, false
	if n >= longSync {
		for began := time.Now(); d.turn.running > 0 && time.Since(began) < maxTurnTime; {
			_ = d.waitLocked(context.Background(), maxTurnTime-time.Since(began)) // it cannot fail
		}
	}
	d.shared = d.turn.running > 0
}

// EndSync records its end, and how long it took.
func (d *Disk) EndSync(took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncing, d.synced = false, time.Now()
	d.syncs++
	d.speed.observeLatency(took)
	d.wakeLocked()
}

// Hold makes turns yield to other writes that syncs depend on, until the caller calls release.
func (d *Disk) Hold() (release func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.holds++
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.holds--
		d.wakeLocked()
	}
}

// Yield returns when the sync that is under way has ended, or after maxYield. It is for writes that need no turn.
func (d *Disk) Yield() {
	d.mu.Lock()
	defer d.mu.Unlock()
	_ = d.yieldLocked(context.Background(), func() bool { return false }) // it cannot fail
}

// yieldLocked waits for up to maxYield, until the sync that is under way has ended and isHeld returns false.
func (d *Disk) yieldLocked(ctx context.Context, isHeld func() bool) error {
	for syncs, due := d.syncs, time.Now(); isHeld() || d.syncing && d.syncs == syncs; {
		left := maxYield - time.Since(due)
		if left <= 0 {
			break
		}
		if err := d.waitLocked(ctx, left); err != nil {
			return err
		}
	}
	return nil
}

// hasWriter reports whether background I/O runs in turns.
func (d *Disk) hasWriter() bool {
	if d == nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.stopped && (d.syncing || time.Since(d.synced) < writerTime)
}

// Stop ends the turns of a store that is closing: no producer waits for its last syncs. A rate limit stays.
func (d *Disk) Stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopped = true
}

// IsPacing reports whether [Disk.Transfer] can wait. If not, a caller may do its I/O in the fastest way.
func (d *Disk) IsPacing() bool { return d.IsLimited() || d.hasWriter() }

// Transfer splits n bytes of background I/O into consecutive pieces, which begin at multiples of 4 KiB. It calls piece
// for each one when it is its turn. piece does the I/O, and must not call the Disk. Transfer returns the first error of
// piece or ctx.
func (d *Disk) Transfer(ctx context.Context, work Work, n int64, piece func(from, to int64) error) error {
	for from := int64(0); from < n; {
		size, err := min(n-from, unpacedPiece), ctx.Err()
		if err == nil && d.IsLimited() {
			size, err = d.awaitLimit(ctx, size)
		}
		if err != nil {
			return err
		}
		for to := from + size; from < to; from += size {
			size, err = d.run(ctx, work, to-from, false, func(n int64) error { return piece(from, from+n) })
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// ReadAt fills b from an offset of a file by calls of read, one for each piece: see [Disk.Transfer].
func (d *Disk) ReadAt(
	ctx context.Context, b []byte, off int64, read func(b []byte, off int64) (int, error),
) (n int, err error) {
	err = d.Transfer(ctx, Reads, int64(len(b)), func(from, to int64) error {
		got, err := read(b[from:to], off+from)
		n += got
		return err
	})
	return n, err
}

// run calls do for as many of n bytes as fit into the next turn, and returns their number. isSparse is set if do
// may need the disk for only a part of them.
func (d *Disk) run(ctx context.Context, work Work, n int64, isSparse bool, do func(n int64) error) (int64, error) {
	if !d.hasWriter() || work == Reads && d.IsSpare() {
		return n, do(n)
	}
	n, err := d.admit(ctx, work, n)
	if err != nil {
		return 0, err
	}
	defer d.finish(max(n, MinCost), isSparse, time.Now())
	return n, do(n)
}

// admit waits until a turn has room for a piece of up to n bytes, and returns its size. The caller calls finish.
func (d *Disk) admit(ctx context.Context, work Work, n int64) (int64, error) {
	if err := d.line.Acquire(ctx, string(work)); err != nil {
		return 0, err
	}
	defer d.line.Release()
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.awaitRoomLocked(ctx, work, n); err != nil {
		return 0, err
	}
	n = min(n, max(d.roomLocked(), MinCost)) // turns can have become smaller during the wait
	t := &d.turn
	if t.running == 0 {
		t.since = time.Now()
	}
	t.cost += max(n, MinCost)
	t.running++
	d.shared = true
	return n, nil
}

// roomLocked returns the bytes that the turn can still admit.
func (d *Disk) roomLocked() int64 { return max(d.speed.turnBytes()-d.turn.cost, 0) / MinCost * MinCost }

// awaitRoomLocked returns when the turn has room for a piece of up to n bytes. It begins the next one if necessary.
func (d *Disk) awaitRoomLocked(ctx context.Context, work Work, n int64) error {
	// A goroutine keeps its processor for up to 10 ms of a system call. So large pieces leave one to the producers.
	isFull, maxLarge := d.roomLocked() == 0, max(runtime.GOMAXPROCS(0)-1, 1)
	for isFull && d.turn.running > 0 || n > MinCost && d.turn.running >= maxLarge {
		if err := d.waitLocked(ctx, maxYield); err != nil {
			return err
		}
		isFull = d.roomLocked() == 0 // a sparse piece returns what it has not used
	}
	if !isFull && (d.turn.running > 0 || d.holds == 0 && (d.shared || !d.syncing)) {
		return nil
	}
	began := time.Now()
	defer func() {
		if waited := time.Since(began); work == Reads && waited > minSlowed {
			d.held, d.slowed = time.Now(), d.slowed+waited
		}
	}()
	for isFull && d.untilDueLocked() > 0 {
		if err := d.waitLocked(ctx, d.untilDueLocked()); err != nil {
			return err
		}
	}
	// A piece that is sent during a sync delays its next step, or waits behind all of its bytes. So it begins between
	// two syncs, or with the next one if they follow each other at once.
	if err := d.yieldLocked(ctx, func() bool { return d.holds > 0 }); err != nil {
		return err
	}
	if isFull {
		d.beginTurnLocked()
	}
	return nil
}

// untilDueLocked returns the time after which the rate allows the next turn.
func (d *Disk) untilDueLocked() time.Duration {
	return min(time.Until(d.next), maxPauseShare*d.turn.busy-time.Since(d.turn.since))
}

// beginTurnLocked ends the turn, whose I/O has ended, and begins the next.
func (d *Disk) beginTurnLocked() {
	now := time.Now()
	if d.turn.isMeasured {
		d.speed.observe(d.turn.cost, d.turn.busy, now)
	}
	d.turn = turn{}
	// A turn that begins late, as after a sync or a coarse timer, does not delay the next one.
	interval := d.speed.interval()
	d.next = now.Add(interval - min(max(now.Sub(d.next), 0), interval))
}

// finish records the end of a piece. A sparse one costs no more than the bytes that its time stands for.
func (d *Disk) finish(cost int64, isSparse bool, began time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now, t := time.Now(), &d.turn
	if isSparse {
		t.cost -= cost - min(cost, d.speed.bytesIn(now.Sub(began)))
	}
	t.isMeasured = t.isMeasured || !isSparse
	t.running--
	if t.running == 0 {
		t.busy += now.Sub(t.since)
		t.since = now
	}
	d.wakeLocked()
}

// waitLocked waits for a time, or until I/O or a sync ends. It releases mu meanwhile.
func (d *Disk) waitLocked(ctx context.Context, limit time.Duration) error {
	if d.changed == nil {
		d.changed = make(chan struct{})
	}
	changed := d.changed
	d.mu.Unlock()
	defer d.mu.Lock()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-changed:
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (d *Disk) wakeLocked() {
	if d.changed != nil {
		close(d.changed)
		d.changed = nil
	}
}

// Rate returns the bytes per second that turns admit, or 0 while there are no turns.
func (d *Disk) Rate() float64 {
	if !d.hasWriter() {
		return 0
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.speed.current()
}

// Stats describe how reads are held back.
type Stats struct {
	IsSlowed bool          // a read has been held back within the last second
	Slowed   time.Duration // for which a read has waited while no background I/O was running
}

// Stats returns the current figures.
func (d *Disk) Stats() Stats {
	d.mu.Lock()
	defer d.mu.Unlock()
	return Stats{IsSlowed: time.Since(d.held) < time.Second, Slowed: d.slowed}
}
