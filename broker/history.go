package broker

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
)

// totals are counters that only grow.
type totals struct{ requests, messages, bytes, sentBack int64 }

func (f *flow) totals() totals { return totals{f.requests, f.messages.total, f.bytes, f.sentBack} }

// periods are the windows of VIEW_BROKER_STATS_DATA, with the time between their samples, in seconds. Source: StatsItem.
var periods = [...]struct {
	name         string
	window, step int64
}{{"statsMinute", 60, 5}, {"statsHour", 3600, 600}, {"statsDay", 86400, 3600}}

type sample struct {
	second int64
	totals
}

// history has earlier totals of a flow for each period, the oldest first. Samples cost sends and pulls nothing, but a window
// can be one step too long.
type history [len(periods)][]sample

func (h *history) add(s sample) {
	for i, p := range periods {
		if n := len(h[i]); n == 0 || s.second-h[i][n-1].second >= p.step {
			h[i] = append(h[i], s)
		}
		for len(h[i]) > 1 && h[i][1].second <= s.second-p.window {
			h[i] = slices.Delete(h[i], 0, 1)
		}
	}
}

// start returns the totals at the start of a period that ends now.
func (h *history) start(period int, now int64) sample {
	second := now - periods[period].window
	if list := h[period]; len(list) > 0 && list[0].second <= second {
		return list[0]
	}
	return sample{second: max(second, 0)} // the flow began later
}

// morning has the messages that were sent and pulled before a day.
type morning struct {
	day          int // of the year
	sent, pulled int64
}

// sample extends the histories. The broker calls it every few seconds.
func (c *counts) sample() {
	now := c.lock()
	defer c.mu.Unlock()
	for _, all := range []flows{c.in, c.out} {
		for _, f := range all {
			f.history.add(sample{now, f.totals()})
		}
	}
	c.sent.history.add(sample{now, c.sent.totals()})
	c.pulled.history.add(sample{now, c.pulled.totals()})
	if day := time.Now().YearDay(); day != c.today.day {
		c.yesterday, c.today = c.today, morning{day, c.sent.messages.total, c.pulled.messages.total}
	}
	if t := &c.sendTimes; now-t.since >= minuteWindow {
		*t = sendTimes{since: now, last: t.current, longest: t.longest}
	}
}

// statsItem is the growth of a counter in a period.
type statsItem struct {
	Sum        int64   `json:"sum"`
	PerSecond  float64 `json:"tps"`
	PerRequest float64 `json:"avgpt"`
}

// flowsLocked returns the flows of a statistic. key is a topic or TOPIC@GROUP. Source: BrokerStatsManager.
func (c *counts) flowsLocked(name, key string) (list []*flow) {
	switch name {
	case "BROKER_PUT_NUMS":
		return []*flow{&c.sent}
	case "BROKER_GET_NUMS":
		return []*flow{&c.pulled}
	case "TOPIC_PUT_NUMS", "TOPIC_PUT_SIZE":
		for k, f := range c.in {
			if k.topic == key {
				list = append(list, f)
			}
		}
	case "GROUP_GET_NUMS", "GROUP_GET_SIZE", "SNDBCK_PUT_NUMS":
		topic, group, _ := strings.Cut(key, "@")
		if f := c.out[flowKey{topic: topic, group: group}]; f != nil {
			list = append(list, f)
		}
	}
	return list
}

// statistic returns a statistic for each period, or nil if it is unknown.
func (c *counts) statistic(name, key string) map[string]statsItem {
	now := c.lock()
	defer c.mu.Unlock()
	list := c.flowsLocked(name, key)
	if list == nil {
		return nil
	}
	items := map[string]statsItem{}
	for i, p := range periods {
		var item statsItem
		var requests int64
		for _, f := range list {
			from, to := f.history.start(i, now), f.totals()
			sum, n := to.messages-from.messages, to.requests-from.requests
			if strings.HasSuffix(name, "_SIZE") {
				sum = to.bytes - from.bytes
			} else if name == "SNDBCK_PUT_NUMS" {
				sum = to.sentBack - from.sentBack
				n = sum
			}
			item.Sum, requests = item.Sum+sum, requests+n
			item.PerSecond += float64(sum) / float64(max(now-from.second, 1))
		}
		item.PerRequest = float64(item.Sum) / float64(max(requests, 1))
		items[p.name] = item
	}
	return items
}

// statsData handles VIEW_BROKER_STATS_DATA.
func (b *Broker) statsData(r *remoting.Request, answer *remoting.Command) (err error) {
	h := protocol.Header{Fields: r.Fields}
	name, key := h.String("statsName"), h.String("statsKey")
	if h.Err != nil {
		return h.Err
	}
	items := b.counts.statistic(name, key)
	if items == nil {
		return protocol.Refuse(remoting.SystemError, "The stats <%s> <%s> not exist", name, key)
	}
	answer.Body, err = json.Marshal(items)
	return err
}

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
