package broker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/traffic"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/node/topiclag"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/progress"
)

// A scrape reports the age of the maxLatencies largest lags. It looks at the queue with the largest lag of each, and at
// maxFurtherQueues in all. A queue costs two reads of a record.
const maxLatencies, maxFurtherQueues = 100, 400

// Label values of codes. Source: RemotingHelper.
var (
	requestNames = map[int32]string{
		remoting.SendMessage: "send_message", remoting.SendMessageV2: "send_message_v2", remoting.SendBatchMessage: "send_batch_message",
	}
	responseNames = map[int32]string{
		remoting.Success: "success", remoting.SystemError: "system_error", remoting.SystemBusy: "system_busy",
		remoting.FlushSlaveTimeout: "flush_slave_timeout", remoting.MessageIllegal: "message_illegal",
		remoting.ServiceNotAvailable: "service_not_available", remoting.NoPermission: "no_permission",
		remoting.TopicNotExist: "topic_not_exist", remoting.InvalidParameter: "invalid_parameter",
		remoting.SubscriptionGroupNotExist: "subscription_group_not_exist",
	}
)

// Lags returns the lag of each group in each queue for which it has committed an offset, and in the other queues of its
// topics whose messages it will get. If a queue cannot be read, it returns that error beside the other lags. A lag does
// not count messages that were trimmed, or have expired at all brokers: its Offset is then the first message of the
// queue.
func (b *Broker) Lags(ctx context.Context) ([]progress.Lag, error) {
	return b.offsets.Lags(ctx)
}

// Describe sends nothing: a broker is an unchecked [prometheus.Collector].
func (b *Broker) Describe(chan<- *prometheus.Desc) {}

// Collect sends metrics with the names, labels and buckets of https://rocketmq.apache.org/docs/observability/01metrics.
// Topics, and pairs of topic and group, beyond 1,000 share the label value "(others)".
//
// Labels and meanings are those of RocketMQ 5.3.3. So rocketmq_storage_size is the used space of the file system, and
// warmlog_log_size_bytes is the size of the log. The metrics differ from RocketMQ's in these points:
//
//   - rocketmq_rpc_latency covers sends only. Its label result is success or oneway.
//   - rocketmq_messages_in_total counts a delayed message once, when it is sent.
//   - Traffic includes retry and dead-letter topics. That of consumers always has the label is_retry.
//   - Lags include groups without a consumer, retry topics, and messages that a filter will reject. Latencies are
//     reported for the 100 largest lags.
//   - Clients before 4.0 have the version v3.
//   - rocketmq_messages_out_total and rocketmq_throughput_out_total count only what this broker has sent, so a query
//     can add them up over all brokers. At a master, pulls from its slaves appear in
//     rocketmq_messages_out_at_slaves_total, in the rocketmq_consumer_* metrics, and in the statistics of mqadmin.
func (b *Broker) Collect(to chan<- prometheus.Metric) {
	s := &scrape{descs: map[string]*prometheus.Desc{}, node: prometheus.Labels{"cluster": b.o.Cluster, "node_type": "broker", "node_id": b.o.Name}, to: to}
	tables := b.tables.Snapshot()
	topics, groups := tables.Topics, tables.Groups
	s.gauge("topic_number", "Topics.", int64(len(topics.Table)))
	s.gauge("consumer_group_number", "Consumer groups.", int64(len(groups.Table)))
	s.gauge("broker_permission", "The setting brokerPermission.", int64(b.settings.Now().Permission))
	b.collectStorage(s)
	b.collectTraffic(s)
	b.collectConsumers(s)
	b.collectLags(s)
	b.collectLimits(s)
}

// collectStorage sends the metrics of the store. Source: DefaultStoreMetricsManager.
func (b *Broker) collectStorage(s *scrape) {
	gauge := func(name, help string, v int64) {
		s.gauge("storage_"+name, help, v, "storage_type", "local", "storage_medium", "disk")
	}
	if disk, err := fsutil.DiskUsage(string(parts.Of(b.store).Paths)); err == nil {
		gauge("size", "Used bytes of the file system of the store's directory.", disk.Used)
	}
	st := b.store.Stats()
	gauge("dispatch_behind_bytes", "Bytes of the log that are not in queues yet.", st.Visible-st.Dispatched)
	if st.OnDisk != nil {
		gauge("flush_behind_bytes", "Bytes of the log that are not synced yet.", st.Written-st.OnDisk.Durable)
	}
	gauge("message_reserve_time", "Age of the oldest message in ms.", b.age(b.firstStoreTime(st.Min)))
}

// age returns the ms since a store time, or 0 if there is no such time.
func (b *Broker) age(stored int64) int64 {
	if stored <= 0 {
		return 0
	}
	return max(0, b.store.Now().UnixMilli()-stored)
}

func (b *Broker) collectLags(s *scrape) {
	lags, _ := b.Lags(b.ctx) // warmlog_consumer_lag_complete reports an error
	further := maxFurtherQueues
	for i, sum := range topiclag.Sums(lags, traffic.MaxFlows) {
		labels := b.consumerLabels(sum.Topic, sum.Group)
		var ready int64
		for _, l := range sum.Queues {
			ready += b.traffic.Unpulled(l).Messages()
		}
		s.gauge("consumer_lag_messages", "Messages that are not committed.", sum.Messages, labels...)
		s.gauge("consumer_ready_messages", "Messages that are not pulled.", ready, labels...)
		s.gauge("consumer_inflight_messages", "Messages that are pulled but not committed.", sum.Messages-ready, labels...)
		if i >= maxLatencies && sum.Messages > 0 {
			continue
		}
		lagging := slices.DeleteFunc(sum.Queues, func(l progress.Lag) bool { return l.Messages() == 0 })
		lagging = lagging[:min(len(lagging), 1+further)] // the first has the largest lag
		further -= max(len(lagging)-1, 0)
		if age, err := b.oldestAge(lagging); err == nil {
			s.gauge("consumer_lag_latency", "Age in ms of the oldest message that is not committed.", age, labels...)
		}
		for j, l := range lagging {
			lagging[j] = b.traffic.Unpulled(l)
		}
		if age, err := b.oldestAge(lagging); err == nil {
			s.gauge("consumer_queueing_latency", "Age in ms of the oldest message that is not pulled.", age, labels...)
		}
	}
}

// oldestAge returns the age in ms of the oldest message of some lags, or 0 if they have none.
// Of the messages that only a slave has, it asks for the one in the first queue that has any.
func (b *Broker) oldestAge(lags []progress.Lag) (oldest int64, err error) {
	for _, l := range lags {
		if stored, ok := b.parts.History.TimeOfOlder(b.ctx, l.Topic, l.QueueID, l.Offset); ok {
			oldest = b.age(stored)
			break
		}
	}
	for _, l := range lags {
		_, stored, err := b.store.Locate(b.ctx, l.Topic, l.QueueID, l.Offset)
		if err != nil {
			return 0, err
		}
		oldest = max(oldest, b.age(stored))
	}
	return oldest, nil
}

func (b *Broker) consumerLabels(topic, group string) []string {
	_, retry := protocol.RetryGroup(topic)
	return []string{
		"topic", topic,
		"consumer_group", group,
		"is_retry", strconv.FormatBool(retry),
		"is_system", strconv.FormatBool(b.isSystemTopic(topic) || isSystemGroup(group)),
	}
}

// isSystemTopic includes the topics that a RocketMQ broker creates for itself. Source: TopicConfigManager.init.
func (b *Broker) isSystemTopic(topic string) bool {
	return protocol.IsSystemTopic(topic) || topic == b.o.Name || topic == b.o.Cluster ||
		topic == b.o.Cluster+protocol.ReplySuffix
}

// isSystemGroup reports whether a group is one of RocketMQ's own. Source: BrokerMetricsManager.
func isSystemGroup(group string) bool {
	return strings.HasPrefix(strings.ToUpper(group), "CID_RMQ_SYS_")
}

// countAnswer counts the answer to a send.
func (b *Broker) countAnswer(s *sendRequest, code int32) {
	if s.oneWay {
		b.traffic.AddOneWay(s.code, code, time.Since(s.began))
	} else {
		b.traffic.AddAnswer(s.code, code, time.Since(s.began))
	}
}

func (b *Broker) collectTraffic(s *scrape) {
	totals := b.traffic.Totals()
	for k, f := range totals.In {
		system := strconv.FormatBool(b.isSystemTopic(k.Topic))
		labels := []string{"topic", k.Topic, "message_type", k.Kind, "is_system", system}
		s.counter("messages_in_total", "Sent messages.", f.Messages, labels...)
		s.counter("throughput_in_total", "Bytes of sent messages.", f.Bytes, labels...)
		s.histogram("message_size", "Mean bytes of the messages of each send.", f.Sizes, traffic.SizeBounds, labels...)
	}
	for k, f := range totals.Out {
		labels := b.consumerLabels(k.Topic, k.Group)
		s.counter("messages_out_total", "Pulled messages.", f.Messages, labels...)
		s.counter("throughput_out_total", "Bytes of pulled messages.", f.Bytes, labels...)
		if f.AtSlaves > 0 { // not in messages_out_total, which dashboards add up over all brokers
			s.counter("messages_out_at_slaves_total", "Messages pulled from other slaves.", f.AtSlaves, labels...)
		}
		s.counter("send_to_dlq_messages_total", "Messages that went to the dead-letter topic.", f.Dead, labels...)
	}
	for codes, h := range totals.Latencies {
		response, result := cmp.Or(responseNames[codes.Response], strconv.Itoa(int(codes.Response))), "success"
		if codes.OneWay {
			result = "oneway"
		}
		s.histogram("rpc_latency", "Time in ms to answer a send.", h, traffic.LatencyBounds,
			"protocol_type", "remoting", "is_long_polling", "false",
			"request_code", requestNames[codes.Request], "response_code", response, "result", result)
	}
}

// consumeModes has the label value of each ConsumeType but that of pull consumers.
var consumeModes = map[string]string{"CONSUME_PASSIVELY": "push", "CONSUME_POP": "pop"}

func (b *Broker) collectConsumers(s *scrape) {
	type series struct{ group, language, version, mode string }
	counts := map[series]int64{} // several kinds can have the same labels
	for kind, n := range b.consumers.CountMembers(traffic.MaxFlows) {
		mode := cmp.Or(consumeModes[kind.ConsumeType], "pull")
		counts[series{kind.Group, strings.ToLower(kind.Language), versionName(kind.Version), mode}] += n
	}
	for k, n := range counts {
		s.gauge("consumer_connections", "Connected consumers.", n, "consumer_group", k.group, "language", k.language,
			"version", k.version, "consume_mode", k.mode, "protocol_type", "remoting",
			"is_system", strconv.FormatBool(isSystemGroup(k.group)))
	}
}

// versionName returns the label value of a client's version. From 4.0.0 to 5.9.9, the numbers count a snapshot and a
// release for each three digits. Those of the releases 3 have no rule. Source: MQVersion.
func versionName(version int32) string {
	const first, end = 212, 612
	switch {
	case version < first:
		return "v3"
	case version >= end:
		return "higher_version"
	}
	digits := 400 + (version-first)/2
	name := fmt.Sprintf("v%d_%d_%d", digits/100, digits/10%10, digits%10)
	if (version-first)%2 == 0 {
		name += "_snapshot"
	}
	return name
}

// scrape sends the metrics of one Collect. Labels alternate between names and values. A metric whose labels are not
// UTF-8 is omitted.
type scrape struct {
	to    chan<- prometheus.Metric
	node  prometheus.Labels
	descs map[string]*prometheus.Desc
}

func (s *scrape) describe(name, help string, labels []string) (_ *prometheus.Desc, values []string) {
	var names []string
	for pair := range slices.Chunk(labels, 2) {
		names, values = append(names, pair[0]), append(values, pair[1])
	}
	if s.descs[name] == nil {
		s.descs[name] = prometheus.NewDesc("rocketmq_"+name, help, names, s.node)
	}
	return s.descs[name], values
}

func (s *scrape) send(m prometheus.Metric, err error) {
	if err == nil {
		s.to <- m
	}
}

func (s *scrape) gauge(name, help string, v int64, labels ...string) {
	desc, values := s.describe(name, help, labels)
	s.send(prometheus.NewConstMetric(desc, prometheus.GaugeValue, float64(v), values...))
}

func (s *scrape) counter(name, help string, v int64, labels ...string) {
	desc, values := s.describe(name, help, labels)
	s.send(prometheus.NewConstMetric(desc, prometheus.CounterValue, float64(v), values...))
}

func (s *scrape) histogram(name, help string, h traffic.Histogram, bounds []float64, labels ...string) {
	desc, values := s.describe(name, help, labels)
	buckets, count := map[float64]uint64{}, uint64(0)
	for i, bound := range bounds {
		count += h.Buckets[i]
		buckets[bound] = count
	}
	s.send(prometheus.NewConstHistogram(desc, count+h.Buckets[len(bounds)], h.Sum, buckets, values...))
}
