package commitlog

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/reserve"
)

// preallocator prepares, in the background, the file space that the next appends need: disk space, pages
// without faults, zeros on disk, the next segment. If something is not ready, the append prepares it itself.
//
// In Written mode it writes zeros after the end of the log and makes their pages writable. One large write
// brings pages into the page cache for a tenth of the cost of page faults. In Flushed mode it also syncs the
// zeros, so that a later sync of records has no metadata to write: see maxZeroedSync.
type preallocator struct {
	a    *Appender
	quit context.CancelFunc
	done sync.WaitGroup

	behind writeBehind // idle in Flushed mode

	space *reserve.Reserve // that of the store, or one of its own if the log has none
	// bySystemCall is set if no record may be copied into a mapping: see [fsutil.MayStoreMapped].
	bySystemCall bool
	// takesSpare is set while the appender itself spends the reserve: see [Appender.reserveFreedLocked].
	takesSpare atomic.Bool

	mu   sync.Mutex     // held while a segment is created: an append that needs it waits
	next *segmentWriter // the next segment, or nil if there is none yet; guarded by mu
	last int64          // base of the segment that take returned last, -1 after a truncation; guarded by mu

	// syncing is held while zeros are synced. If two syncs of a file run at the same time, some disks report a failure
	// to only one of them: see [Appender.lead].
	syncing sync.Mutex

	writeMu  sync.Mutex   // held while records or zeros are written to a file: zeros must not overwrite records
	bypassed atomic.Bool  // the last records were not copied into the mapping: no pages are needed ahead
	piece    atomic.Int64 // how many zeros are written at once
	since    atomic.Int64 // end of the log when it was opened, truncated or rolled early
	synced   atomic.Bool  // a sync has made the pages read-only again
	// maxMapped is the size, in bytes, from which an append is large for the rate: see prefersWrite.
	maxMapped atomic.Int64
	// hasSmallPages is set if the last large piece took a fault for each page.
	hasSmallPages atomic.Bool
}

var zeros [maxPiece]byte // never written to

// mayStoreMapped is a variable, so that tests on Linux can write a log as other systems do.
var mayStoreMapped = fsutil.MayStoreMapped

func (p *preallocator) start(a *Appender) {
	p.a, p.last = a, -1
	p.space = a.o.Reserve
	if p.space == nil {
		p.space = reserve.ForLog(a.log.dir)
	}
	p.space.Track(&a.Headroom)
	p.piece.Store(minPiece)
	ctx, quit := context.WithCancel(context.Background())
	p.quit = quit
	p.behind.due = make(chan *segmentWriter, 1)
	p.done.Go(func() { p.behind.run(ctx) })
	p.done.Go(func() { p.run(ctx) })
}

// stop ends the goroutines. The caller must not hold the appender's lock.
func (p *preallocator) stop() {
	p.quit()
	p.done.Wait()
	if p.a.o.Reserve == nil {
		p.space.Close()
	}
}

// run prepares space after appends and syncs, at most once in pollInterval. It does not poll a quiet log: the wake-ups
// would take a few percent of a processor.
func (p *preallocator) run(ctx context.Context) {
	pause := time.NewTimer(pollInterval)
	defer pause.Stop()
	last, measured := p.a.End(), time.Now()
	var pace pace
	for {
		end, durable, now := p.a.End(), p.a.Durable(), time.Now()
		pace = pace.after(end-max(last, p.since.Load()), now.Sub(measured))
		last, measured = end, now
		pause.Reset(pollInterval)
		p.prepare(end, pace)
		select {
		case <-ctx.Done():
			return
		case <-pause.C:
		}
		if p.a.Wait(ctx, func() bool { return p.a.End() != end || p.a.Durable() != durable }) != nil {
			return
		}
	}
}

// prepare prepares the space after end. It ignores errors: the append that needs the space meets them again.
func (p *preallocator) prepare(end int64, pace pace) {
	p.a.mu.Lock()
	cur := p.a.mu.cur
	if cur != nil {
		end = max(end, cur.Base) // the log may have entered the next segment
	}
	var mapped *mapfile.File
	if cur != nil && cur.mapped != nil {
		mapped = cur.mapped
		mapped.Acquire() // another goroutine may close the segment
	}
	p.a.mu.Unlock()
	if cur == nil {
		return
	}
	limit, rate := cur.End(), int64(pace.rate)
	if p.a.o.Flushed {
		p.syncZeros(cur, end, rate)
	} else {
		p.behind.advance(cur, mapped, p.a.Written(), pace.piece())
		p.prepareSpace(cur, end, rate)
	}
	if mapped != nil {
		p.prepareMapping(cur, mapped, end, pace)
		mapped.Release()
	}
	if end+max(rate/distanceShare, cur.Size/segmentShare) > limit {
		p.createNext(limit)
	}
}

// prepareSpace allocates the disk space after end in Written mode.
func (p *preallocator) prepareSpace(cur *segmentWriter, end, rate int64) {
	// Allocation can take long on a disk that is nearly full: begin a second before.
	lead := p.ahead(max(rate, minReserved))
	// An allocation blocks writes to the file. If it has to read a bitmap of the file system, that read waits behind
	// the writes of a sync, for 100 ms and more. So it is put off until the sync has ended, while space is left.
	if p.a.group.isSyncing() {
		lead /= leadInSync
	}
	cur.reserveAhead(end, lead)
}

// prepareMapping prepares the pages after end, so that records can be copied into them without faults.
func (p *preallocator) prepareMapping(cur *segmentWriter, mapped *mapfile.File, end int64, pace pace) {
	rate, piece := int64(pace.rate), pace.piece()
	p.piece.Store(piece)
	p.maxMapped.Store(pieceFor(rate) / pieceAppends)
	if p.bypassed.Load() {
		return
	}
	to := min(end+min(max(2*piece, rate/distanceShare), maxDistance), cur.Base+cur.reserved.Load())
	_ = mapfile.Guard(func() {
		if p.synced.Swap(false) {
			makeWritable(cur, mapped, end, min(to, cur.filled.Load())) // the next sync writes these pages again
		}
		for cur.filled.Load() < to && p.fill(cur, mapped, to) == nil {
		}
	})
}

// ready prepares the pages of a segment up to a physical offset. The caller holds the appender's lock.
func (p *preallocator) ready(w *segmentWriter, to int64) error {
	for w.filled.Load() < to {
		if err := p.fill(w, nil, to); err != nil {
			return err
		}
	}
	return nil
}

// fill writes one piece of zeros after filled, and makes its pages writable in a mapping, if there is one. Records are
// stored below filled only, so that zeros never overwrite them.
func (p *preallocator) fill(w *segmentWriter, mapped *mapfile.File, to int64) error {
	p.writeMu.Lock()
	defer p.writeMu.Unlock()
	from := w.filled.Load()
	if from >= to {
		return nil // another goroutine was faster
	}
	at, piece := from-w.Base, p.piece.Load()
	n := min(piece-at%piece, w.Size-at)
	if err := w.reserve(at + min(n, to-from)); err != nil {
		return err
	}
	n = min(n, w.reserved.Load()-at) // the disk may have no space for the whole piece
	if _, err := w.file.WriteAt(zeros[:n], at); err != nil {
		return reserve.Classified(err)
	}
	if mapped != nil {
		isSmall := mapfile.FaultsEachPage(n, func() { makeWritable(w, mapped, from, from+n) })
		if n >= pieceAppends*minWrite {
			p.hasSmallPages.Store(isSmall)
		}
	}
	w.filled.Store(from + n)
	return nil
}

// makeWritable takes the faults of first stores to pages: after they were mapped, and after each sync. An atomic OR of
// zero does not change a record that is copied there at the same time.
func makeWritable(w *segmentWriter, mapped *mapfile.File, from, to int64) {
	b := mapped.Bytes()
	from = max(from, w.Base) // the log may have entered the next segment
	for at := (from - w.Base + pageSize - 1) / pageSize * pageSize; at < to-w.Base; at += pageSize {
		atomic.OrUint32((*uint32)(unsafe.Pointer(&b[at])), 0)
	}
}

// write writes bytes of the log to their segment. They have their offsets, and cannot be refused any more. A file
// system that copies on write can lack space for them although it was allocated: they then get it from the reserve.
func (p *preallocator) write(w *segmentWriter, pos int64, b []byte) error {
	err := p.writeOnce(w, pos, b)
	if !fsutil.NoSpace(err) || !p.bySystemCall && fsutil.Free(p.a.log.dir) > int64(len(b))+maxSpare {
		return err // on a disk with free space, the error has another cause, and the reserve does not help
	}
	return p.space.Spend(func() error { return p.writeOnce(w, pos, b) })
}

func (p *preallocator) writeOnce(w *segmentWriter, pos int64, b []byte) error {
	p.writeMu.Lock()
	defer p.writeMu.Unlock()
	if _, err := w.file.WriteAt(b, pos-w.Base); err != nil {
		return err
	}
	raise(&w.filled, pos+int64(len(b)))
	return nil
}

// createNext creates the next segment, if there is none.
func (p *preallocator) createNext(base int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	end := p.a.End()
	truncated := base == p.last || end > base || end < base-p.a.log.SegmentSize()
	if p.next != nil || truncated || !p.mayRunAhead() {
		return
	}
	if room, _ := p.room(); room >= min(minAhead, p.a.log.SegmentSize()) {
		p.next, _ = p.a.createSegment(base) // the append that needs it returns the error
	}
}

// segment returns the next segment, which begins at base, with disk space for its first n bytes. It creates it if the
// background has not. It stays the next one until take.
func (p *preallocator) segment(base, n int64) (*segmentWriter, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next != nil && p.next.Base != base {
		p.discardLocked()
	}
	if p.next == nil {
		var err error
		if p.next, err = p.a.createSegment(base); err != nil {
			return nil, err
		}
	}
	if err := p.next.reserve(n); err != nil {
		if p.a.Headroom.Load() == 0 {
			p.discardLocked()
		}
		return nil, err
	}
	return p.next, nil
}

// take returns the segment that segment has prepared: it is now the current one.
func (p *preallocator) take() *segmentWriter {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.next
	p.next, p.last = nil, w.Base
	return w
}

// reset deletes the next segment: the log may continue elsewhere.
func (p *preallocator) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = -1
	p.discardLocked()
}

func (p *preallocator) discardLocked() {
	if p.next != nil {
		p.next.discard()
		p.next = nil
	}
}
