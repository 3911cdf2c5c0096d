package broker_test

import (
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// awaitAccepts waits until a master accepts messages, or refuses them.
func awaitAccepts(t testing.TB, master *broker.Broker, want bool) {
	t.Helper()
	waitfor.Equal(t, "whether the master accepts messages", want, func() bool { return master.Node().Status().Accepts })
}

// awaitConfirmed waits until a slave shows the whole log of its master.
func awaitConfirmed(t testing.TB, slave, master *broker.Broker) {
	t.Helper()
	waitfor.Equal(t, "the lag of the slave", 0, func() int64 {
		return master.Store().Stats().Written - slave.Store().Stats().Visible
	})
}

// popInEachWay uses all requests of pops on the messages 0 to 3. The new group G is left with 1, which is available.
func (c client) popInEachWay() {
	c.t.Helper()
	c.popWithoutOrder()
	ordered := []any{"consumerGroup", "Ordered", "order", true, "maxMsgNums", 1}
	first := c.pop("0", ordered...)
	c.pop("", ordered...)
	c.ack(append(first[0], "consumerGroup", "Ordered"))
	c.pop("1", ordered...)
}

// popWithoutOrder is the part of popInEachWay that never waits for a slave.
func (c client) popWithoutOrder() {
	c.t.Helper()
	handles := c.pop("0 1 2", "maxMsgNums", 3)
	c.ack(handles[0])
	token := field(c.t, c.popAsk(remoting.PopMessage), "reviveQid")
	batch := fmt.Sprintf(`{"acks":[{"c":"G","t":"Orders","q":0,"rq":%d,"so":3,"b":"AQ=="}]}`, token)
	c.succeeds(c.ask(remoting.BatchAckMessage, batch))
	c.popWant(remoting.Success, remoting.ChangeInvisibleTime, append(handles[2], "invisibleTime", 50)...)
	c.ack(c.pop("2+", "pollTime", 60_000)...)
	c.popWant(remoting.Success, remoting.ChangeInvisibleTime, append(handles[1], "invisibleTime", 0)...)

	moved := []any{"consumerGroup", "Moved", "queueId", 0, "maxMsgNums", 1}
	c.pop("0", moved...)
	c.popWant(remoting.Success, remoting.UpdateConsumerOffset, append(moved, "commitOffset", 3)...)
	c.pop("3", moved...)
}

// The state of the pops outlasts a restart of the master, and reaches the slave when that returns.
func TestPopsContinueWithoutSlave(t *testing.T) {
	t.Parallel()
	g := &group{t: t}
	masterOptions, slaveOptions := g.options(t.TempDir(), 0), g.options(t.TempDir(), 1)
	masterOptions.Acks = 1
	hours := hourClock(&slaveOptions)
	master, slave := begin(t, masterOptions), begin(t, slaveOptions)
	defer func() { must(t, master.Close()) }()
	g.lead(master)
	awaitAccepts(t, master, true)
	c := connect(t, master)
	c.sendNumbers(0, 4)
	must(t, slave.Close())
	awaitAccepts(t, master, false)
	c.popInEachWay()

	must(t, master.Close())
	master = begin(t, masterOptions)
	g.lead(master)
	c = connect(t, master)
	c.awaitCode("a message", remoting.Success, func() *remoting.Command {
		return c.popAsk(remoting.PeekMessage, "consumerGroup", "Other")
	})
	c.pop("1+")

	slave = open(t, slaveOptions)
	awaitAccepts(t, master, true)
	awaitConfirmed(t, slave, master)
	must(t, master.Close())
	must(t, slave.Promote(t.Context(), true))
	next := connect(t, slave)
	next.awaitCode("no message", remoting.PollingTimeout, func() *remoting.Command {
		return next.popAsk(remoting.PopMessage)
	})
	hours.Add(2)
	next.pop("1++")
}

// valve is a path to a master that can stop the answers of its slave.
type valve struct {
	sync.Mutex // held while nothing reaches the master
	address    string
}

func newValve(t *testing.T, target string) *valve {
	l := testport.Listen(t)
	v := &valve{address: l.Addr().String()}
	var copying sync.WaitGroup
	pipe := func(to io.Writer, from, other net.Conn) {
		_, _ = io.Copy(to, from) // until one side closes
		_, _ = from.Close(), other.Close()
	}
	copying.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			if out, err := net.Dial("tcp", target); err != nil {
				_ = in.Close()
			} else {
				copying.Go(func() { pipe(valveWriter{v, out}, in, out) })
				copying.Go(func() { pipe(in, out, in) })
			}
		}
	})
	t.Cleanup(func() {
		must(t, l.Close())
		copying.Wait()
	})
	return v
}

type valveWriter struct {
	*valve
	to net.Conn
}

func (w valveWriter) Write(b []byte) (int, error) {
	w.Lock()
	defer w.Unlock()
	return w.to.Write(b)
}

func TestOnlyAnOrderedPopWaitsForItsSlave(t *testing.T) {
	t.Parallel()
	master := open(t, broker.Options{Acks: 1})
	path := newValve(t, master.Node().Address().String())
	open(t, broker.Options{ID: 1, Master: func() string { return path.address }})
	awaitAccepts(t, master, true)
	c := connect(t, master)
	c.sendNumbers(0, 4)
	ordered := []any{"consumerGroup", "Ordered", "order", true, "maxMsgNums", 1}
	c.ack(append(c.pop("0", ordered...)[0], "consumerGroup", "Ordered"))
	c.pop("0", "maxMsgNums", 1)

	path.Lock()
	defer path.Unlock()
	c.pop("1", "maxMsgNums", 1)
	if late := master.Node().Status().Counters.Late; late > 0 {
		t.Errorf("a pop has waited for the slave %d times", late)
	}
	a := c.popAsk(remoting.PopMessage, append(ordered, "invisibleTime", 1)...)
	if a.Code == remoting.Success || len(a.Body) > 0 {
		t.Errorf("an ordered pop is answered without the slave: %+v", a)
	}
}

// A slave that hangs still counts. The progress of a group must not pass a dead letter that it has not confirmed.
func TestPopsContinueWhileSlaveHangs(t *testing.T) {
	t.Parallel()
	master := open(t, broker.Options{Acks: 1})
	path := newValve(t, master.Node().Address().String())
	slave := open(t, broker.Options{ID: 1, Master: func() string { return path.address }})
	awaitAccepts(t, master, true)
	c := connect(t, master)
	c.sendNumbers(0, 4)
	strict := `{"groupName":"Strict","retryMaxTimes":0,"consumeEnable":true}`
	c.succeeds(c.ask(remoting.UpdateAndCreateGroup, strict))
	poison := []any{"consumerGroup", "Strict", "maxMsgNums", 1}
	c.popWant(remoting.Success, remoting.ChangeInvisibleTime,
		append(c.pop("0", poison...)[0], "consumerGroup", "Strict", "invisibleTime", 0)...)

	path.Lock()
	resume := sync.OnceFunc(path.Unlock)
	defer resume()
	c.pop("1", poison...)
	if at := c.committed("Strict", "Orders", 0); at != 0 {
		t.Errorf("the progress is %d, although a fail-over can lose the dead letter", at)
	}
	c.popInEachWay()

	resume()
	awaitConfirmed(t, slave, master)
	waitfor.Equal(t, "the progress after the dead letter", 1, func() int64 {
		c.popAsk(remoting.PopMessage, poison...)
		return c.committed("Strict", "Orders", 0)
	})
}

// A script creates its groups directly after it has started the brokers. The slave connects a moment later.
func TestChangeOfSettingsWaitsForConnectingSlave(t *testing.T) {
	t.Parallel()
	master := open(t, broker.Options{Acks: 1})
	waitfor.Call(t, "a ready master", master.Node().Ready)
	path := newValve(t, master.Node().Address().String())
	path.Lock()
	open(t, broker.Options{ID: 1, Master: func() string { return path.address }})
	began := time.Now()
	time.AfterFunc(100*time.Millisecond, path.Unlock)
	a := connect(t, master).ask(remoting.UpdateAndCreateGroup, `{"groupName":"G"}`)
	if a.Code != remoting.Success && time.Since(began) < time.Second { // on a slow machine it may give up later
		t.Errorf("the change is refused at once: %+v", a)
	}
}
