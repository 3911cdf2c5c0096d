package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// system is a broker in the comparison.
type system string

const (
	warmlog   system = "warmlog"
	warmlog3  system = "warmlog3" // three nodes that elect their master
	kafka     system = "Kafka"
	jetStream system = "JetStream"
	rocketMQ  system = "RocketMQ"

	defaultSystems = "warmlog,warmlog3,kafka,jetstream,rocketmq"
)

// allSystems has the order of the table and the chart.
var allSystems = []system{warmlog, warmlog3, kafka, jetStream, rocketMQ}

// title names the system in the table and the chart.
func (s system) title() string {
	if s == warmlog3 {
		return "warmlog, 3 nodes"
	}
	return string(s)
}

// UnmarshalText implements [encoding.TextUnmarshaler]. It ignores the case of letters.
func (s *system) UnmarshalText(text []byte) error {
	i := slices.IndexFunc(allSystems, func(known system) bool { return strings.EqualFold(string(known), string(text)) })
	if i < 0 {
		return fmt.Errorf("unknown system %q: choose from %s", text, defaultSystems)
	}
	*s = allSystems[i]
	return nil
}

func parseSystems(list string) (systems []system, err error) {
	for name := range strings.SplitSeq(list, ",") {
		var s system
		if err := s.UnmarshalText([]byte(name)); err != nil {
			return nil, err
		}
		if !slices.Contains(systems, s) {
			systems = append(systems, s)
		}
	}
	return systems, nil
}

// driver has all that differs between the systems.
type driver struct {
	// nodes is the number of brokers. Each has its own volume and memory limit, and the first is the master.
	nodes int
	// durable is set if the answer to a send waits for a sync.
	durable bool
	// memory is the limit of a broker in bytes. It leaves about 450 MiB of page cache beside the broker's heap.
	memory int64
	// syncs is set if the broker writes its log to the disk within a second, without the kernel's writeback.
	syncs bool
	// command writes the settings of a broker, and returns the command line that starts it.
	command func(context.Context, site) ([]string, error)
	// dial is called when all brokers listen.
	dial func(context.Context, []site) (client, error)
}

func (s system) driver() driver {
	switch s {
	case kafka:
		return driver{nodes: 1, memory: 1700 << 20, command: kafkaCommand, dial: dialKafka}
	case jetStream:
		return driver{nodes: 1, memory: 1500 << 20, command: jetStreamCommand, dial: dialJetStream}
	case rocketMQ:
		return driver{nodes: 1, memory: 1700 << 20, syncs: true, command: rocketMQCommand, dial: dialRemoting}
	default:
		d := driver{nodes: 1, memory: 512 << 20, syncs: true, command: warmlogCommand, dial: dialRemoting}
		d.durable = true
		if s == warmlog3 {
			d.nodes, d.command, d.dial = 3, electedCommand, dialElected
		}
		return d
	}
}

// client is the part of a broker's protocol that the comparison needs. Its methods may be called concurrently.
type client interface {
	createTopic(ctx context.Context, topic string) error
	// send returns when the broker has acknowledged the message. It does not change the body.
	send(ctx context.Context, topic string, queue int, body []byte) error
	// stopGroup leaves a group as one that has stopped at the first message of the topics. No queue may be empty.
	stopGroup(ctx context.Context, group string, topics []string) error
	// consume reads all queues of the topics from their beginning, on a connection of its own. It calls use
	// concurrently, and returns only with an error, such as that of the context.
	consume(ctx context.Context, group string, topics []string, use func(body []byte)) error
	close()
}
