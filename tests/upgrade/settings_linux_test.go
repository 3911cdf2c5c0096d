package upgrade_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func TestSettingsPassBetweenReleases(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	setQueues := func(n *node, topic string, queues int) { n.client().retry(brokertest.CreateTopic(topic, queues)) }
	await := func(n *node, topic, part string) {
		t.Helper()
		n.client().awaitText(remoting.GetTopicConfig, fields{"topic": topic}, part)
	}
	const deleted = "No topic"

	a.start(today)
	b.start(lastRelease)
	for _, topic := range []string{"Changed", "Early", "Late"} {
		setQueues(a, topic, 3)
	}
	a.client().retry(deleteTopic("Early"))
	await(b, "Late", `"writeQueueNums":3`)
	await(b, "Early", deleted)

	b.promote()
	setQueues(b, "Changed", 5)
	setQueues(b, "Early", 7)
	b.client().retry(deleteTopic("Late"))
	await(a, "Late", deleted)
	b.stop()
	b.start(today)
	for _, n := range []*node{a, b} {
		await(n, "Changed", `"writeQueueNums":5`)
		await(n, "Early", `"writeQueueNums":7`)
		await(n, "Late", deleted)
	}
}

// A master deletes a topic and a group, and a slave of the other release follows. Then both lose that epoch.
func TestDeletionsPassBetweenReleasesAndAreTakenBack(t *testing.T) {
	t.Parallel()
	bothWays(t, takeBackDeletions)
}

func takeBackDeletions(t *testing.T, ofMaster, ofSlave release) {
	master, slave, late := newMember(t, 0), newMember(t, 1), newMember(t, 2)
	awaitAnswers := func(want string, all ...*node) {
		t.Helper()
		for _, n := range all {
			waitfor.Equal(t, "the answers of "+n.host, want, func() string {
				c := n.client()
				offset := func(code int32, f fields) string {
					f["setZeroIfNotFound"] = "false"
					if answer, err := c.try(request(code, "", f)); err == nil {
						return field(answer, "offset")
					}
					return "-"
				}
				has := func(code int32, name string) bool {
					return strings.Contains(string(c.retry(request(code, "", nil)).Body), `"`+name+`":{`)
				}
				return fmt.Sprintln(has(remoting.GetAllTopicConfig, "Orders"), has(remoting.GetAllGroupConfig, "Audit"),
					offset(remoting.GetMaxOffset, fields{"topic": "Orders", "queueId": "0"}),
					offset(remoting.QueryConsumerOffset, progressOf("Staff", "Orders")),
					offset(remoting.QueryConsumerOffset, progressOf("Audit", "Bills")))
			})
		}
	}
	const before, after, noWait = "true true 1 1 1\n", "false false 0 - -\n", "--in-sync=0"

	master.start(ofMaster, noWait)
	slave.start(ofSlave, noWait, "--master-ha", master.ha())
	late.start(today, noWait, "--master-ha", master.ha())
	c := master.client()
	c.retry(send("Orders", 0, "a", nil))
	c.retry(send("Bills", 0, "b", nil))
	c.commit("Staff", "Orders", 1)
	c.commit("Audit", "Bills", 1)
	awaitAnswers(before, master, slave, late)
	late.stop()

	c.ask(request(remoting.DeleteTopicInBroker, "", fields{"topic": "Orders"}))
	c.ask(request(remoting.DeleteGroup, "", fields{"groupName": "Audit", "cleanOffset": "true"}))
	awaitAnswers(after, master, slave)
	master.stop()
	slave.stop()

	late.start(today, noWait, "--master-ha", master.ha())
	today.run(t, "promote", "--force", "--broker", late.address())
	slave.start(ofSlave, noWait, "--master-ha", late.ha())
	master.start(today, noWait, "--broker-id=3", "--master-ha", late.ha())
	awaitAnswers(before, slave, master, late)
}
