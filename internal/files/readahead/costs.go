package readahead

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/iosched"
)

const (
	// largeRead is the size from which on a read measures the cost of bytes. Smaller reads measure that of requests.
	largeRead = 256 << 10
	// A measurement loses 63 % of its weight while the disk is busy for costMemory, or does the work of fastMemory
	// seconds of the assumed SSD. The first is long, because a throttled volume alternates between bursts and pauses.
	costMemory = 3 * time.Second
	fastMemory = 0.2

	// The estimates include a few imaginary reads of a fast SSD. A kind of read that was not used lately therefore
	// looks cheap, is tried, and is measured again.
	assumedTime         = 2e-3 // seconds, for each of the two
	assumedRequests     = 200
	assumedBytes        = 6e6
	assumedRequestBytes = assumedBytes / assumedRequests
)

// costs estimates the throughput of the disk in requests and in bytes. With several reads in flight, the latency of one
// says little. So each read is charged the time for which the disk has been busy since the previous one ended.
type costs struct {
	request, rate, scanned atomic.Int64
	turns                  *iosched.Disk // can be nil

	mu           sync.Mutex // taken before the lock of turns
	running      int
	charged      time.Duration // the time up to which reads were charged
	small, large readTotals
}

// readTotals are decaying sums over reads.
type readTotals struct{ seconds, reads, bytes float64 }

func (t *readTotals) scale(by float64) { *t = readTotals{t.seconds * by, t.reads * by, t.bytes * by} }

// requestBytes returns the number of bytes that a scan reads in the time of one small request.
func (c *costs) requestBytes() int64 { return c.request.Load() }

// scanRate returns the bytes per second of a scan.
func (c *costs) scanRate() float64 { return float64(c.rate.Load()) }

// begin records the start of a read.
func (c *costs) begin(now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == 0 {
		c.charged = now
	}
	c.running++
}

// end records the end of reads that have begun together.
func (c *costs) end(now time.Duration, reads, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	took := max(now-c.charged, 0)
	c.charged += took
	c.running--
	work := assumedTime * (float64(reads)/assumedRequests + float64(bytes)/assumedBytes)
	decay := math.Exp(-max(float64(took)/float64(costMemory), work/fastMemory))
	c.small.scale(decay)
	c.large.scale(decay)
	totals := &c.small
	if bytes/reads >= largeRead {
		totals = &c.large
	}
	totals.seconds += took.Seconds()
	totals.reads += float64(reads)
	totals.bytes += float64(bytes)
	c.estimate()
}

// estimate publishes the results of the totals. While reads run in turns, their times include the I/O of others, and
// their costs are those that the scheduler charges.
func (c *costs) estimate() {
	c.scanned.Store(int64(c.large.bytes))
	if rate := c.turns.Rate(); rate > 0 {
		c.rate.Store(int64(rate))
		c.request.Store(iosched.MinCost)
		return
	}
	rate := (c.large.bytes + assumedBytes) / (c.large.seconds + assumedTime)
	overhead := max(c.small.seconds-c.small.bytes/rate, 0)
	request := (overhead + assumedTime) / (c.small.reads + assumedRequests)
	c.rate.Store(int64(rate))
	c.request.Store(min(int64(request*rate), blockSize))
}

// runsAhead returns the number of exact reads by which a stream reads ahead. It is lower on a slow disk, where a wrong
// estimate costs more.
func (c *costs) runsAhead() float64 { return min(max(c.scanRate()/4e6, maxRunsAhead/3), maxRunsAhead) }

// batchBytes returns the largest size of reads that are submitted together. Other readers wait for that long.
//
// Between two batches, their goroutine waits for a processor, behind the pulls of all busy streams. A batch has to keep
// the disk busy for that time.
func (c *costs) batchBytes(busy int) int64 {
	const pullTime = 10e-6 // seconds
	forCrowd := int64(c.scanRate() * pullTime * float64(busy))
	return max(min(c.rate.Load()/500, 4*blockSize), min(forCrowd, 16*blockSize), blockSize)
}

// trustedBytes limits the read-ahead of a scan until its rate has been measured: exact reads may turn out to be
// cheaper.
func (c *costs) trustedBytes() int64 { return blockSize + c.scanned.Load()/2 }
