package readahead

import (
	"cmp"
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/iosched"
	"github.com/warmlog/warmlog/message"
)

// Limits of concurrency. Small reads have their own, so that they do not queue behind the scans of other readers.
const (
	maxSmallReads = 16
	maxBatches    = 3 // of small reads
	maxLargeReads = 2 // or batches of them
)

// disk schedules and measures the reads of a log.
type disk struct {
	log     Log
	observe func(bytes int, took time.Duration) // can be nil
	direct  bool                                // see Options
	turns   *iosched.Disk                       // see Options.Disk
	epoch   time.Time
	costs   costs

	small, batched, large iosched.Line
	// single is for pulls at random offsets that need one read. It leaves a processor to resident pulls, because a read
	// keeps its processor until the Go runtime notices that it blocks (BenchmarkStall).
	single iosched.Line

	reads, bytes atomic.Int64
}

func newDisk(log Log, o Options) *disk {
	d := &disk{log: log, direct: o.Direct, turns: o.Disk, observe: o.Observe, epoch: time.Now()}
	d.small.Limit = maxSmallReads
	d.batched.Limit = maxBatches
	d.large.Limit = maxLargeReads
	d.single.Limit = max(1, runtime.GOMAXPROCS(0)-1)
	d.costs.turns = o.Disk
	d.costs.estimate()
	return d
}

// now returns the monotonic time.
func (d *disk) now() time.Duration { return time.Since(d.epoch) }

// lineFor returns the line of a read of n bytes.
func (d *disk) lineFor(n int64) *iosched.Line {
	if n >= largeRead {
		return &d.large
	}
	return &d.small
}

// read fills b with bytes of one segment. The caller has waited in a line since the time queued.
func (d *disk) read(b []byte, off int64, queued time.Duration) (int, error) {
	n, err := d.log.ReadCold(b, off)
	if err != nil {
		return 0, err
	}
	d.count(n, queued)
	return n, nil
}

// count reports a successful read.
func (d *disk) count(n int, queued time.Duration) {
	d.reads.Add(1)
	d.bytes.Add(int64(n))
	if d.observe != nil {
		d.observe(n, d.now()-queued)
	}
}

// readRange returns the bytes between two physical offsets. It reads whole sectors, which a device can write directly
// to the buffer.
func (d *disk) readRange(
	ctx context.Context, turns *iosched.Line, group string, seg segment, from, to int64,
) (*Buffer, error) {
	queued := d.now()
	if err := turns.Acquire(ctx, group); err != nil {
		return nil, err
	}
	defer turns.Release()
	start := seg.floor(from, seg.align)
	buf := NewBuffer(seg.ceil(to, seg.align) - start)
	n, err := d.read(buf.Bytes, start, queued)
	if err != nil || start+int64(n) < to {
		buf.Release()
		return nil, cmp.Or[error](err, message.ErrTruncated)
	}
	buf.Bytes = buf.Bytes[from-start : to-start]
	return buf, nil
}

// readSpans reads records of one segment into a buffer, without the cache. Separate parts are read concurrently.
func (d *disk) readSpans(ctx context.Context, group string, seg segment, spans []Span) (*Buffer, error) {
	size := totalSize(spans)
	if from, to := spans[0].From, spans[len(spans)-1].To; to-from == size {
		return d.readRange(ctx, &d.single, group, seg, from, to)
	}
	buf := NewBuffer(size)
	errs := make([]error, len(spans))
	var reads sync.WaitGroup
	for i, rest := 0, buf.Bytes; i < len(spans); {
		run := leadingRun(spans[i:], d.costs.requestBytes(), spans[i].From+largeRead)
		dst, err := rest, &errs[i]
		read := func() { *err = d.readRun(ctx, group, seg, run, dst) }
		rest = rest[totalSize(run):]
		i += len(run)
		if i < len(spans) {
			reads.Go(read)
		} else {
			read()
		}
	}
	reads.Wait()
	if err := cmp.Or(errs...); err != nil {
		buf.Release()
		return nil, err
	}
	return buf, nil
}

// readRun reads records with one request, and copies them to dst without their gaps.
func (d *disk) readRun(ctx context.Context, group string, seg segment, run []Span, dst []byte) error {
	from, to := run[0].From, run[len(run)-1].To
	buf, err := d.readRange(ctx, d.lineFor(to-from), group, seg, from, to)
	if err != nil {
		return err
	}
	defer buf.Release()
	for _, s := range run {
		dst = dst[copy(dst, buf.Bytes[s.From-from:s.To-from]):]
	}
	return nil
}
