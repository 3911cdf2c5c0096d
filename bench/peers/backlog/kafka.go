package main

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaJava has the options for the JVM from the page "Java Version" of Kafka's manual, except the size of the heap.
var kafkaJava = []string{
	"-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35", "-XX:G1HeapRegionSize=16M",
	"-XX:MetaspaceSize=96m", "-XX:MinMetaspaceFreeRatio=50", "-XX:MaxMetaspaceFreeRatio=80",
	"-XX:+ExplicitGCInvokesConcurrent",
}

// kafkaCommand formats the directories of a broker that is its own controller.
func kafkaCommand(ctx context.Context, s site) ([]string, error) {
	controller := netip.AddrPortFrom(s.address.Addr(), s.address.Port()+1)
	settings, err := s.writeSettings(
		"process.roles=broker,controller", "node.id=1", "controller.listener.names=CONTROLLER",
		fmt.Sprint("controller.quorum.voters=1@", controller),
		fmt.Sprintf("listeners=PLAINTEXT://%s,CONTROLLER://%s", s.address, controller),
		"log.dirs="+s.data,
		// The controller syncs its log twice a second. The manual advises to keep other files off the disk of the data.
		"metadata.log.dir="+filepath.Join(s.home, "metadata"),
		// A network thread reads a backlog from the disk itself, in sendfile, while its other connections wait. With so
		// many threads, each connection of a run has its own.
		"num.network.threads=24",
	)
	if err != nil {
		return nil, err
	}
	const clusterID = "YmFja2xvZ2JhY2tsb2cxMg" // any 16 bytes in base64
	classes := s.programs.KafkaClassPath
	err = execute(ctx, "java", "-cp", classes, "kafka.tools.StorageTool", "format", "-t", clusterID, "-c", settings)
	return slices.Concat(javaHeap, kafkaJava, []string{"-cp", classes, "kafka.Kafka", settings}), err
}

// kafkaClient sends without lingering and without compression. A queue is a partition.
type kafkaClient struct {
	address  string
	producer *kgo.Client
}

func dialKafka(_ context.Context, sites []site) (client, error) {
	address := sites[0].address.String()
	producer, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	return kafkaClient{address, producer}, err
}

func (c kafkaClient) close() { c.producer.Close() }

func (c kafkaClient) createTopic(ctx context.Context, topic string) error {
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: queues, ReplicationFactor: 1}}
	answer, err := create.RequestWith(ctx, c.producer)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(answer.Topics[0].ErrorCode)
}

func (c kafkaClient) send(ctx context.Context, topic string, queue int, body []byte) error {
	// ProduceSync ignores the context once the record has been sent, and would wait for a killed broker for ever.
	done := make(chan error, 1)
	record := &kgo.Record{Topic: topic, Partition: int32(queue), Value: body}
	c.producer.Produce(ctx, record, func(_ *kgo.Record, err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// stopGroup does nothing, because the offsets of groups have no effect on how Kafka stores messages.
func (kafkaClient) stopGroup(context.Context, string, []string) error { return nil }

// consume joins no group, which spares Kafka a rebalance and the commits.
func (c kafkaClient) consume(ctx context.Context, _ string, topics []string, use func([]byte)) error {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(c.address), kgo.ConsumeTopics(topics...),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer consumer.Close()
	for {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) { use(r.Value) })
	}
}
