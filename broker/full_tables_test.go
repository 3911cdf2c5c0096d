package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
)

const smallTable = 16 << 10

// fillTable repeats a request with new numbers until it is refused, and checks that refusal. It returns the refused
// number.
func fillTable(t *testing.T, request func(i int) *remoting.Command) int {
	t.Helper()
	for i := range smallTable {
		if a := request(i); a.Code != remoting.Success {
			wantFullTable(t, "the last request", a)
			return i
		}
	}
	t.Fatal("the table has no limit")
	return 0
}

func wantFullTable(t *testing.T, what string, a *remoting.Command) {
	t.Helper()
	if a.Code != remoting.SystemBusy || !strings.Contains(a.Remark, fmt.Sprint(smallTable)) ||
		!strings.Contains(a.Remark, "--max-table") {
		t.Errorf("%s: code %d: %s", what, a.Code, a.Remark)
	}
}

func TestRequestsAreRefusedIfTheirGroupOrTopicDoesNotFit(t *testing.T) {
	t.Parallel()
	for table, fill := range map[string]func(c client, i int) *remoting.Command{
		"groups": func(c client, i int) *remoting.Command {
			return c.ask(remoting.GetGroupConfig, "", "group", fmt.Sprint("g", i))
		},
		"topics": func(c client, i int) *remoting.Command { return c.send(fmt.Sprintf("T%060d", i), 0, "x") },
	} {
		t.Run(table, func(t *testing.T) {
			b := open(t, broker.Options{MaxTable: smallTable})
			c := connect(t, b)
			sent := c.send("Orders", 0, "x")
			c.consumer("billing", "Orders")
			// A save measures the table, which can make room. So the table is full only if it takes nothing after one.
			for before, entries := -1, 0; entries > before; {
				must(t, b.SaveTables())
				before, entries = entries, fillTable(t, func(i int) *remoting.Command { return fill(c, i) })
			}
			must(t, b.SaveTables()) // as the broker may at any time

			late := strings.Repeat("late", 30)
			wantFullTable(t, "heartbeat", c.ask(remoting.HeartBeat, heartbeatOf("ann", "Orders", late, "billing")))
			members := c.ask(remoting.GetConsumerListByGroup, "", "consumerGroup", "billing")
			if !strings.Contains(string(members.Body), "ann") {
				t.Errorf("the other group of the heartbeat has the members %s", members.Body)
			}
			wantFullTable(t, "send-back", c.do(brokertest.SendBack(late, offsetOf(t, sent), 1)))
			wantFullTable(t, "retry", c.send("%RETRY%"+late, 0, "x"))
			c.succeeds(c.ask(remoting.HeartBeat, heartbeatOf("ann", "Orders", "not valid", "billing")))
		})
	}
}

func TestRequestsAreRefusedIfTheirProgressDoesNotFit(t *testing.T) {
	o := broker.Options{MaxTable: smallTable}
	o.DisablePeriodicSaves() // a save measures the table, which can make room
	c := connect(t, open(t, o))
	c.succeeds(c.setQueues("Orders", 500))
	c.consumer("billing", "Orders")
	c.committed("billing", "Orders", 0) // waits until the master accepts commits
	fillTable(t, func(queue int) *remoting.Command {
		return c.do(brokertest.Commit("billing", "Orders", queue, 0))
	})
	pullAndCommit := func(queue int) *remoting.Command {
		return c.do(brokertest.Pull("billing", "Orders", queue, 0, "maxMsgNums", 1, "sysFlag", 1|4))
	}
	wantFullTable(t, "pull", pullAndCommit(499))
	wantFullTable(t, "first query of a consumer",
		c.do(brokertest.Committed("billing", "Orders", 499)))
	wantFullTable(t, "reset",
		c.ask(remoting.ResetOffset, "", "topic", "Orders", "group", "billing", "timestamp", 0, "queueId", 499))
	wantCode(t, pullAndCommit(0), remoting.PullNotFound) // this queue has progress
}

// The changes of large tables reach their files only with the periodic save.
func TestChangesOfLargeTablesSurviveKill(t *testing.T) {
	t.Parallel()
	o := broker.Options{Dir: t.TempDir()}
	writeScaleTables(t, o.Dir, 5)
	address, _, kill := killable(t, o)
	c := connectTo(t, address)
	c.succeeds(c.setQueues("First", 2), c.setQueues("Bills", 3), c.setRetries("audit", 5), c.send("Made", 0, "x"))
	kill()
	c = connect(t, open(t, o))
	if bills, made := c.topicQueues("Bills"), c.topicQueues("Made"); bills != 3 || made != 4 || !c.hasGroup("audit") {
		t.Errorf("the topics have %d and %d queues; the group exists: %t", bills, made, c.hasGroup("audit"))
	}
}
