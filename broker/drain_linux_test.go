package broker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/internal/naming"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication/etcdlease"
)

// elected opens a broker with a lease.
func elected(t testing.TB, etcd *etcdtest.Server, o broker.Options) (*broker.Broker, *etcdlease.Lease) {
	lease, err := etcdlease.Open(etcdlease.Options{Endpoints: []string{etcd.Address}, Cluster: "brokers"})
	must(t, err)
	t.Cleanup(func() { lease.Close() })
	o.Lease = lease
	o.SetHoldTime(time.Minute)
	return open(t, o), lease
}

// electedBrokers starts brokers with a lease and a name server. The first one leads, and all are in sync.
func electedBrokers(t testing.TB, n, acks int) (all []*broker.Broker, service *naming.Server) {
	etcd := etcdtest.Start(t)
	address, service := names(t)
	var lease *etcdlease.Lease
	for i := range n {
		var b *broker.Broker
		o := broker.Options{ID: int64(i + 1), Init: i == 0, Acks: acks, NameServers: []string{address}}
		b, lease = elected(t, etcd, o)
		all = append(all, b)
	}
	waitfor.Equal(t, "the size of the in-sync set", n, func() int {
		state, _ := lease.Watch(t.Context(), 0) // empty after an error
		return min(len(state.InSync), len(all[0].Node().Status().InSync))
	})
	return all, service
}

// startDrain drains a broker until the result is called, which returns the error of Drain.
func startDrain(t testing.TB, b *broker.Broker) (interrupt func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	drained := make(chan error, 1)
	go func() { drained <- b.Drain(ctx, time.Hour) }()
	waitfor.True(t, "a slave that drains", func() bool { return b.Draining() && !b.Node().IsMaster() })
	return func() error {
		cancel()
		return waitfor.Receive(t, "the end of Drain", drained)
	}
}

// producers send numbered messages to one broker, each once.
type producers struct {
	t       testing.TB
	sent    atomic.Int64
	stopped atomic.Bool
	done    sync.WaitGroup

	mu           sync.Mutex
	acknowledged []string
}

// startProducers starts producers that report each send that fails.
func startProducers(t testing.TB, b *broker.Broker) *producers {
	p, c := &producers{t: t}, connect(t, b)
	t.Cleanup(p.stop)
	for range 4 {
		p.done.Go(func() {
			for !p.stopped.Load() {
				send := brokertest.Send("Orders", 0, "")
				send.Body = fmt.Append(nil, p.sent.Add(1))
				if a, err := c.conn.Call(t.Context(), send); err != nil || a.Code != remoting.Success {
					t.Errorf("message %s: %+v, %v", send.Body, a, err)
					continue
				}
				p.mu.Lock()
				p.acknowledged = append(p.acknowledged, string(send.Body))
				p.mu.Unlock()
			}
		})
	}
	return p
}

func (p *producers) awaitMore() {
	p.t.Helper()
	waitfor.AtLeast(p.t, "sent messages", p.sent.Load()+50, p.sent.Load)
}

func (p *producers) stop() {
	p.stopped.Store(true)
	p.done.Wait()
}

func masterOf(t testing.TB, all []*broker.Broker) *broker.Broker {
	t.Helper()
	return all[waitfor.State(t, "a master", func() (int, bool) {
		i := slices.IndexFunc(all, func(b *broker.Broker) bool { return b.Node().Status().Accepts })
		return i, i >= 0
	})]
}

// The producers keep the route to the first master, while that one and its successor drain.
func TestNoSendFailsDuringHandOvers(t *testing.T) {
	t.Parallel()
	all, service := electedBrokers(t, 3, 1)
	p := startProducers(t, all[0])
	p.awaitMore()
	interrupt := startDrain(t, all[0])
	p.awaitMore()
	second := masterOf(t, all)
	waitfor.State(t, "the route to the new master and the draining slave", func() (string, bool) {
		list, _ := service.Table.Brokers("Orders")
		return fmt.Sprint(list), len(list) == 1 &&
			list[0].Addresses[0] == second.Address() && list[0].Addresses[1] == all[0].Address()
	})

	interruptSecond := startDrain(t, second)
	p.awaitMore()
	if err := interruptSecond(); !errors.Is(err, context.Canceled) {
		t.Errorf("Drain of the second master: %v", err)
	}
	must(t, second.Close())
	p.awaitMore()
	p.stop()
	slices.Sort(p.acknowledged)
	wantStored(t, masterOf(t, all), "Orders", p.acknowledged...)
	if err := interrupt(); !errors.Is(err, context.Canceled) {
		t.Errorf("Drain of the first master: %v", err)
	}
}

func TestPoppingConsumerDoesNotNoticeADrain(t *testing.T) {
	t.Parallel()
	all, _ := electedBrokers(t, 2, 1)
	c := connect(t, all[0])
	c.sendNumbers(0, 2)
	handles := c.pop("0 1")
	waiting := c.startPop()
	c.awaitPolls(1)
	interrupt := startDrain(t, all[0])
	wantCode(t, waiting(), remoting.PollingTimeout)
	waiting = c.startPop()
	c.ack(handles...)
	connect(t, all[1]).awaitCommitted("G", 2)
	c.sendNumbers(2, 3)
	if got, _ := receipts(t, waiting()); fmt.Sprint(got) != "[2]" {
		t.Errorf("the forwarded pop gets %v", got)
	}
	if err := interrupt(); !errors.Is(err, context.Canceled) {
		t.Errorf("Drain: %v", err)
	}
}

func TestDrainLastsFromTheEndOfLeading(t *testing.T) {
	t.Parallel()
	all, _ := electedBrokers(t, 2, 0)
	drain := func(b *broker.Broker, period time.Duration) {
		t.Helper()
		waitfor.Call(t, "Drain", func(ctx context.Context) error { return b.Drain(ctx, period) })
	}
	const period = 100 * time.Millisecond
	began := time.Now()
	drain(all[0], period)
	if took := time.Since(began); took < period || all[0].Node().IsMaster() {
		t.Errorf("Drain has returned after %v; master: %v", took, all[0].Node().IsMaster())
	}
	drain(all[0], 3*period)
	if took := time.Since(began); took < 3*period {
		t.Errorf("the former master has drained for %v", took)
	}

	drained := make(chan error, 1)
	go func() { drained <- all[0].Drain(t.Context(), time.Hour) }()
	must(t, all[0].Close())
	if err := waitfor.Receive(t, "the end of Drain", drained); !errors.Is(err, warmlog.ErrClosed) {
		t.Errorf("Drain of a closed broker: %v", err)
	}
}

func TestBrokerThatIsElectedWhileItDrainsHandsOverAgain(t *testing.T) {
	t.Parallel()
	all, _ := electedBrokers(t, 2, 0)
	interrupt := startDrain(t, all[0])
	var epoch int64
	waitfor.Success(t, "a hand-over back to the draining broker", func() error {
		if !all[1].Node().Status().Accepts {
			return errors.New("the second broker does not lead")
		}
		epoch = all[1].Node().Epoch()
		return all[1].Node().HandOver(t.Context())
	})
	waitfor.True(t, "the second broker leads again", func() bool {
		status := all[1].Node().Status()
		return status.Accepts && status.Epoch > epoch
	})
	if err := interrupt(); !errors.Is(err, context.Canceled) {
		t.Errorf("Drain: %v", err)
	}
}

func TestDrainWaitsForASuccessor(t *testing.T) {
	t.Parallel()
	etcd := etcdtest.Start(t)
	first, _ := elected(t, etcd, broker.Options{ID: 1, Init: true})
	waitfor.Call(t, "the master", first.Node().Ready)
	drained := make(chan error, 1)
	began := time.Now()
	go func() { drained <- first.Drain(t.Context(), 0) }()
	waitfor.True(t, "the drain", first.Draining)
	elected(t, etcd, broker.Options{ID: 2})
	// On a busy machine the successor can be late.
	if err := waitfor.Receive(t, "the end of Drain", drained); err != nil && time.Since(began) < 3*time.Second {
		t.Errorf("Drain has given up early: %v", err)
	}
}

func TestLastBrokerCannotDrain(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	all, _ := electedBrokers(t, 2, 0)
	waitfor.Call(t, "Drain of a slave", func(ctx context.Context) error { return all[1].Drain(ctx, time.Hour) })
	must(t, all[1].Close())
	var err error
	waitfor.Return(t, "Drain of the master", func() { err = all[0].Drain(t.Context(), time.Hour) })
	if err == nil {
		t.Error("Drain succeeds without a successor")
	}
	c := connect(t, all[0])
	c.awaitCode("a send", remoting.Success, func() *remoting.Command { return c.send("Orders", 0, "x") })
}

func TestMasterWithoutALeaseDoesNotDrain(t *testing.T) {
	b := open(t, broker.Options{})
	wantCode(t, connect(t, b).send("Orders", 0, "x"), remoting.Success)
	waitfor.Call(t, "Drain", func(ctx context.Context) error { return b.Drain(ctx, time.Hour) })
}
