package traffic

import "slices"

// meter counts events in total, and for each of the last seconds.
type meter struct {
	total   int64
	now     int64   // the second that is being counted
	seconds []int64 // a ring
}

// newMeter returns a meter for windows up to a number of seconds.
func newMeter(window int) meter { return meter{seconds: make([]int64, window+1)} }

// add counts n events in the second now, which never falls.
func (m *meter) add(now, n int64) {
	size := int64(len(m.seconds))
	for s := max(m.now, now-size) + 1; s <= now; s++ {
		m.seconds[s%size] = 0
	}
	m.now = now
	m.seconds[now%size] += n
	m.total += n
}

// rate returns the events per second in the window of whole seconds before now. The window begins at 0 or later.
func (m *meter) rate(now, window int64) float64 {
	m.add(now, 0)
	window = min(window, now)
	var sum int64
	for s := now - window; s < now; s++ {
		sum += m.seconds[s%int64(len(m.seconds))]
	}
	return float64(sum) / float64(max(window, 1))
}

// Windows of rates in seconds. Source: StoreStatsService for the broker, StatsItem for topics and groups.
const shortWindow, minuteWindow, longWindow = 10, 60, 600

// Upper bounds of histogram buckets. Source: BrokerMetricsManager, RemotingMetricsManager.
var (
	SizeBounds    = []float64{1 << 10, 4 << 10, 512 << 10, 1 << 20, 2 << 20, 4 << 20} // bytes
	LatencyBounds = []float64{1, 3, 5, 7, 10, 100, 1000, 2000, 3000}                  // ms
)

// Histogram counts values by bucket. The bucket after the last bound counts the larger values.
type Histogram struct {
	Buckets [10]uint64
	Sum     float64
}

func (h *Histogram) add(bounds []float64, v float64) {
	i, _ := slices.BinarySearch(bounds, v)
	h.Buckets[i]++
	h.Sum += v
}
