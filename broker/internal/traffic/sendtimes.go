package traffic

import (
	"fmt"
	"slices"
	"strings"
)

// The buckets of putMessageDistributeTime: their lower bounds in ms, and their names. Source: StoreStatsService.
var sendTimeBounds = [...]int64{0, 1, 10, 50, 100, 200, 500, 1000, 2000, 3000, 4000, 5000, 10000}

const sendTimeNames = "<=0ms 0~10ms 10~50ms 50~100ms 100~200ms 200~500ms 500ms~1s 1~2s 2~3s 3~4s 4~5s 5~10s 10s~"

// sendTimes counts sends by their duration. As in RocketMQ, the last complete minute is reported.
type sendTimes struct {
	since         int64 // the second at which current began
	current, last [len(sendTimeBounds)]int64
	longest       int64 // ms, since the broker was opened
}

func (t *sendTimes) add(ms int64) {
	above, _ := slices.BinarySearch(sendTimeBounds[1:], ms+1)
	t.current[above]++
	t.longest = max(t.longest, ms)
}

func (t *sendTimes) distribution() string {
	names := strings.Fields(sendTimeNames)
	for i, n := range t.last {
		names[i] = fmt.Sprintf("[%s]:%d", names[i], n)
	}
	return strings.Join(names, " ")
}

// quantile returns a duration in ms, interpolated within its bucket.
func (t *sendTimes) quantile(q float64) float64 {
	var rank float64
	for _, n := range t.last {
		rank += q * float64(n)
	}
	for i, n := range t.last {
		if n > 0 && rank <= float64(n) {
			low, high := sendTimeBounds[i], t.longest+1
			if i+1 < len(sendTimeBounds) {
				high = min(high, sendTimeBounds[i+1])
			}
			return float64(low) + float64(high-low)*rank/float64(n)
		}
		rank -= float64(n)
	}
	return 0
}
