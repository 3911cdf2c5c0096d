package broker_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/pagecache"
	"github.com/warmlog/warmlog/routing"
)

// Consumers of messages on disk are sent to slaves, but only to those that can serve them.
func TestColdReadsGoToUsableSlaves(t *testing.T) {
	t.Parallel()
	g := &group{t: t}
	o := g.options(t.TempDir(), 0)
	o.Store.Policy, o.Store.Memory = getmessage.Distance, pagecache.ThresholdOptions{Bytes: 1} // all messages count as on disk
	master := begin(t, o)
	defer func() { must(t, master.Close()) }()
	g.lead(master)
	c := connect(t, master)
	fill := func() {
		for i := range 40 {
			c.send("Orders", i%4, strings.Repeat("x", 10_000))
		}
		must(t, master.Store().Dispatch(context.Background()))
	}
	fill()
	// sent returns the ids of the brokers that several groups are sent to, for all queues.
	sent := func(groups string, offset int64, fields ...any) string {
		t.Helper()
		ids := map[int64]bool{}
		for i := range 40 {
			a := c.pull(fmt.Sprint(groups, i/4), "Orders", i%4, offset, 0, append(fields, "maxMsgNums", 1)...)
			ids[field(t, a, "suggestWhichBrokerId")] = true
		}
		return fmt.Sprint(slices.Sorted(maps.Keys(ids)))
	}
	expect := func(name, want, got string) {
		t.Helper()
		if got != want {
			t.Errorf("%s: consumers are sent to %s, want %s", name, got, want)
		}
	}
	for i := range 10 { // mqadmin updateSubGroup -w 7
		c.ask(remoting.UpdateAndCreateGroup, fmt.Sprintf(`{"groupName":"seven%d","whichBrokerWhenConsumeSlowly":7}`, i))
		c.ask(remoting.UpdateAndCreateGroup, fmt.Sprintf(`{"groupName":"home%d","whichBrokerWhenConsumeSlowly":0}`, i))
		c.ask(remoting.UpdateAndCreateGroup, fmt.Sprintf(`{"groupName":"two%d","whichBrokerWhenConsumeSlowly":2}`, i))
	}
	expect("no slave", "[0]", sent("any", 0))
	expect("no slave, and 7 is configured", "[0]", sent("seven", 0))

	one := g.begin(t.TempDir(), 1)
	defer func() { must(t, one.Close()) }()
	waitfor.Equal(t, "usable slaves", 1, master.UsableSlaves)
	expect("one slave", "[1]", sent("any", 0))
	expect("7 is configured, but does not exist", "[1]", sent("seven", 0))

	behind := &relay{to: g.ha.Load()}
	o = g.options(t.TempDir(), 2)
	o.Master = behind.listen(t)
	two := begin(t, o)
	defer func() { must(t, two.Close()) }()
	o = g.options(t.TempDir(), 7)
	o.Zone = "north"
	seven := begin(t, o)
	o = g.options(t.TempDir(), 9)
	o.NoSlaveRead = true
	nine := begin(t, o)
	defer func() { must(t, nine.Close()) }()
	waitfor.Equal(t, "usable slaves", 3, master.UsableSlaves)
	awaitVisible(t, nine, master)
	expect("all backlogs prefer one slave", "[1]", sent("any", 0))
	c.ask(remoting.UpdateAndCreateGroup, `{"groupName":"nine0","whichBrokerWhenConsumeSlowly":9}`)
	expect("9 must not be read", "[1]", sent("nine", 0))
	expect("7 is configured", "[7]", sent("seven", 0))
	expect("the master is configured", "[0]", sent("home", 0))
	expect("consumers in the north", "[7]", sent("any", 0, "__ZONE_NAME", "north"))
	expect("at the end", "[0]", sent("any", 10))

	there := connect(t, two)
	there.awaitMessage("any0", 0) // it has the topic
	behind.slow.Store(true)
	fill()
	// Broker 2 lacks these messages.
	waitfor.Equal(t, "the suggested brokers", "[1]", func() string { return sent("two", 12) })
	expect("2 has the messages", "[2]", sent("two", 0))
	_, end, err := two.Store().QueueBounds(context.Background(), "Orders", 0)
	must(t, err)
	if a := there.pull("any0", "Orders", 0, end, 100); a.Code == remoting.Success || field(t, a, "suggestWhichBrokerId") != 0 {
		t.Errorf("at the end of 2, which is far behind: %+v", a)
	}
	must(t, seven.Close())
	waitfor.Equal(t, "the broker in place of a dead one", "[1]", func() string { return sent("seven", 0) })
}

// relay forwards a replication link. If slow is set, the slave receives one byte every 100 ms.
type relay struct {
	to   *string
	slow atomic.Bool

	// If dropped is set, the master seems to hang after this number of answers on each connection. The relay calls
	// dropped for each later answer.
	answers int
	dropped func()
}

// listen returns the address of the relay, as the option Master of a slave. It forwards until the test ends.
func (r *relay) listen(t testing.TB) func() string {
	l := testport.Listen(t)
	ctx, stop := context.WithCancel(context.Background())
	var done sync.WaitGroup
	t.Cleanup(func() { stop(); _ = l.Close(); done.Wait() })
	done.Go(func() {
		for {
			slave, err := l.Accept()
			if err != nil {
				return // closed at the end of the test
			}
			master, err := net.Dial("tcp", *r.to)
			if err != nil {
				_ = slave.Close()
				continue
			}
			end := func() { _, _ = slave.Close(), master.Close() }
			context.AfterFunc(ctx, end)
			done.Go(func() { defer end(); r.pass(ctx, slave, master, false) })
			done.Go(func() { defer end(); r.pass(ctx, master, slave, true) })
		}
	})
	return func() string { return l.Addr().String() }
}

func (r *relay) pass(ctx context.Context, from, to net.Conn, down bool) {
	for b, count := make([]byte, 32<<10), 0; ; count++ {
		room := b
		if down && r.slow.Load() {
			room = b[:1]
			select {
			case <-time.After(100 * time.Millisecond):
			case <-ctx.Done():
			}
		}
		n, err := from.Read(room)
		hangs := down && r.dropped != nil && count >= r.answers
		if hangs && err == nil {
			r.dropped()
			continue
		}
		if _, failed := to.Write(b[:n]); err != nil || failed != nil {
			return
		}
	}
}

// A consumer at a slave waits for messages that the slave does not have yet, and returns to the master if the slave
// cannot serve it.
func TestPullFromLaggingSlave(t *testing.T) {
	t.Parallel() // mostly waits
	g := &group{t: t}
	master, one := g.begin(t.TempDir(), 0), g.begin(t.TempDir(), 1)
	defer func() { must(t, one.Close()) }()
	o := g.options(t.TempDir(), 2)
	o.NoSlaveRead = true
	closed := begin(t, o)
	defer func() { must(t, closed.Close()) }()
	c := connect(t, master)
	for range 2 {
		c.send("Orders", 0, "x")
	}
	there, shut := connect(t, one), connect(t, closed)
	follows(t, one, master)
	follows(t, closed, master)
	for _, row := range []struct {
		what        string
		at          client
		topic       string
		offset      int64
		alive, dead int32 // the code while there is a master, and without one
	}{
		{"its end", there, "Orders", 2, remoting.PullNotFound, remoting.PullNotFound},
		{"beyond its end", there, "Orders", 9, remoting.PullNotFound, remoting.PullNotFound},
		{"a message", there, "Orders", 0, remoting.Success, remoting.Success},
		{"an unknown topic", there, "Bills", 0, remoting.PullRetryImmediately, remoting.TopicNotExist},
		{"a slave that must not be read", shut, "Orders", 0, remoting.PullRetryImmediately, remoting.SystemBusy},
	} {
		a := row.at.pull("billing", row.topic, 0, row.offset, 0)
		if a.Code != row.alive || field(t, a, "suggestWhichBrokerId") != 0 || a.Code != remoting.Success && field(t, a, "nextBeginOffset") != row.offset {
			t.Errorf("%s, with a master: %+v", row.what, a)
		}
		defer func() {
			a := row.at.pull("billing", row.topic, 0, row.offset, 0)
			want := int64(0) // a consumer that gets no further tries the master
			if a.Code == remoting.Success {
				want = 1
			}
			failed := a.Code == remoting.TopicNotExist || a.Code == remoting.SystemBusy
			if a.Code != row.dead || !failed && field(t, a, "suggestWhichBrokerId") != want {
				t.Errorf("%s, without a master: %+v", row.what, a)
			}
		}()
	}
	began := time.Now()
	for range 2 { // like a consumer that cannot reach the master
		there.pull("billing", "Bills", 0, 0, 0)
	}
	if took := time.Since(began); took < time.Second {
		t.Error("a consumer without messages retries after ", took/2)
	}
	if a := there.pull("billing", "Orders", 0, 2, 300); a.Code != remoting.PullNotFound || time.Since(began) < 1300*time.Millisecond {
		t.Errorf("no long poll at the end of the slave: %+v", a)
	}
	must(t, master.Close())
	awaitDisconnected(t, one)
	awaitDisconnected(t, closed)
}

// A slave has deleted messages that its master may still have. A consumer that needs them waits for the master instead
// of skipping them.
func TestPullBelowMinimumOfSlave(t *testing.T) {
	t.Parallel()
	g, ctx := &group{t: t}, context.Background()
	master := g.begin(t.TempDir(), 0)
	o := g.options(t.TempDir(), 1)
	o.Store.Retention = warmlog.Retention{MaxBytes: 2 << 20}
	o.Store = storetest.ManualRetention(o.Store)
	slave := begin(t, o)
	defer func() { must(t, slave.Close()) }()
	c, there := connect(t, master), connect(t, slave)
	for range 80 {
		c.send("Orders", 0, strings.Repeat("x", 64<<10))
	}
	there.awaitMessage("billing", 79)
	_, err := slave.Store().Retain(ctx)
	must(t, err)
	check := func(state string, id int64) {
		t.Helper()
		a := there.pull("billing", "Orders", 0, 3, 0)
		if a.Code != remoting.PullRetryImmediately || field(t, a, "suggestWhichBrokerId") != id || field(t, a, "nextBeginOffset") != 3 || field(t, a, "minOffset") <= 3 {
			t.Errorf("%s: %+v", state, a)
		}
	}
	check("with a master", 0)
	must(t, master.Close())
	awaitDisconnected(t, slave)
	check("without a master", 0)
}

// A consumer reads as fast as messages arrive. Its distance from the end varies around the threshold from which on
// messages count as on disk. It must not alternate between master and slave.
func TestConsumersStayAtOneBroker(t *testing.T) {
	const memory, size, pulls = 25_000, 1000, 300
	g := &group{t: t}
	brokers := map[int64]*broker.Broker{}
	at := map[int64]client{}
	for id := range int64(2) {
		o := g.options(t.TempDir(), id)
		o.Store.Policy, o.Store.Memory = getmessage.Distance, pagecache.ThresholdOptions{Bytes: memory}
		brokers[id] = begin(t, o)
		defer func() { must(t, brokers[id].Close()) }()
		at[id] = connect(t, brokers[id])
		if id == 0 {
			g.lead(brokers[id])
		}
	}
	send := func(n int) {
		for range n {
			at[0].send("Orders", 0, strings.Repeat("x", size))
		}
		must(t, brokers[0].Store().Dispatch(context.Background()))
		awaitVisible(t, brokers[1], brokers[0])
		must(t, brokers[1].Store().Dispatch(context.Background()))
	}
	send(memory/size - 6)
	at[1].awaitMessage("billing", 0)
	var moves []string
	id, next := int64(0), int64(0)
	for i := range pulls {
		if i%6 == 0 {
			send(6)
		}
		a := at[id].pull("billing", "Orders", 0, next, 0, "maxMsgNums", 1)
		if a.Code != remoting.Success {
			t.Fatalf("pull %d at %d: %+v", i, id, a)
		}
		next = field(t, a, "nextBeginOffset")
		if to := field(t, a, "suggestWhichBrokerId"); to != id {
			id = to
			moves = append(moves, fmt.Sprintf("%d at pull %d", to, i))
		}
	}
	if len(moves) > 1 {
		t.Errorf("the consumer is sent to %v", moves)
	}
}

// With the policy Hybrid, a consumer of resident messages stays at the master at any distance from the end. With the
// policy Distance, it is sent to the slave. Only RocketMQ's rules also do that after a pull without a match.
func TestRoutingByPolicy(t *testing.T) {
	const (
		file = 100 // entries of a queue file: a pull ends there
		far  = 100 << 10
	)
	for _, by := range []struct {
		name   string
		policy getmessage.Policy
		rules  routing.Rules
		sent   [4]int64 // broker ids in the answers to the pulls below
	}{
		{"hybrid", getmessage.Hybrid, 0, [4]int64{0, 0, 0, 0}},
		{"distance", getmessage.Distance, 0, [4]int64{1, 0, 0, 0}},
		{"distance, with RocketMQ's rules", getmessage.Distance, routing.RocketMQ, [4]int64{1, 1, 0, 0}},
	} {
		t.Run(by.name, func(t *testing.T) {
			g := &group{t: t}
			o := g.options(t.TempDir(), 0)
			o.Rules, o.Store.Policy, o.Store.Memory = by.rules, by.policy, pagecache.ThresholdOptions{Bytes: far / 2}
			o.Store.QueueFileSize = 20 * file
			master := begin(t, o)
			defer func() { must(t, master.Close()) }()
			if p := master.Store().Prober(); by.policy == getmessage.Hybrid && !p.Known() {
				t.Skip("needs a file system that reports page residency:", p)
			}
			g.lead(master)
			slave := g.begin(t.TempDir(), 1)
			defer func() { must(t, slave.Close()) }()
			c := connect(t, master)
			for range file {
				c.send("Orders", 0, "x")
			}
			c.send("Orders", 0, strings.Repeat("x", far))
			c.send("Orders", 0, "last")
			must(t, master.Store().Dispatch(context.Background()))
			waitfor.Equal(t, "usable slaves", 1, master.UsableSlaves)
			storetest.LockFiles(t, master.Store().Dir())
			for i, pull := range []struct {
				name   string
				offset int64
				tag    string
				code   int32
			}{
				{"far behind", 0, "*", remoting.Success},
				{"far behind, nothing matches", 0, "none", remoting.PullRetryImmediately},
				{"the last message", file + 1, "*", remoting.Success},
				{"the end", file + 2, "*", remoting.PullNotFound},
			} {
				a := c.do(brokertest.Pull("billing", "Orders", 0, pull.offset, "subscription", pull.tag))
				if a.Code != pull.code || field(t, a, "suggestWhichBrokerId") != by.sent[i] {
					t.Errorf("%s: %+v, want broker %d", pull.name, a, by.sent[i])
				}
			}
		})
	}
}
