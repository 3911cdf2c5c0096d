package broker_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// stopSource stops the slave once the master has its report, and waits for the condition.
func (p *unevenPair) stopSource(t *testing.T) {
	q, _ := parts.Of(p.master.Store()).Queues.Find("Orders", 0)
	waitfor.True(t, "the report", func() bool {
		b, err := q.Beginning(t.Context())
		return err == nil && b.IsReported && len(b.Older) > 0
	})
	must(t, p.slave.Close())
	waitfor.True(t, "the condition", func() bool {
		err := p.master.Store().Health()
		return err != nil && strings.Contains(err.Error(), router.BrokerName(1))
	})
}

func (p *unevenPair) ask(code int32, fields ...any) *remoting.Command {
	return p.atMaster.ask(code, "", append(fields, "topic", "Orders", "queueId", 0)...)
}

func (p *unevenPair) awaitRetry(t *testing.T) {
	waitfor.True(t, "the retry", func() bool {
		a := p.atMaster.do(brokertest.QueueEnd("%RETRY%G", 0))
		return field(t, a, "offset") > 0
	})
}

func TestRequestsThatNameAMessageOfTheHistory(t *testing.T) {
	t.Parallel()
	p := newUnevenPair(t, false)
	wantCode(t, p.atMaster.sendBack(p.old), remoting.Success)
	p.awaitRetry(t)
	view := func(offset int64) *remoting.Command { return p.ask(remoting.ViewMessageByID, "offset", offset) }
	if a := view(offsetOf(t, p.old)); a.Code != remoting.Success || !strings.Contains(string(a.Body), "old") {
		t.Errorf("the message by its id: %d, %s", a.Code, a.Remark)
	}
	for _, wrong := range []int64{-1, offsetOf(t, p.old) + 1} {
		wantCode(t, view(wrong), remoting.SystemError)
	}
	a := p.ask(remoting.QueryMessage, "key", "k", "maxNum", 1, "beginTimestamp", 0, "endTimestamp", 0)
	if a.Code != remoting.QueryNotFound || !strings.Contains(a.Remark, "has not seen") {
		t.Errorf("the search by key: %d, %s", a.Code, a.Remark)
	}
	stats := string(p.ask(remoting.GetTopicStatsInfo).Body)
	if !strings.Contains(stats, `"maxOffset":6,"minOffset":0`) {
		t.Errorf("the statistics are %s", stats)
	}
	p.atMaster.trim("Orders", `"queue":0,"below":2`)
	wantCode(t, view(offsetOf(t, p.old)), remoting.SystemError)
}

// RocketMQ's Go client commits the message after any answer.
func TestReturnedMessageGetsNoAnswerWhileItsSourceIsAbsent(t *testing.T) {
	t.Parallel()
	p := newUnevenPair(t, false)
	p.stopSource(t)
	conn := brokertest.Dial(t, p.master.Address())
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // as that client
	defer cancel()
	back := brokertest.SendBack("G", offsetOf(t, p.old), 1)
	if a, err := conn.Call(ctx, back); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("the broker answers %+v, %v", a, err)
	}
	p.atMaster.succeeds(p.atMaster.send("Orders", 0, "newer"))
	open(t, p.ofSlave)
	p.awaitRetry(t)
}

func TestAnswersThatNeedAnAbsentSourceFailAndChangeNothing(t *testing.T) {
	t.Parallel()
	p := newUnevenPair(t, false)
	p.atMaster.consumer("billing", "Orders")
	p.atMaster.commit("billing", "Orders", 0, 3)
	p.stopSource(t)
	for name, a := range map[string]*remoting.Command{
		"search by time": p.ask(remoting.SearchOffsetByTimestamp, "timestamp", 0),
		"earliest time":  p.ask(remoting.GetEarliestStoreTime),
		"reset":          p.ask(remoting.ResetOffset, "group", "billing", "timestamp", 0),
		"new group":      p.ask(remoting.QueryConsumerOffset, "consumerGroup", "new"),
		"message by id":  p.ask(remoting.ViewMessageByID, "offset", offsetOf(t, p.old)),
	} {
		if a.Code != remoting.SystemError || !strings.Contains(a.Remark, router.BrokerName(1)) {
			t.Errorf("%s: %d, %s", name, a.Code, a.Remark)
		}
	}
	if a := p.atMaster.askTrim("Orders", `"queue":0,"before":1`); !strings.Contains(string(a.Body), "does not answer") {
		t.Errorf("a trim by time: %s", a.Body)
	}
	if got := p.atMaster.committed("billing", "Orders", 0); got != 3 {
		t.Errorf("the group is at %d", got)
	}

	// These need no source.
	wantCode(t, p.ask(remoting.ResetOffset, "group", "billing", "timestamp", -1, "offset", 1), remoting.Success)
	p.atMaster.awaitCommitted("billing", 1)
	if r := p.atMaster.trim("Orders", `"queue":0,"below":2`); r.Trimmed() != 2 || r.Failure != "" {
		t.Errorf("a trim by offset: %+v", r)
	}
	if got := field(t, p.ask(remoting.GetMinOffset), "offset"); got != 2 {
		t.Errorf("the queue begins at %d", got)
	}
}

func TestSearchesOpenNoConnectionToTheSlave(t *testing.T) {
	t.Parallel()
	p := newUnevenPair(t, false, func(o *broker.Options) { o.Remoting.MaxConns = 1 }) // that of the test
	for range 20 {
		if a := p.ask(remoting.SearchOffsetByTimestamp, "timestamp", p.third); field(t, a, "offset") != 2 {
			t.Fatalf("the search: %v, %s", a.Fields, a.Remark)
		}
	}
	if refused := p.slave.RefusedConnections(); refused > 0 {
		t.Errorf("the slave has got %d further connections", refused)
	}
}

// The group has its first offset in queue 0. Its consumers reach the other queues only after their messages have left
// the master.
func TestNewGroupGetsTheLaterMessagesOfTheHistory(t *testing.T) {
	t.Parallel()
	const earlier, later, both, empty = 1, 2, 3, 4
	g := &group{t: t}
	o := withSmallMemory(g.options(t.TempDir(), 0))
	o.Store.Retention = warmlog.Retention{MaxBytes: 2 << 20}
	o.Store = storetest.ManualRetention(o.Store)
	master := open(t, o)
	g.lead(master)
	slave := open(t, g.options(t.TempDir(), 1))
	follows(t, slave, master)
	c := connect(t, master)
	begins := func(name string) {
		c.consumer(name, "Orders")
		c.commit(name, "Orders", 0, 1)
	}
	c.succeeds(c.setQueues("Orders", 5), c.send("Orders", 0, "a"))
	c.succeeds(c.send("Orders", earlier, "a"), c.send("Orders", both, "a"))
	begins("billing")
	c.succeeds(c.send("Orders", later, "b"))
	c.overfill()
	c.succeeds(c.send("Orders", both, "b"))
	c.age()
	awaitVisible(t, slave, master)
	wantTrimmed(t, master, true)
	c.awaitCode("a message of the slave", remoting.Success, func() *remoting.Command {
		return c.pull("reader", "Orders", 0, 0, 0)
	})
	for queue, want := range map[int]int64{earlier: -1, later: 0, both: -1, empty: 0} {
		if got := c.start("billing", queue); got != want {
			t.Errorf("the group begins queue %d at %d, want %d", queue, got, want)
		}
	}

	// All messages of the source precede a group that begins now, so it does not need that node.
	(&unevenPair{master: master, slave: slave}).stopSource(t)
	begins("shipping")
	for _, queue := range []int{earlier, later, both} {
		if got := c.start("shipping", queue); got != -1 {
			t.Errorf("the later group begins queue %d at %d", queue, got)
		}
	}
}
