package broker

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/traffic"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/progress"
)

// maxLatencies is the number of the largest lags whose age a scrape reports. Each costs two reads of a record.
const maxLatencies = 100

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
	}
)

// Lags returns the lag of each group in each queue for which it has committed an offset.
func (b *Broker) Lags(ctx context.Context) ([]progress.Lag, error) {
	lags := b.offsets.Progress().Lags(func(topic string, queue int32) (int64, bool) {
		if ctx.Err() != nil {
			return 0, false
		}
		return b.offsets.End(topic, queue)
	})
	return lags, ctx.Err()
}

// Describe sends nothing: a broker is an unchecked [prometheus.Collector].
func (b *Broker) Describe(chan<- *prometheus.Desc) {}

// Collect sends metrics with the names, labels and buckets of https://rocketmq.apache.org/docs/observability/01metrics.
// Topics, and pairs of topic and group, beyond 1,000 share the label value [progress.Others].
func (b *Broker) Collect(to chan<- prometheus.Metric) {
	s := &scrape{descs: map[string]*prometheus.Desc{}, node: prometheus.Labels{"cluster": b.o.Cluster, "node_type": "broker", "node_id": b.o.Name}, to: to}
	st := b.store.Stats()
	tables := b.tables.Snapshot()
	topics, groups := tables.Topics, tables.Groups
	s.gauge("topic_number", "Topics.", int64(len(topics.Table)))
	s.gauge("consumer_group_number", "Consumer groups.", int64(len(groups.Table)))
	s.gauge("storage_size", "Bytes of the log.", st.Written-st.Min)
	s.gauge("storage_dispatch_behind_bytes", "Bytes of the log that are not in queues yet.", st.Visible-st.Dispatched)
	if st.OnDisk != nil {
		s.gauge("storage_flush_behind_bytes", "Bytes of the log that are not synced yet.", st.Written-st.OnDisk.Durable)
	}
	s.gauge("storage_message_reserve_time", "Age of the oldest message in ms.", b.age(b.firstStoreTime(st.Min)))
	b.collectTraffic(s)
	b.collectConsumers(s)
	b.collectLags(s)
}

// age returns the ms since a store time, or 0 if there is no such time.
func (b *Broker) age(stored int64) int64 {
	if stored <= 0 {
		return 0
	}
	return max(0, b.store.Now().UnixMilli()-stored)
}

func (b *Broker) collectLags(s *scrape) {
	lags, _ := b.Lags(b.ctx) // fails if the broker is closed
	for i, sum := range progress.ByTopic(lags, traffic.MaxFlows) {
		labels := consumerLabels(sum.Topic, sum.Group)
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
		latency := func(name, state string, l progress.Lag) {
			if _, stored, err := b.store.Locate(b.ctx, l.Topic, l.QueueID, l.Offset); err == nil {
				s.gauge(name, "Age in ms of the oldest message that is not "+state+", in the queue with the largest lag.", b.age(stored), labels...)
			}
		}
		latency("consumer_lag_latency", "committed", sum.Queues[0])
		latency("consumer_queueing_latency", "pulled", b.traffic.Unpulled(sum.Queues[0]))
	}
}

func consumerLabels(topic, group string) []string {
	_, retry := protocol.RetryGroup(topic)
	return []string{
		"topic", topic,
		"consumer_group", group,
		"is_retry", strconv.FormatBool(retry),
		"is_system", strconv.FormatBool(protocol.IsSystemTopic(topic)),
	}
}

func (b *Broker) collectTraffic(s *scrape) {
	totals := b.traffic.Totals()
	for k, f := range totals.In {
		system := strconv.FormatBool(protocol.IsSystemTopic(k.Topic))
		labels := []string{"topic", k.Topic, "message_type", k.Kind, "is_system", system}
		s.counter("messages_in_total", "Sent messages.", f.Messages, labels...)
		s.counter("throughput_in_total", "Bytes of sent messages.", int64(f.Sizes.Sum), labels...)
		s.histogram("message_size", "Bytes of each sent message.", f.Sizes, traffic.SizeBounds, labels...)
	}
	for k, f := range totals.Out {
		labels := consumerLabels(k.Topic, k.Group)
		s.counter("messages_out_total", "Pulled messages.", f.Messages, labels...)
		s.counter("throughput_out_total", "Bytes of pulled messages.", f.Bytes, labels...)
		s.counter("send_to_dlq_messages_total", "Messages that went to the dead-letter topic.", f.Dead, labels...)
	}
	for codes, h := range totals.Latencies {
		response := cmp.Or(responseNames[codes.Response], strconv.Itoa(int(codes.Response)))
		s.histogram("rpc_latency", "Time in ms to answer a send.", h, traffic.LatencyBounds,
			"protocol_type", "remoting", "is_long_polling", "false",
			"request_code", requestNames[codes.Request], "response_code", response)
	}
}

func (b *Broker) collectConsumers(s *scrape) {
	for kind, n := range b.consumers.CountMembers(traffic.MaxFlows) {
		mode := "pull"
		if kind.Push {
			mode = "push"
		}
		s.gauge("consumer_connections", "Connected consumers.", n, "consumer_group", kind.Group,
			"language", strings.ToLower(kind.Language), "consume_mode", mode, "protocol_type", "remoting")
	}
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
