package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	loopback = "127.0.0.1"
	// jetPrefetch is the number of records that a stream consumer requests ahead, and acknowledges together.
	jetPrefetch = 500
)

var jetStreamConfig = jetstream.StreamConfig{Name: topic, Storage: jetstream.FileStorage, Replicas: replicas}

// jetCluster is a cluster of three servers with one stream. Each client connects to the leader of the stream or the
// consumer that it uses, so that no call is forwarded.
type jetCluster struct {
	ctx       context.Context
	syncs     bool // a server syncs each record before it confirms it, which is not its default
	servers   []*server.Server
	conns     []*nats.Conn
	publisher jetstream.JetStream
}

func openJetCluster(ctx context.Context, p clusterPlace) (cluster, error) {
	c := &jetCluster{ctx: ctx, syncs: true}
	if err := c.start(p); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *jetCluster) start(p clusterPlace) error {
	for i := range replicas {
		if err := c.startServer(p.replica(i)); err != nil {
			return err
		}
	}
	return c.createStream()
}

// startServer adds a server, which listens for the other servers at its address, and connects to theirs.
func (c *jetCluster) startServer(p replicaPlace) error {
	own, err := netip.ParseAddrPort(p.Addresses[p.Index])
	if err != nil {
		return err
	}
	name := fmt.Sprint("server", p.Index)
	s, err := server.NewServer(&server.Options{
		ServerName: name, Host: loopback, Port: server.RANDOM_PORT, NoLog: true, NoSigs: true,
		JetStream: true, StoreDir: p.Dir, SyncAlways: c.syncs,
		Cluster: server.ClusterOpts{Name: "bench", Host: loopback, Port: int(own.Port())},
		Routes:  server.RoutesFromStr("nats://" + strings.Join(p.Addresses, ",nats://")),
	})
	if err != nil {
		return err
	}
	c.servers = append(c.servers, s)
	if err := startJetServer(c.ctx, s); err != nil {
		return fmt.Errorf("%s does not accept connections: %w", name, err)
	}
	return nil
}

// startJetServer starts a server, and waits until it listens.
func startJetServer(ctx context.Context, s *server.Server) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	s.SetLogger(jetFailures(fail), false, false)
	s.Start()
	for !s.ReadyForConnections(50 * time.Millisecond) {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

// jetFailures is a logger that passes on fatal errors. A server reports only in its log why it cannot start.
type jetFailures func(error)

func (f jetFailures) Fatalf(format string, v ...any) { f(fmt.Errorf(format, v...)) }
func (jetFailures) Errorf(string, ...any)            {}
func (jetFailures) Warnf(string, ...any)             {}
func (jetFailures) Noticef(string, ...any)           {}
func (jetFailures) Debugf(string, ...any)            {}
func (jetFailures) Tracef(string, ...any)            {}

func (c *jetCluster) createStream() error {
	admin, err := c.connect(func(s *server.Server) bool { return len(s.JetStreamClusterPeers()) == replicas })
	if err != nil {
		return err
	}
	if _, err := admin.CreateStream(c.ctx, jetStreamConfig); err != nil {
		return err
	}
	c.publisher, err = c.connect(func(s *server.Server) bool {
		return s.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, topic)
	})
	return err
}

// connect waits until a server is a leader, and returns a new client of it.
func (c *jetCluster) connect(leads func(*server.Server) bool) (jetstream.JetStream, error) {
	leader, err := awaitLeader(c.ctx, c.servers, leads)
	if err != nil {
		return nil, err
	}
	conn, err := nats.Connect(leader.ClientURL(), nats.InProcessServer(leader))
	if err != nil {
		return nil, err
	}
	c.conns = append(c.conns, conn)
	return jetstream.New(conn)
}

// append waits for the future of PublishAsync, which is faster than Publish when many goroutines call it.
func (c *jetCluster) append(record []byte) error {
	future, err := c.publisher.PublishAsync(topic, record)
	if err != nil {
		return err
	}
	return c.await(future)
}

func (c *jetCluster) await(future jetstream.PubAckFuture) error {
	_, err := c.awaitSequence(future)
	return err
}

// awaitSequence returns the number that a record has got in its stream.
func (c *jetCluster) awaitSequence(future jetstream.PubAckFuture) (int64, error) {
	select {
	case ack := <-future.Ok():
		return int64(ack.Sequence), nil
	case err := <-future.Err():
		return 0, err
	case <-c.ctx.Done():
		return 0, c.ctx.Err()
	}
}

func (c *jetCluster) stored() (counts [replicas]int, err error) {
	for i, s := range c.servers {
		info, err := s.Jsz(nil)
		if err != nil {
			return counts, err
		}
		counts[i] = int(info.Messages)
	}
	return counts, nil
}

// createConsumer creates a durable pull consumer, which has the replicas of the stream.
func (c *jetCluster) createConsumer(acks jetstream.AckPolicy) (jetstream.Consumer, error) {
	config := jetstream.ConsumerConfig{Durable: groupName, AckPolicy: acks, MaxAckPending: -1}
	if _, err := c.publisher.CreateConsumer(c.ctx, topic, config); err != nil {
		return nil, err
	}
	client, err := c.connect(func(s *server.Server) bool {
		return s.JetStreamIsConsumerLeader(server.DEFAULT_GLOBAL_ACCOUNT, topic, groupName)
	})
	if err != nil {
		return nil, err
	}
	return client.Consumer(c.ctx, topic, groupName)
}

func (c *jetCluster) consumer() (func(int, func([]byte)) error, error) {
	consumer, err := c.createConsumer(jetstream.AckAllPolicy)
	return func(n int, visit func([]byte)) error {
		messages, err := consumer.Messages(jetstream.PullMaxMessages(jetPrefetch))
		if err != nil {
			return err
		}
		defer messages.Stop()
		defer context.AfterFunc(c.ctx, messages.Stop)()
		for left := n - 1; left >= 0; left-- {
			m, err := messages.Next()
			if err != nil {
				return err
			}
			visit(m.Data())
			if left%jetPrefetch == 0 {
				if err := m.Ack(); err != nil {
					return err
				}
			}
		}
		return nil
	}, err
}

func (c *jetCluster) workQueue() (workQueue, error) {
	consumer, err := c.createConsumer(jetstream.AckExplicitPolicy)
	return jetQueue{c.ctx, consumer}, err
}

func (c *jetCluster) Close() error {
	for _, conn := range c.conns {
		conn.Close()
	}
	for _, s := range c.servers {
		s.Shutdown()
		s.WaitForShutdown()
	}
	return nil
}

type jetQueue struct {
	ctx      context.Context
	consumer jetstream.Consumer
}

func (q jetQueue) worker() (func(func([]byte)) error, error) {
	messages, err := q.consumer.Messages(jetstream.PullMaxMessages(1))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(q.ctx, messages.Stop)
	return func(visit func([]byte)) error {
		m, err := messages.Next()
		if err != nil {
			return err
		}
		visit(m.Data())
		return m.DoubleAck(q.ctx)
	}, nil
}

func (q jetQueue) unacknowledged() (int, error) {
	info, err := q.consumer.Info(q.ctx)
	if err != nil {
		return 0, err
	}
	return info.NumAckPending + int(info.NumPending), nil
}
