package broker

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/progress"
)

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
	sizeBounds    = []float64{1 << 10, 4 << 10, 512 << 10, 1 << 20, 2 << 20, 4 << 20} // bytes
	latencyBounds = []float64{1, 3, 5, 7, 10, 100, 1000, 2000, 3000}                  // ms
)

// histogram counts values by bucket. The bucket after the last bound has the larger values.
type histogram struct {
	buckets [10]uint64
	sum     float64
}

func (h *histogram) add(bounds []float64, v float64) {
	i, _ := slices.BinarySearch(bounds, v)
	h.buckets[i]++
	h.sum += v
}

// flowKey names the messages of a kind that are sent to a topic, or those that a group pulls from it.
type flowKey struct{ topic, group, kind string }

// flow counts the messages of a flowKey.
type flow struct {
	messages meter
	sizes    histogram       // of sent messages
	bytes    int64           // of the messages
	requests int64           // that have transferred messages
	sentBack int64           // messages that the group has failed to consume
	dead     int64           // messages that the group has given up
	next     map[int32]int64 // by queue, the offset after the last pulled message
	history  history
}

// add counts a request with its messages.
func (f *flow) add(now, messages, bytes int64) {
	f.messages.add(now, messages)
	f.requests++
	f.bytes += bytes
}

// maxFlows limits memory and label values, because clients can create topics and groups.
const maxFlows = 1000

type flows map[flowKey]*flow

// get returns the flow of a key. Keys beyond maxFlows share one.
func (all flows) get(k flowKey) *flow {
	if f := all[k]; f != nil {
		return f
	}
	if len(all) >= maxFlows {
		k.topic, k.group = progress.Others, progress.Others
	}
	if all[k] == nil {
		// The names are parts of a request, which must not stay in memory.
		all[flowKey{strings.Clone(k.topic), strings.Clone(k.group), k.kind}] = &flow{messages: newMeter(minuteWindow), next: map[int32]int64{}}
	}
	return all[k]
}

// counts has the traffic since the broker was opened.
type counts struct {
	longPolls   atomic.Int64
	longestRead atomic.Int64 // of a pull, in ms
	began       time.Time

	mu                   sync.Mutex // guards the following fields
	sent, pulled         flow       // of all topics
	today, yesterday     morning
	sendTimes            sendTimes
	pulls, found, missed meter // answers to pulls
	in, out              flows
	latencies            map[[2]int32]histogram // of sends, by request and response code
}

func newCounts() *counts {
	c := &counts{began: time.Now(), in: flows{}, out: flows{}, latencies: map[[2]int32]histogram{}}
	c.today.day = c.began.YearDay()
	for _, m := range []*meter{&c.sent.messages, &c.pulled.messages, &c.pulls, &c.found, &c.missed} {
		*m = newMeter(longWindow)
	}
	return c
}

// lock locks mu and returns the current second, by the monotonic clock.
func (c *counts) lock() (now int64) {
	c.mu.Lock()
	return int64(time.Since(c.began) / time.Second)
}

// Values of the label message_type. Source: TopicMessageType.
const kindNormal, kindFIFO, kindDelay, kindTransaction = "normal", "fifo", "delay", "transaction"

func messageKind(properties []message.Property) string {
	for _, p := range properties {
		switch p.Name {
		case "__SHARDINGKEY":
			return kindFIFO
		case message.PropDelay, protocol.PropDelaySeconds, protocol.PropDelayMillis, protocol.PropDeliverAt:
			return kindDelay
		}
	}
	return kindNormal
}

func (c *counts) addSend(topic, kind string, stored []warmlog.Appended) {
	now := c.lock()
	defer c.mu.Unlock()
	f := c.in.get(flowKey{topic: topic, kind: kind})
	var bytes int64
	for i := range stored {
		f.sizes.add(sizeBounds, float64(stored[i].Size))
		bytes += int64(stored[i].Size)
	}
	c.sent.add(now, int64(len(stored)), bytes)
	f.add(now, int64(len(stored)), bytes)
}

func (c *counts) addAnswer(request, response int32, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := [2]int32{request, response}
	h := c.latencies[k]
	h.add(latencyBounds, took.Seconds()*1000)
	c.latencies[k] = h
	c.sendTimes.add(took.Milliseconds())
}

func (c *counts) addRead(took time.Duration) {
	for old := c.longestRead.Load(); took.Milliseconds() > old; old = c.longestRead.Load() {
		c.longestRead.CompareAndSwap(old, took.Milliseconds())
	}
}

func (c *counts) addPull(req *getmessage.Request, b *getmessage.Batch) {
	n := int64(len(b.Records()))
	now := c.lock()
	defer c.mu.Unlock()
	c.pulls.add(now, 1)
	c.found.add(now, 1)
	c.pulled.add(now, n, b.Bytes)
	f := c.out.get(flowKey{topic: req.Topic, group: req.Group})
	f.add(now, n, b.Bytes)
	f.next[req.QueueID] = b.NextOffset
}

// addMiss counts a pull without messages. The consumer continues at the offset next.
func (c *counts) addMiss(req *getmessage.Request, next int64) {
	now := c.lock()
	defer c.mu.Unlock()
	c.pulls.add(now, 1)
	c.missed.add(now, 1)
	if k := (flowKey{topic: req.Topic, group: req.Group}); next > req.Offset || c.out[k] != nil { // idle groups need no flow
		c.out.get(k).next[req.QueueID] = next
	}
}

// forgetPulls removes the pull offset of a queue whose progress was reset.
func (c *counts) forgetPulls(topic, group string, queue int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.out[flowKey{topic: topic, group: group}]; f != nil {
		delete(f.next, queue)
	}
}

// addSentBack counts a message that a consumer has returned. It ignores invalid topics, as addDead does.
func (c *counts) addSentBack(k flowKey) {
	if protocol.ValidTopic(k.topic) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.out.get(k).sentBack++
	}
}

// addDead counts a dead letter. It ignores keys without a valid topic, which clients can set as a property.
func (c *counts) addDead(k flowKey) {
	if k.group != "" && protocol.ValidTopic(k.topic) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.out.get(k).dead++
	}
}

// sendRate returns the messages per second that were sent to a topic in the last minute.
func (c *counts) sendRate(topic string) (sum float64) {
	now := c.lock()
	defer c.mu.Unlock()
	for _, kind := range []string{kindNormal, kindFIFO, kindDelay, kindTransaction} {
		if f := c.in[flowKey{topic: topic, kind: kind}]; f != nil {
			sum += f.messages.rate(now, minuteWindow)
		}
	}
	return sum
}

// pullRate returns the messages per second that a group has pulled from topics in the last minute.
func (c *counts) pullRate(group string, topics ...string) (sum float64) {
	now := c.lock()
	defer c.mu.Unlock()
	for _, topic := range topics {
		if f := c.out[flowKey{topic: topic, group: group}]; f != nil {
			sum += f.messages.rate(now, minuteWindow)
		}
	}
	return sum
}

// unpulled returns the part of a lag that the group has not pulled from this broker.
func (c *counts) unpulled(l progress.Lag) progress.Lag {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.out[flowKey{topic: l.Topic, group: l.Group}]; f != nil {
		l.Offset = max(l.Offset, min(f.next[l.QueueID], l.End))
	}
	return l
}

// figures returns the rates and totals of GET_BROKER_RUNTIME_INFO.
func (c *counts) figures() map[string]string {
	now := c.lock()
	defer c.mu.Unlock()
	rates := func(m *meter) string {
		return fmt.Sprintf("%.2f %.2f %.2f", m.rate(now, shortWindow), m.rate(now, minuteWindow), m.rate(now, longWindow))
	}
	var failed uint64
	for codes, h := range c.latencies {
		if codes[1] != remoting.Success {
			for _, n := range h.buckets {
				failed += n
			}
		}
	}
	return map[string]string{
		"putTps":               rates(&c.sent.messages),
		"getTransferredTps":    rates(&c.pulled.messages),
		"getTransferedTps":     rates(&c.pulled.messages),
		"getTotalTps":          rates(&c.pulls),
		"getFoundTps":          rates(&c.found),
		"getMissTps":           rates(&c.missed),
		"putMessageTimesTotal": fmt.Sprint(c.sent.messages.total),
		"msgPutTotalTodayNow":  fmt.Sprint(c.sent.messages.total),
		"msgGetTotalTodayNow":  fmt.Sprint(c.pulled.messages.total),

		"msgPutTotalTodayMorning":     fmt.Sprint(c.today.sent),
		"msgGetTotalTodayMorning":     fmt.Sprint(c.today.pulled),
		"msgPutTotalYesterdayMorning": fmt.Sprint(c.yesterday.sent),
		"msgGetTotalYesterdayMorning": fmt.Sprint(c.yesterday.pulled),
		"putMessageFailedTimes":       fmt.Sprint(failed),
		"putMessageSizeTotal":         fmt.Sprint(c.sent.bytes),
		"putMessageAverageSize":       fmt.Sprintf("%.2f", float64(c.sent.bytes)/float64(max(c.sent.messages.total, 1))),
		"putMessageEntireTimeMax":     fmt.Sprint(c.sendTimes.longest),
		"putMessageDistributeTime":    c.sendTimes.distribution(),
		"putLatency99":                fmt.Sprintf("%.2f", c.sendTimes.quantile(0.99)),
		"putLatency999":               fmt.Sprintf("%.2f", c.sendTimes.quantile(0.999)),
		"getMessageEntireTimeMax":     fmt.Sprint(c.longestRead.Load()),
	}
}

// pruneCounts removes the flows of deleted topics and groups, which makes room for others.
func (b *Broker) pruneCounts() {
	b.counts.mu.Lock() // before the snapshot, which must have the topics of all flows
	defer b.counts.mu.Unlock()
	tables := b.tables.Snapshot()
	topics, groups := tables.Topics, tables.Groups
	deleted := func(k flowKey, _ *flow) bool {
		_, topic := topics.Table[k.topic]
		_, group := groups.Table[k.group]
		return k.topic != progress.Others && (!topic || !group && k.group != "")
	}
	maps.DeleteFunc(b.counts.in, deleted)
	maps.DeleteFunc(b.counts.out, deleted)
}
