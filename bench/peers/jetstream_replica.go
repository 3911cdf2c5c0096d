package main

import (
	"context"
	"net/netip"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
)

// jetReplica is a server, and a client that is connected to it in memory.
type jetReplica struct {
	jetCluster // of that one server
}

func openJetReplica(ctx context.Context, p replicaPlace) (replica, error) {
	r := &jetReplica{jetCluster{ctx: ctx}}
	own, err := netip.ParseAddrPort(p.addresses[p.index])
	if err != nil {
		return nil, err
	}
	if err := r.startServer(p.dir, p.index, int(own.Port()), p.addresses); err != nil {
		return nil, err
	}
	if r.publisher, err = r.connect(func(*server.Server) bool { return true }); err != nil {
		return nil, err
	}
	// The leader of the servers creates the stream, once it knows all of them.
	return r, retry(ctx, func() error {
		limited, cancel := context.WithTimeout(ctx, appendLimit)
		defer cancel()
		if len(r.servers[0].JetStreamClusterPeers()) == replicas {
			_, err := r.publisher.CreateStream(limited, jetStreamConfig)
			return err
		}
		_, err := r.publisher.Stream(limited, topic)
		return err
	})
}

func (r *jetReplica) leads() bool {
	return r.servers[0].JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, topic)
}

func (r *jetReplica) whole(ctx context.Context) bool {
	stream, err := r.publisher.Stream(ctx, topic)
	if err != nil {
		return false
	}
	others := stream.CachedInfo().Cluster.Replicas
	behind := func(p *jetstream.PeerInfo) bool { return !p.Current }
	return len(others) == replicas-1 && !slices.ContainsFunc(others, behind)
}

func (r *jetReplica) append(ctx context.Context, record []byte) error {
	_, err := r.publisher.Publish(ctx, topic, record)
	return err
}

func (r *jetReplica) stop() error { return r.Close() }
