package broker_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// tableFillers has, by the name of a limit, a request that adds the entry with a number to its table.
var tableFillers = map[string]func(c client, n int) *remoting.Command{
	"producers": func(c client, n int) *remoting.Command {
		return c.ask(remoting.HeartBeat, fmt.Sprintf(`{"clientID":"me","producerDataSet":[{"groupName":"p%d"}]}`, n))
	},
	"consumers": func(c client, n int) *remoting.Command {
		const beat = `{"clientID":"%p","consumerDataSet":[{"groupName":"g%d","subscriptionDataSet":[%s]}]}`
		subscription := `{"topic":"Wide","subString":"` + strings.Repeat("x", 1500) + `"}`
		return c.ask(remoting.HeartBeat, fmt.Sprintf(beat, c.conn, n, subscription))
	},
	"locks": func(c client, n int) *remoting.Command {
		const lock = `{"clientId":"me","consumerGroup":"billing","mqSet":[{"topic":"Wide","queueId":%d}]}`
		return c.ask(remoting.LockBatch, fmt.Sprintf(lock, n))
	},
	"topics": func(c client, n int) *remoting.Command { return c.sendToNewTopic(n, 1) },
	"queues": func(c client, n int) *remoting.Command { return c.sendToNewTopic(n, 8) },
	"groups": func(c client, n int) *remoting.Command {
		return c.ask(remoting.GetGroupConfig, "", "group", fmt.Sprint("g", n))
	},
	"progress": func(c client, n int) *remoting.Command {
		return c.do(brokertest.Commit(fmt.Sprint("g", n/900), "Wide", n, 0))
	},
	"timers": func(c client, _ int) *remoting.Command {
		return c.send("Wide", 0, "x", "TIMER_DELAY_SEC", "3600")
	},
	"transactions": func(c client, _ int) *remoting.Command { return c.send("Wide", 0, "x", "TRAN_MSG", "true") },
}

func (c client) sendToNewTopic(n, queues int) *remoting.Command {
	return c.do(brokertest.Send(fmt.Sprint("T", n), 0, "x", "d", queues))
}

// limitFigures returns the figures of a limit in the broker's status.
func (c client) limitFigures(name string) (used, limit, refused int) {
	c.t.Helper()
	_, rest, _ := strings.Cut(c.runtimeInfo(), `"limit.`+name+`":"`)
	_, err := fmt.Sscanf(rest, "%d of %d, %d refused", &used, &limit, &refused)
	must(c.t, err)
	return used, limit, refused
}

// fillTable adds entries until a limit refuses one, and returns that answer.
func (c client) fillTable(name string, afterEach ...func() error) *remoting.Command {
	c.t.Helper()
	for n := range 900 {
		if a := tableFillers[name](c, n); strings.Contains(a.Remark, "limit reached") {
			return a
		}
		for _, step := range afterEach {
			must(c.t, step())
		}
	}
	c.t.Fatalf("the table of %s has no limit", name)
	return nil
}

// smallTables opens a broker with small limits, the topic Wide, and the groups g0 and g1.
func smallTables(t *testing.T, o broker.Options) *broker.Broker {
	o.MaxTable, o.Schedule.MaxWaiting, o.Transactions.MaxOpen = 24<<10, 40, 40
	o.DisablePeriodicSaves() // a save replaces the estimated sizes
	b := open(t, o)
	waitfor.Call(t, "a ready master", b.Node().Ready)
	admin := login(t, b, "root", "secret")
	wantCode(t, admin.do(brokertest.CreateTopic("Wide", 1000, "writeQueueNums", 1)), remoting.Success)
	admin.ask(remoting.GetGroupConfig, "", "group", "g0")
	admin.ask(remoting.GetGroupConfig, "", "group", "g1")
	admin.do(brokertest.Committed("g0", "Wide", 0)) // waits
	return b
}

func TestOneConnectionLeavesRoomInEachTable(t *testing.T) {
	t.Parallel()
	for name, add := range tableFillers {
		t.Run(name, func(t *testing.T) {
			b := smallTables(t, broker.Options{})
			greedy, other := connect(t, b), connect(t, b)
			var afterEach []func() error
			if name == "groups" { // a late save in the background would otherwise correct all estimates at once
				afterEach = append(afterEach, b.SaveTables)
			}
			remark := greedy.fillTable(name, afterEach...).Remark
			if !strings.Contains(remark, "table of "+name) || !strings.Contains(remark, "--max-") {
				t.Errorf("the remark does not name the limit: %s", remark)
			}
			if used, limit, refused := other.limitFigures(name); used < limit*3/4 || refused != 1 {
				t.Errorf("%d of %d are used, and %d entries were refused", used, limit, refused)
			}
			if a := add(other, 999); a.Code != remoting.Success || a.Remark != "" {
				t.Errorf("another connection gets %d %s", a.Code, a.Remark)
			}
		})
	}
}

func TestConnectionsOfOneUserHaveOneShare(t *testing.T) {
	b := smallTables(t, secured(t, broker.Options{}))
	addUser(t, b, "greedy").fillTable("producers")
	wantCode(t, tableFillers["producers"](login(t, b, "greedy", "secret"), 999), remoting.SystemBusy)
	wantCode(t, tableFillers["producers"](addUser(t, b, "other"), 999), remoting.Success)

	registry := prometheus.NewRegistry()
	must(t, registry.Register(b))
	families, err := registry.Gather()
	must(t, err)
	refusals := 0.0
	for _, f := range families {
		for _, m := range f.Metric {
			if f.GetName() == "warmlog_limit_refusals_total" {
				refusals += m.Counter.GetValue()
			}
		}
	}
	if refusals != 2 {
		t.Errorf("the metrics count %v refusals, want 2", refusals)
	}
}

func TestOnlyOperatorsFillTheTableOfGroups(t *testing.T) {
	b := smallTables(t, secured(t, broker.Options{}))
	fill := func(c client, prefix string) (n int) {
		for c.ask(remoting.UpdateAndCreateGroup, fmt.Sprintf(`{"groupName":"%s%d"}`, prefix, n)).Code == 0 {
			n++
		}
		return n
	}
	byUser := fill(addUser(t, b, "ann", "Allow Create Group:*"), "a")
	if byRoot := fill(login(t, b, "root", "secret"), "b"); byRoot == 0 || byUser < 5*byRoot {
		t.Errorf("a user creates %d groups, and then the operator %d", byUser, byRoot)
	}
}

func TestEndedWorkFreesItsOwner(t *testing.T) {
	b := smallTables(t, broker.Options{})
	c := connect(t, b)
	for range 45 {
		wantCode(t, c.endHalf(c.half("x"), message.SysFlagRollback), remoting.Success)
		c.awaitCode("room for a timer", remoting.Success, func() *remoting.Command {
			return c.send("Wide", 0, "x", "TIMER_DELAY_MS", "1")
		})
	}
}

func TestNoLocksBeyondTheQueuesOfATopic(t *testing.T) {
	c := connect(t, smallTables(t, broker.Options{}))
	for queue, want := range map[int]bool{-1: false, 999: true, 1000: false} {
		if got := bytes.Contains(tableFillers["locks"](c, queue).Body, []byte("Wide")); got != want {
			t.Errorf("queue %d is locked: %v", queue, got)
		}
	}
}
