package main

import (
	"context"
	"fmt"
	"net/netip"
	"runtime/debug"
	"strconv"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// jetStreamHeap is the soft limit of the server's heap, in bytes. The server caches blocks of messages there, and the
// Go runtime does not know the limit of the memory group.
const jetStreamHeap = 1000 << 20

func jetStreamCommand(_ context.Context, s site) ([]string, error) {
	return self(natsRole, s.address.String(), s.data)
}

// serveJetStream runs a NATS server with default settings.
func serveJetStream(args []string) error {
	if len(args) != 2 {
		return fmt.Errorf("%s needs an address and a directory, but has %q", natsRole, args)
	}
	address, err := netip.ParseAddrPort(args[0])
	if err != nil {
		return err
	}
	debug.SetMemoryLimit(jetStreamHeap)
	s, err := server.NewServer(&server.Options{
		Host: address.Addr().String(), Port: int(address.Port()), JetStream: true, StoreDir: args[1],
	})
	if err != nil {
		return err
	}
	s.ConfigureLogger()
	s.Start()
	s.WaitForShutdown()
	return nil
}

// jetStreamClient has a stream for each topic, and a subject for each queue.
type jetStreamClient struct {
	address string
	streams jetstream.JetStream
}

func connectJetStream(address string) (jetstream.JetStream, error) {
	conn, err := nats.Connect("nats://"+address, nats.NoReconnect())
	if err != nil {
		return nil, err
	}
	// The default timeout would turn a send that takes 5 s into a failure.
	return jetstream.New(conn, jetstream.WithDefaultTimeout(patience))
}

func dialJetStream(_ context.Context, sites []site) (client, error) {
	address := sites[0].address.String()
	streams, err := connectJetStream(address)
	return jetStreamClient{address, streams}, err
}

func (c jetStreamClient) close() { c.streams.Conn().Close() }

func (c jetStreamClient) createTopic(ctx context.Context, topic string) error {
	_, err := c.streams.CreateStream(ctx, jetstream.StreamConfig{Name: topic, Subjects: []string{topic + ".*"}})
	return err
}

func (c jetStreamClient) send(ctx context.Context, topic string, queue int, body []byte) error {
	_, err := c.streams.Publish(ctx, topic+"."+strconv.Itoa(queue), body)
	return err
}

// stopGroup does nothing, because consumers have no effect on how such a stream stores messages.
func (jetStreamClient) stopGroup(context.Context, string, []string) error { return nil }

// consume uses ordered consumers, which spares JetStream the acknowledgements.
func (c jetStreamClient) consume(ctx context.Context, _ string, topics []string, use func([]byte)) error {
	streams, err := connectJetStream(c.address)
	if err != nil {
		return err
	}
	defer streams.Conn().Close()
	for _, topic := range topics {
		consumer, err := streams.OrderedConsumer(ctx, topic, jetstream.OrderedConsumerConfig{})
		if err != nil {
			return fmt.Errorf("%s: %w", topic, err)
		}
		consuming, err := consumer.Consume(func(m jetstream.Msg) { use(m.Data()) })
		if err != nil {
			return fmt.Errorf("%s: %w", topic, err)
		}
		defer consuming.Stop()
	}
	<-ctx.Done()
	return ctx.Err()
}
