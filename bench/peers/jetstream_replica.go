package main

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
)

// jetRequestLimit ends a request that is not measured, so that the caller can repeat it. Such a request may get no
// answer while the servers elect a leader, or have not yet noticed that one of them is gone.
const jetRequestLimit = 500 * time.Millisecond

// jetReplica is a server, and a client that is connected to it in memory.
type jetReplica struct {
	jetCluster // of that one server
	stream     string
}

func openJetReplica(ctx context.Context, p replicaPlace) (replica, error) {
	r := &jetReplica{jetCluster: jetCluster{ctx: ctx}}
	return r, r.join(p, jetStreamConfig)
}

// join starts the server, and returns when the stream exists.
func (r *jetReplica) join(p replicaPlace, stream jetstream.StreamConfig) error {
	return r.joinWith(p, stream.Name, func(ctx context.Context) error {
		_, err := r.publisher.CreateStream(ctx, stream)
		return err
	})
}

// joinWith is join for a stream that a function creates.
func (r *jetReplica) joinWith(p replicaPlace, stream string, create func(context.Context) error) error {
	r.stream = stream
	err := r.startServer(p)
	if err != nil {
		return err
	}
	if r.publisher, err = r.connect(func(*server.Server) bool { return true }); err != nil {
		return err
	}
	// The leader of the servers creates the stream, once it knows all of them.
	return retry(r.ctx, func() error {
		limited, cancel := context.WithTimeout(r.ctx, jetRequestLimit)
		defer cancel()
		if len(r.servers[0].JetStreamClusterPeers()) == replicas {
			return create(limited)
		}
		_, err := r.publisher.Stream(limited, stream)
		return err
	})
}

func (r *jetReplica) leads() bool {
	return r.servers[0].JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, r.stream)
}

func (r *jetReplica) epoch() int64 { return 0 }

func (r *jetReplica) coordinates(context.Context) bool { return r.servers[0].JetStreamIsLeader() }

func (r *jetReplica) whole(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, jetRequestLimit)
	defer cancel()
	stream, err := r.publisher.Stream(ctx, r.stream)
	if err != nil {
		return false
	}
	others := stream.CachedInfo().Cluster.Replicas
	behind := func(p *jetstream.PeerInfo) bool { return !p.Current }
	return len(others) == replicas-1 && !slices.ContainsFunc(others, behind)
}

func (r *jetReplica) stepDown(context.Context) error {
	return r.servers[0].JetStreamStepdownStream(server.DEFAULT_GLOBAL_ACCOUNT, r.stream)
}

func (r *jetReplica) append(ctx context.Context, record []byte) error {
	_, err := r.publisher.Publish(ctx, topic, record, jetstream.WithRetryAttempts(0))
	return err
}

func (r *jetReplica) read(ctx context.Context, visit func([]byte)) error {
	limited, cancel := context.WithTimeout(ctx, jetRequestLimit)
	defer cancel()
	consumer, err := r.publisher.CreateConsumer(limited, topic, jetstream.ConsumerConfig{
		AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true,
	})
	if err != nil {
		return err
	}
	messages, err := consumer.Messages(jetstream.PullMaxMessages(jetPrefetch))
	if err != nil {
		return err
	}
	defer messages.Stop()
	// The consumer may be at the follower, which applies the last records later. So the leader gives their number.
	counts, err := r.stored()
	if err != nil {
		return err
	}
	for range counts[0] {
		m, err := messages.Next(jetstream.NextMaxWait(2 * jetRequestLimit))
		if err != nil {
			return err
		}
		visit(m.Data())
	}
	return nil
}

func (r *jetReplica) stop() error { return r.Close() }
