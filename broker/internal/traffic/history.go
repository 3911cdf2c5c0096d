package traffic

import (
	"slices"
	"strings"
	"time"
)

// totals are counters that only grow.
type totals struct{ requests, messages, bytes, sentBack int64 }

func (f *flow) totals() totals { return totals{f.requests, f.messages.total, f.bytes, f.sentBack} }

// periods are the windows of VIEW_BROKER_STATS_DATA, with the time between their samples, in seconds. Source:
// StatsItem.
var periods = [...]struct {
	name         string
	window, step int64
}{{"statsMinute", 60, 5}, {"statsHour", 3600, 600}, {"statsDay", 86400, 3600}}

type sample struct {
	second int64
	totals
}

// history contains earlier totals of a flow for each period, the oldest first. Samples cost sends and pulls nothing,
// but a window can be one step too long.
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

// morning counts the messages that were sent and pulled before a day.
type morning struct {
	day          int // of the year
	sent, pulled int64
}

// Sample extends the histories. The broker calls it every few seconds.
func (c *Counters) Sample() {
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
		c.yesterday = c.today
		c.today = morning{day, c.sent.messages.total, c.pulled.messages.total}
	}
	if t := &c.sendTimes; now-t.since >= minuteWindow {
		*t = sendTimes{since: now, last: t.current, longest: t.longest}
	}
}

// Growth is the growth of a counter in a period.
type Growth struct {
	Sum        int64   `json:"sum"`
	PerSecond  float64 `json:"tps"`
	PerRequest float64 `json:"avgpt"`
}

// flowsLocked returns the flows of a statistic. key is a topic or TOPIC@GROUP. Source: BrokerStatsManager.
func (c *Counters) flowsLocked(name, key string) (list []*flow) {
	switch name {
	case "BROKER_PUT_NUMS":
		return []*flow{&c.sent}
	case "BROKER_GET_NUMS":
		return []*flow{&c.pulled}
	case "TOPIC_PUT_NUMS", "TOPIC_PUT_SIZE":
		for k, f := range c.in {
			if k.Topic == key {
				list = append(list, f)
			}
		}
	case "GROUP_GET_NUMS", "GROUP_GET_SIZE", "SNDBCK_PUT_NUMS":
		topic, group, _ := strings.Cut(key, "@")
		if f := c.out[Key{Topic: topic, Group: group}]; f != nil {
			list = append(list, f)
		}
	}
	return list
}

// Statistic returns a statistic for each period, or nil if it is unknown.
func (c *Counters) Statistic(name, key string) map[string]Growth {
	now := c.lock()
	defer c.mu.Unlock()
	list := c.flowsLocked(name, key)
	if list == nil {
		return nil
	}
	items := map[string]Growth{}
	for i, p := range periods {
		var item Growth
		var requests int64
		for _, f := range list {
			from, to := f.history.start(i, now), f.totals()
			sum := to.messages - from.messages
			n := to.requests - from.requests
			if strings.HasSuffix(name, "_SIZE") {
				sum = to.bytes - from.bytes
			} else if name == "SNDBCK_PUT_NUMS" {
				sum = to.sentBack - from.sentBack
				n = sum
			}
			item.Sum += sum
			requests += n
			item.PerSecond += float64(sum) / float64(max(now-from.second, 1))
		}
		item.PerRequest = float64(item.Sum) / float64(max(requests, 1))
		items[p.name] = item
	}
	return items
}
