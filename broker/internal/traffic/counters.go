// Package traffic counts the messages and requests of a broker, for statistics and metrics.
//
// Invariant: memory is bounded, whatever names clients use. Keys beyond [MaxFlows] share one flow, and each history has
// a fixed length. One mutex guards the counters.
//
// Nothing is saved. After a crash, all counters begin at zero.
package traffic

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/quota"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/node/topiclag"
)

// Counters counts the traffic since the broker was opened.
type Counters struct {
	// SendLimit and PullLimit share the flows among the results of OwnerOf, which may be nil. Set it before the first
	// use.
	SendLimit, PullLimit quota.Limit
	OwnerOf              func(Key) quota.Owner
	// IsSlave reports whether the broker is a slave now; nil: never. It must not block. Set it before the first use.
	IsSlave func() bool

	longPolls   atomic.Int64
	longestRead atomic.Int64 // of a pull, in ms
	began       time.Time

	mu                   sync.Mutex // guards the following fields
	sent, pulled         flow       // of all topics
	today, yesterday     morning
	sendTimes            sendTimes
	pulls, found, missed meter // answers to pulls
	in, out              flows
	latencies            map[Codes]Histogram // of sends
	reportDue            int64               // the second until which SlaveReport has news
	slaves               map[string]slaveState
}

// Codes are the codes of a request and of its answer.
type Codes struct {
	Request, Response int32
	OneWay            bool // the answer is not sent
}

// New returns counters that begin now.
func New() *Counters {
	c := &Counters{began: time.Now(), in: flows{}, out: flows{}, latencies: map[Codes]Histogram{}}
	c.SendLimit = quota.Limit{Name: "send_statistics", Unit: "entries", Max: MaxFlows}
	c.PullLimit = quota.Limit{Name: "pull_statistics", Unit: "entries", Max: MaxFlows}
	c.slaves = map[string]slaveState{}
	c.reportDue = reportedSeconds // an empty report lets the others count from the first pull on
	c.today.day = c.began.YearDay()
	for _, m := range []*meter{&c.sent.messages, &c.pulled.messages, &c.pulls, &c.found, &c.missed} {
		*m = newMeter(longWindow)
	}
	return c
}

// lock locks mu and returns the current second, by the monotonic clock.
func (c *Counters) lock() (now int64) {
	c.mu.Lock()
	return int64(time.Since(c.began) / time.Second)
}

func (c *Counters) sendFlowLocked(k Key) *flow { return c.in.get(k, &c.SendLimit, c.OwnerOf) }
func (c *Counters) pullFlowLocked(k Key) *flow { return c.out.get(k, &c.PullLimit, c.OwnerOf) }

// Flows returns the numbers that count for SendLimit and PullLimit.
func (c *Counters) Flows() (sends, pulls int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return min(len(c.in), MaxFlows), min(len(c.out), MaxFlows)
}

// AddLongPolls changes the number of waiting pulls and pops.
func (c *Counters) AddLongPolls(n int64) { c.longPolls.Add(n) }

// LongPolls returns that number.
func (c *Counters) LongPolls() int64 { return c.longPolls.Load() }

// AddSend counts the stored messages of one send.
func (c *Counters) AddSend(topic, kind string, stored []warmlog.Appended) {
	now := c.lock()
	defer c.mu.Unlock()
	f := c.sendFlowLocked(Key{Topic: topic, Kind: kind})
	var bytes int64
	for i := range stored {
		bytes += int64(stored[i].Size)
	}
	if len(stored) > 0 { // source: SendMessageProcessor.handlePutMessageResult
		f.sizes.add(SizeBounds, float64(bytes/int64(len(stored))))
	}
	c.sent.add(now, int64(len(stored)), bytes)
	f.add(now, int64(len(stored)), bytes)
}

// AddAnswer counts the answer to a send, whether it has succeeded or not.
func (c *Counters) AddAnswer(request, response int32, took time.Duration) {
	c.addAnswer(Codes{Request: request, Response: response}, took)
}

// AddOneWay counts a send whose client expects no answer.
func (c *Counters) AddOneWay(request, response int32, took time.Duration) {
	c.addAnswer(Codes{Request: request, Response: response, OneWay: true}, took)
}

func (c *Counters) addAnswer(k Codes, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.latencies[k]
	h.add(LatencyBounds, took.Seconds()*1000)
	c.latencies[k] = h
	c.sendTimes.add(took.Milliseconds())
}

// AddRead notes how long the store took for a pull.
func (c *Counters) AddRead(took time.Duration) {
	for old := c.longestRead.Load(); took.Milliseconds() > old; old = c.longestRead.Load() {
		c.longestRead.CompareAndSwap(old, took.Milliseconds())
	}
}

// AddPull counts a pull with messages.
func (c *Counters) AddPull(req *getmessage.Request, b *getmessage.Batch) {
	n := int64(len(b.Records()))
	now := c.lock()
	defer c.mu.Unlock()
	c.pulls.add(now, 1)
	c.found.add(now, 1)
	c.pulled.add(now, n, b.Bytes)
	f := c.pullFlowLocked(Key{Topic: req.Topic, Group: req.Group})
	f.add(now, n, b.Bytes)
	c.notePullLocked(f, now, req.QueueID, b.NextOffset, totals{requests: 1, messages: n, bytes: b.Bytes})
}

// AddMiss counts a pull without messages. The consumer continues at the offset next.
func (c *Counters) AddMiss(req *getmessage.Request, next int64) {
	now := c.lock()
	defer c.mu.Unlock()
	c.pulls.add(now, 1)
	c.missed.add(now, 1)
	k := Key{Topic: req.Topic, Group: req.Group}
	if next > req.Offset || c.out[k] != nil { // idle groups need no flow
		c.notePullLocked(c.pullFlowLocked(k), now, req.QueueID, next, totals{})
	}
}

// notePullLocked stores the offset at which a consumer continues. A slave also keeps the pull for its report.
func (c *Counters) notePullLocked(f *flow, now int64, queue int32, next int64, pulled totals) {
	f.next[queue] = next
	delete(f.nextThere, queue)
	if c.IsSlave != nil && c.IsSlave() {
		f.served.add(now, queue, next, pulled)
		c.reportDue = now + 2*reportedSeconds
	}
}

// ForgetPulls removes the pull offset of a queue whose progress was reset.
func (c *Counters) ForgetPulls(topic, group string, queue int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.out[Key{Topic: topic, Group: group}]; f != nil {
		f.forget(queue)
	}
}

// AddSentBack counts a message that a consumer has returned. It ignores invalid topics, as AddDead does.
func (c *Counters) AddSentBack(topic, group string) {
	if protocol.ValidTopic(topic) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.pullFlowLocked(Key{Topic: topic, Group: group}).sentBack++
	}
}

// AddDead counts a dead letter. It ignores an empty group, and an invalid topic, which clients can set as a property.
func (c *Counters) AddDead(topic, group string) {
	if group != "" && protocol.ValidTopic(topic) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.pullFlowLocked(Key{Topic: topic, Group: group}).dead++
	}
}

// Prune removes the flows of deleted topics and groups, which makes room for others.
func (c *Counters) Prune(currentTables func() metadata.Snapshot) {
	c.mu.Lock() // before the snapshot, which must contain the topics of all these flows
	keys := slices.AppendSeq(slices.Collect(maps.Keys(c.in)), maps.Keys(c.out))
	c.mu.Unlock()
	tables := currentTables()
	deleted := func(k Key) bool {
		if k.Topic == topiclag.Others {
			return false
		}
		_, topicExists := tables.Topics.Table[k.Topic]
		_, groupExists := tables.Groups.Table[k.Group]
		return !topicExists || k.Group != "" && !groupExists
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range keys {
		if deleted(k) {
			c.in.remove(k, &c.SendLimit)
			c.out.remove(k, &c.PullLimit)
		}
	}
}
