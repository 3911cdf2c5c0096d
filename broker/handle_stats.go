package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fastjson"
	nodeoffsets "github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/progress"
)

// zeroFigures describe parts of RocketMQ that this broker does not have, such as thread pools and the timer wheel.
// RocketMQ's exporter for Prometheus fails if one is missing.
const zeroFigures = `sendThreadPoolQueueSize sendThreadPoolQueueCapacity sendThreadPoolQueueHeadWaitTimeMills
	pullThreadPoolQueueSize pullThreadPoolQueueCapacity pullThreadPoolQueueHeadWaitTimeMills
	litePullThreadPoolQueueSize litePullThreadPoolQueueCapacity litePullThreadPoolQueueHeadWaitTimeMills
	queryThreadPoolQueueSize queryThreadPoolQueueCapacity queryThreadPoolQueueHeadWaitTimeMills
	ackThreadPoolQueueSize ackThreadPoolQueueCapacity ackThreadPoolQueueHeadWaitTimeMills
	EndTransactionQueueSize EndTransactionThreadPoolQueueCapacity startAcceptSendRequestTimeStamp
	timerReadBehind timerOffsetBehind timerCongestNum timerEnqueueTps timerDequeueTps
	pageCacheLockTimeMills dispatchMaxBuffer remainTransientStoreBufferNumbs remainHowManyDataToCommit`

// runtimeInfo handles GET_BROKER_RUNTIME_INFO. The answer has RocketMQ's figures, and some of this broker's own.
func (b *Broker) runtimeInfo(_ *remoting.Request, answer *remoting.Command) error {
	st := b.store.Stats()
	durable := st.Written
	if st.OnDisk != nil {
		durable = st.OnDisk.Durable
	}
	clients, log := b.server.Counters(), b.replication.Status()
	used, disk, err := b.store.Disk()
	if err != nil {
		protocol.MarkIncomplete(answer, "the figures of the disk are unknown: %v", err)
	}
	table := map[string]string{
		"brokerActive":             "true",
		"brokerVersion":            fmt.Sprint(remoting.Version),
		"brokerVersionDesc":        "warmlog",
		"bootTimestamp":            fmt.Sprint(b.began.UnixMilli()),
		"runtime":                  time.Since(b.began).Round(time.Second).String(),
		"commitLogMinOffset":       fmt.Sprint(st.Min),
		"commitLogMaxOffset":       fmt.Sprint(st.Visible),
		"logEpoch":                 fmt.Sprint(log.Epoch),
		"brokerId":                 fmt.Sprint(b.router.PublicID()),
		"commitLogDirCapacity":     fmt.Sprintf("Total : %.1f GiB, Free : %.1f GiB.", float64(disk)/(1<<30), float64(disk-used)/(1<<30)),
		"commitLogDiskRatio":       fmt.Sprintf("%.2f", float64(used)/float64(max(disk, 1))),
		"dispatchBehindBytes":      fmt.Sprint(st.Visible - st.Dispatched),
		"remainHowManyDataToFlush": fmt.Sprintf("%d B", st.Written-durable),
		"earliestMessageTimeStamp": fmt.Sprint(b.firstStoreTime(st.Min)),
		"heldPulls":                fmt.Sprint(b.traffic.LongPolls()),
		"connections":              fmt.Sprint(clients.Open),
		"connectionsRefused":       fmt.Sprint(clients.Refused),
		"connectionsBroken":        fmt.Sprint(clients.Broken),
		"connectionsFull":          fmt.Sprint(clients.Full),
		"slaveLinksRefused":        fmt.Sprint(log.Counters.Refused),
		"slaveLinksBroken":         fmt.Sprint(log.Counters.Broken),
		"goroutines":               fmt.Sprint(runtime.NumGoroutine()),
	}
	table["consumeQueueDiskRatio"] = table["commitLogDiskRatio"]
	maps.Copy(table, b.traffic.Figures())
	b.addLimitFigures(table)
	// A broker that works alone has nothing to add.
	if accepts := log.Accepts && log.Refusal == ""; !accepts || len(log.Slaves) > 0 {
		table["acceptsMessages"], table["replicationState"] = fmt.Sprint(accepts), log.State
		if len(log.InSync) > 0 {
			table["inSyncNodes"] = strings.Join(log.InSync, ",")
		}
	}
	for i, f := range b.Faults() {
		table[fmt.Sprint("fault", i+1)] = f.String()
	}
	if log.Loss != "" {
		table["promotionLoss"] = log.Loss
	}
	for name := range strings.FieldsSeq(zeroFigures) {
		table[name] = "0"
	}
	for i := range b.o.DelayLevels { // delivered offset, maximal offset
		if end, err := b.offsets.End(message.ScheduleTopic, int32(i)); err != nil {
			protocol.MarkIncomplete(answer, "delay level %d: %v", i+1, err)
		} else if end > 0 {
			table[fmt.Sprint("scheduleMessageOffset_", i+1)] = fmt.Sprintf("%d,%d", b.tables.Delayed(int32(i+1)), end)
		}
	}
	answer.Body, err = json.Marshal(map[string]any{"table": table})
	return err
}

// firstStoreTime returns the store time of the first message starting at a physical offset, or -1 if there is none.
func (b *Broker) firstStoreTime(from int64) int64 {
	return b.oldest.storeTime(b.ctx, b.store, b.replication.Epoch(), from)
}

// oldestCache remembers the store time of the oldest record. Otherwise each scrape would read that record from disk.
type oldestCache struct{ known atomic.Pointer[oldestRecord] }

// oldestRecord is the store time at a physical offset. Another epoch can have another record there.
type oldestRecord struct{ epoch, offset, stored int64 }

func (c *oldestCache) storeTime(ctx context.Context, store *warmlog.Store, epoch, from int64) int64 {
	if known := c.known.Load(); known != nil && known.offset == from && known.epoch == epoch {
		return known.stored
	}
	for v, err := range store.Records(ctx, from) {
		if err != nil {
			break
		}
		c.known.Store(&oldestRecord{epoch, from, v.StoreTimestamp()})
		return v.StoreTimestamp()
	}
	return -1
}

// writeQueueKey writes a queue as the name of a member. RocketMQ's JSON has objects as names.
func (b *Broker) writeQueueKey(w *fastjson.Writer, topic string, queue int32) {
	w.Item()
	w.Object(func() {
		w.Name("brokerName")
		w.String(b.o.Name)
		w.Name("queueId")
		w.Integer(int64(queue))
		w.Name("topic")
		w.String(topic)
	})
	w.B = append(w.B, ':')
}

// writeIntegers writes an object of integers.
func writeIntegers(w *fastjson.Writer, names []string, values ...int64) {
	w.Object(func() {
		for i, name := range names {
			w.Name(name)
			w.Integer(values[i])
		}
	})
}

// writeRate writes a member with a rate, rounded to two decimals.
func writeRate(w *fastjson.Writer, name string, perSecond float64) {
	w.Name(name)
	w.B = strconv.AppendFloat(w.B, math.Round(perSecond*100)/100, 'f', -1, 64)
}

// offsetTable answers with an object offsetTable, whose members write writes, and with a rate, if it has a name.
func offsetTable(answer *remoting.Command, rate string, perSecond float64, write func(w *fastjson.Writer) error) (err error) {
	w := &fastjson.Writer{}
	w.Object(func() {
		w.Name("offsetTable")
		w.Object(func() { err = write(w) })
		if rate != "" {
			writeRate(w, rate, perSecond)
		}
	})
	answer.Body = w.B
	return err
}

// writeQueues writes a member for each of the queues [from, to) of a topic. value writes its value.
func (b *Broker) writeQueues(w *fastjson.Writer, topic string, from, to int32, value func(queue int32) error) (err error) {
	for queue := from; queue < min(to, protocol.MaxQueues) && err == nil; queue++ {
		b.writeQueueKey(w, topic, queue)
		err = value(queue)
	}
	return err
}

// topicStats handles GET_TOPIC_STATS_INFO. The answer has the bounds of each queue of a topic.
func (b *Broker) topicStats(r *remoting.Request, answer *remoting.Command) error {
	name, _ := r.Fields.Get("topic")
	topic, ok := b.tables.Topic(name)
	if !ok {
		return protocol.Refuse(remoting.TopicNotExist, "topic[%s] not exist", name)
	}
	return offsetTable(answer, "topicPutTps", b.traffic.SendRate(name), func(w *fastjson.Writer) error {
		return b.writeQueues(w, name, 0, max(topic.ReadQueues, topic.WriteQueues), func(queue int32) error {
			min, max, err := b.offsets.Bounds(name, queue)
			if err == nil && min > 0 {
				min, err = b.parts.History.First(b.ctx, name, queue, 0, history.Anywhere, history.AskOnce)
			}
			if err == nil {
				stored := b.lastStoreTime(answer, name, queue, max)
				writeIntegers(w, []string{"lastUpdateTimestamp", "maxOffset", "minOffset"}, stored, max, min)
			}
			return err
		})
	})
}

// lastStoreTime returns the store time of the message before a queue offset, or 0 if there is none. If the
// message cannot be read, it marks the answer, whose offsets are still of use.
func (b *Broker) lastStoreTime(answer *remoting.Command, topic string, queue int32, end int64) (stored int64) {
	if end > 0 {
		for v, err := range b.parts.LocalMessages(b.ctx, topic, queue, end-1) {
			if err == nil {
				stored = v.StoreTimestamp()
			} else if !errors.Is(err, warmlog.ErrUnknownQueue) {
				protocol.MarkIncomplete(answer, "a store time in queue %s/%d is unknown: %v", topic, queue, err)
			}
			break
		}
	}
	return stored
}

// consumeStats handles GET_CONSUME_STATS. The answer has the progress of a group in the given topics, by default in all
// that it consumes.
func (b *Broker) consumeStats(r *remoting.Request, answer *remoting.Command) error {
	longPollsOf(r.Conn()).isTool.Store(true)
	h := protocol.Header{Fields: r.Fields}
	group := h.String("consumerGroup")
	topic := h.OptionalString("topic")
	if h.Err != nil {
		return h.Err
	}
	topics := strings.FieldsFunc(h.OptionalString("topicList"), func(c rune) bool { return c == ';' })
	if len(topics) == 0 {
		if topics = []string{topic}; topic == "" {
			topics = b.offsets.Progress().Topics(group)
		}
		topics = slices.DeleteFunc(topics, func(topic string) bool { return b.consumers.Ignores(group, topic) })
	}
	slices.Sort(topics)
	topics = slices.Compact(topics)
	return offsetTable(answer, "consumeTps", b.traffic.PullRate(group, topics...), func(w *fastjson.Writer) error {
		for _, name := range topics {
			if _, _, err := b.writeProgress(w, answer, group, name); err != nil {
				return err
			}
		}
		return nil
	})
}

// writeProgress writes the progress of a group in a topic. It returns the number of uncommitted messages, and how many of
// them the group has pulled.
func (b *Broker) writeProgress(
	w *fastjson.Writer, answer *remoting.Command, group, name string,
) (unread, inflight int64, err error) {
	topic, _ := b.tables.Topic(name)
	err = b.writeQueues(w, name, 0, topic.ReadQueues, func(queue int32) error {
		if len(w.B) > b.o.Remoting.MaxFrame {
			return remoting.ErrFrame
		}
		lag, err := b.lagIn(name, group, queue)
		if err != nil {
			return fmt.Errorf("queue %s/%d: %w", name, queue, err)
		}
		end, offset, pulled := lag.End, lag.Offset, b.traffic.Unpulled(lag).Offset
		writeIntegers(w, []string{"brokerOffset", "consumerOffset", "lastTimestamp", "pullOffset"},
			end, offset, b.lastStoreTime(answer, name, queue, offset), pulled)
		unread, inflight = unread+end-offset, inflight+pulled-offset
		return nil
	})
	if errors.Is(err, remoting.ErrFrame) { // the connection replaces such an answer by an error
		err = nil
	}
	return unread, inflight, err
}

// lagIn returns the lag of a group in a queue, also if it has no progress there.
func (b *Broker) lagIn(topic, group string, queue int32) (lag progress.Lag, err error) {
	lag = progress.Lag{Topic: topic, Group: group, QueueID: queue}
	if lag.End, err = b.offsets.End(topic, queue); err != nil {
		return lag, err
	}
	lag.Offset, _ = b.offsets.Progress().Offset(topic, group, queue)
	err = nodeoffsets.SkipRemoved(b.ctx, b.store, &lag)
	return lag, err
}

// allConsumeStats handles GET_BROKER_CONSUME_STATS. The answer has the progress of all groups, in all topics or only in
// ordered ones.
func (b *Broker) allConsumeStats(r *remoting.Request, answer *remoting.Command) error {
	ordered, _ := r.Fields.Get("isOrder")
	w, unread, inflight := &fastjson.Writer{}, int64(0), int64(0)
	var failure error
	stats := func(group, name string) {
		w.Item()
		w.Object(func() {
			writeRate(w, "consumeTps", b.traffic.PullRate(group, name))
			w.Name("offsetTable")
			w.Object(func() {
				all, pulled, err := b.writeProgress(w, answer, group, name)
				unread, inflight, failure = unread+all, inflight+pulled, cmp.Or(failure, err)
			})
		})
	}
	groups := b.tables.Snapshot().Groups
	w.Object(func() {
		w.Name("brokerAddr")
		w.String(b.address)
		w.Name("consumeStatsList")
		w.Array(func() {
			for _, group := range slices.Sorted(maps.Keys(groups.Table)) {
				w.Item()
				w.Object(func() {
					w.Name(group)
					w.Array(func() {
						for _, name := range slices.Sorted(slices.Values(b.offsets.Progress().Topics(group))) {
							topic, _ := b.tables.Topic(name)
							if (topic.Order || ordered != "true") && !b.consumers.Ignores(group, name) {
								stats(group, name)
							}
						}
					})
				})
			}
		})
		w.Name("totalDiff")
		w.Integer(unread)
		w.Name("totalInflightDiff")
		w.Integer(inflight)
	})
	answer.Body = w.B
	return failure
}

// topicGroups handles QUERY_TOPIC_CONSUME_BY_WHO. The answer has the groups with progress in a topic, or a subscription
// of it.
func (b *Broker) topicGroups(r *remoting.Request, answer *remoting.Command) error {
	name, _ := r.Fields.Get("topic")
	groups := b.consumers.GroupsReading(name)
	for _, group := range b.offsets.Progress().GroupNames(name) {
		groups[group] = ""
	}
	list := slices.AppendSeq([]string{}, maps.Keys(groups)) // not nil: mqadmin fails for null
	slices.Sort(list)
	var err error
	answer.Body, err = json.Marshal(map[string]any{"groupList": list})
	return err
}

// statsData handles VIEW_BROKER_STATS_DATA.
func (b *Broker) statsData(r *remoting.Request, answer *remoting.Command) (err error) {
	h := protocol.Header{Fields: r.Fields}
	name := h.String("statsName")
	key := h.String("statsKey")
	if h.Err != nil {
		return h.Err
	}
	items := b.traffic.Statistic(name, key)
	if items == nil {
		return protocol.Refuse(remoting.SystemError, "The stats <%s> <%s> not exist", name, key)
	}
	answer.Body, err = json.Marshal(items)
	return err
}
