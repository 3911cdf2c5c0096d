package broker

import (
	"context"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/internal/node/catalog"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/node/workgroups"
	"github.com/warmlog/warmlog/progress"
)

// newView returns what the status page sees of the broker.
func (b *Broker) newView() router.View {
	return router.View{
		Router:      b.router,
		Replication: b.replication,
		Topics:      func(context.Context) (*catalog.Topics, error) { return b.tables.Catalog(), nil },
		Workers:     new(workgroups.Lister),
		Broker: &router.BrokerView{
			Cluster:       b.o.Cluster,
			Name:          b.o.Name,
			HasConsumer:   func(group string) bool { return len(b.consumers.MemberIDs(group)) > 0 },
			Broadcasts:    b.broadcasts,
			Draining:      b.Draining,
			IsSystemTopic: b.isSystemTopic,
			Faults:        b.Faults,
		},
	}
}

// maxBroadcastQueues limits the work of an update of the page, because clients choose their subscriptions.
const maxBroadcastQueues = 100_000

// broadcasts is router.BrokerView.Broadcasts.
func (b *Broker) broadcasts() (queues []progress.Lag) {
	for group, topics := range b.consumers.Broadcasts() {
		for _, name := range topics {
			topic, _ := b.tables.Topic(name) // an unknown one has no queues
			for id := range min(topic.ReadQueues, protocol.MaxQueues, int32(maxBroadcastQueues-len(queues))) {
				queues = append(queues, progress.Lag{Group: group, Topic: name, QueueID: id})
			}
		}
	}
	return queues
}
