package cluster_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

const (
	producers     = 4 // concurrent calls
	maxBody       = 1000
	sendPause     = 3 * time.Millisecond
	clientPause   = 20 * time.Millisecond // after an error, or without a new message
	watchInterval = 200 * time.Millisecond

	commitInterval = time.Second // of progress that does not change; 5 s in RocketMQ's clients
)

// fork returns a client on the same host with its own connections.
func (k *client) fork() *client {
	return &client{host: k.host, names: slices.Clone(k.names), conns: map[string]*remoting.Conn{}}
}

// startClients starts a producer, a consumer, and a watch of the nodes' roles. The consumer restarts when restart is
// set.
func (c *cluster) startClients() (producer, consumer *client, restart *atomic.Bool) {
	producer, consumer = c.newClient("producer"), c.newClient("consumer")
	for range producers {
		c.background(func(stopped func() bool) { c.produce(producer.fork(), stopped) })
	}
	restart = new(atomic.Bool)
	c.background(func(stopped func() bool) { c.consume(consumer, restart, stopped) })
	for _, n := range c.nodes {
		c.background(func(stopped func() bool) { c.watch(n, stopped) })
	}
	return producer, consumer, restart
}

// produce sends messages with increasing numbers to the leader. It never repeats one.
func (c *cluster) produce(k *client, stopped func() bool) {
	defer k.close()
	for !stopped() {
		leader, there := k.brokers[0]
		if !there {
			_ = k.route() // is repeated
			time.Sleep(clientPause)
			leader, there = k.brokers[0]
		}
		if !there {
			continue
		}
		from := c.history.now()
		e := k.send(leader, int(c.numbers.Add(1)), rand.IntN(queues), int(c.minBody.Load())+rand.IntN(maxBody))
		e.from, e.node = from, c.nameOf(e.node)
		c.history.add(e)
		if e.outcome == acknowledged {
			c.acknowledged.Add(1)
		} else {
			k.brokers = nil
			time.Sleep(clientPause)
		}
		time.Sleep(sendPause)
	}
}

// consumer is a member of a consumer group that has all queues.
type consumer struct {
	*client
	c      *cluster
	queues [queues]struct {
		begun bool
		next  int64     // offset to continue at
		from  int64     // id of the broker to read from
		saved int64     // offset that was committed last
		at    time.Time // of that commit
	}
}

// consume receives messages until it is stopped. After a restart it continues at the progress that the brokers have.
func (c *cluster) consume(k *client, restart *atomic.Bool, stopped func() bool) {
	r := consumer{client: k, c: c}
	defer k.close()
	for !stopped() {
		if restart.Swap(false) {
			for queue := range r.queues {
				r.queues[queue].begun = false
			}
		}
		idle := true
		for queue := range r.queues {
			n, err := r.advance(queue)
			if err != nil {
				_ = k.route() // is repeated
			}
			idle = idle && n == 0
		}
		if idle {
			time.Sleep(clientPause)
		}
	}
}

// advance receives messages of a queue, and commits the progress. It returns the number of messages.
func (r *consumer) advance(queue int) (n int, err error) {
	q := &r.queues[queue]
	if !q.begun {
		return 0, r.begin(queue)
	}
	if n, err = r.pull(queue); err == nil && (q.next != q.saved || time.Since(q.at) > commitInterval) {
		err = r.save(queue)
	}
	return n, err
}

// broker returns the address of a broker, or of another one if the route does not have it.
func (r *consumer) broker(id int64) (string, error) {
	if address, there := r.brokers[id]; there {
		return address, nil
	}
	for _, id := range slices.Sorted(maps.Keys(r.brokers)) {
		return r.brokers[id], nil
	}
	return "", errors.New("the route has no broker")
}

// begin asks for the progress of the group in a queue.
func (r *consumer) begin(queue int) error {
	address, err := r.broker(0)
	if err != nil {
		return err
	}
	if err := r.heartbeat(address); err != nil {
		return err
	}
	from := r.c.history.now()
	offset, err := r.progress(address, queue)
	if err != nil {
		return err
	}
	r.c.history.add(event{kind: progress, from: from, node: r.c.nameOf(address), place: place{queue, offset}})
	q := &r.queues[queue]
	q.begun, q.next, q.from = true, offset, 0
	return nil
}

func (r *consumer) pull(queue int) (n int, err error) {
	q := &r.queues[queue]
	address, err := r.broker(q.from)
	if err != nil {
		return 0, err
	}
	from, node := r.c.history.now(), r.c.nameOf(address)
	p, err := r.client.pull(address, queue, q.next)
	if err != nil {
		q.from = 0
		if leader, _ := r.broker(0); leader == address { // the leader is in the route, and does not answer
			for id := range r.brokers {
				q.from = max(q.from, id)
			}
		}
		return 0, err
	}
	for i, number := range p.numbers {
		r.c.history.add(event{kind: read, from: from, node: node, place: place{queue, p.offsets[i]}, number: number})
	}
	q.next, q.from = p.next, p.broker
	return len(p.numbers), nil
}

// save commits the progress of a queue at the leader, or at another node if the route has no leader.
func (r *consumer) save(queue int) error {
	address, err := r.broker(0)
	if err != nil {
		return err
	}
	q := &r.queues[queue]
	e := event{kind: commit, from: r.c.history.now(), node: r.c.nameOf(address), place: place{queue, q.next}}
	err = r.commit(address, queue, q.next)
	if err == nil {
		q.saved, q.at = q.next, time.Now()
	} else {
		e.text = err.Error()
	}
	r.c.history.add(e)
	return err
}

// watch records the role of a node.
func (c *cluster) watch(n *node, stopped func() bool) {
	k := c.operator.fork()
	defer k.close()
	for ; !stopped(); time.Sleep(watchInterval) {
		from := c.history.now()
		if s, err := k.state(n.address()); err == nil {
			c.history.add(event{kind: role, from: from, node: n.name, epoch: s.epoch, leads: s.leads})
		}
	}
}

// finish ends the workload when all nodes have all messages and the progress of the consumer, and checks the history.
// The caller has removed all faults.
func (c *cluster) finish() {
	c.t.Helper()
	c.accepts(1)
	for _, stop := range c.stops[:producers] {
		stop()
	}
	waitfor.Success(c.t, "all nodes are equal", c.whole)
	waitfor.Success(c.t, "all nodes have the progress of the consumer", c.consumed)
	for _, n := range c.nodes {
		waitfor.Success(c.t, n.name+" has the archive", func() error { return c.operator.archived(n.address()) })
	}
	c.stopClients()
	c.operator.limit = time.Minute // the next calls are not repeated
	var nodes []contents
	for _, n := range c.nodes {
		one, err := c.contents(n)
		must(c.t, err)
		nodes = append(nodes, one)
	}
	c.checked = true
	events := c.history.all()
	c.t.Log(summary(events))
	if found := check(events, nodes); len(found) > 0 {
		c.t.Error(describe(found, events))
	}
}

// accepts waits until so many more messages are acknowledged.
func (c *cluster) accepts(more int64) {
	c.t.Helper()
	goal := c.acknowledged.Load() + more
	waitfor.Success(c.t, "messages are acknowledged", func() error {
		if missing := goal - c.acknowledged.Load(); missing > 0 {
			return fmt.Errorf("%d are not", missing)
		}
		return nil
	})
}

// consumed returns which queue the consumer has not read to its end, as each node knows it.
func (c *cluster) consumed() error {
	for queue := range queues {
		for _, n := range c.nodes {
			a, err := c.operator.call(n.address(), brokertest.QueueEnd(topic, queue))
			if err != nil {
				return fmt.Errorf("%s: %w", n.name, err)
			}
			got, err := c.operator.progress(n.address(), queue)
			if err != nil {
				return fmt.Errorf("%s: %w", n.name, err)
			}
			if end := field(a, "offset"); got != end {
				return fmt.Errorf("progress of queue %d at %s is %d, the queue ends at %d", queue, n.name, got, end)
			}
		}
	}
	return nil
}

// contents reads all messages of a node.
func (c *cluster) contents(n *node) (contents, error) {
	all := contents{n.name, map[int][]int{}}
	for queue := range queues {
		a, err := c.operator.call(n.address(), brokertest.QueueEnd(topic, queue))
		if err := succeeds(a, err); err != nil {
			return all, fmt.Errorf("%s: %w", n.name, err)
		}
		for next, end := int64(0), field(a, "offset"); next < end; {
			p, err := c.operator.pull(n.address(), queue, next)
			if err != nil || len(p.numbers) == 0 || p.offsets[0] != next {
				return all, fmt.Errorf("%s returns %+v for queue %d offset %d of %d: %w", n.name, p, queue, next, end, err)
			}
			all.queues[queue] = append(all.queues[queue], p.numbers...)
			next += int64(len(p.numbers))
		}
	}
	return all, nil
}

// unfinished returns what is wrong with a cluster that did not become whole: losses and split leaders.
func (c *cluster) unfinished() string {
	var nodes []contents
	for _, n := range c.nodes {
		if one, err := c.contents(n); err == nil && len(nodes) == 0 {
			nodes = append(nodes, one)
		}
	}
	if len(nodes) == 0 {
		return "no node returns its messages\n"
	}
	events := c.history.all()
	found := slices.DeleteFunc(check(events, nodes), func(v violation) bool { return v.promise == deliversAll })
	return fmt.Sprintf("compared with %s:\n%s", nodes[0].node, describe(found, events))
}
