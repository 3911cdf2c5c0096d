package broker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// joinAs sends the heartbeat of a consumer of Orders.
func (c client) joinAs(id, group, model string) {
	c.t.Helper()
	const beat = `{"clientID":%q,"consumerDataSet":[{"groupName":%q,"messageModel":%q,` +
		`"subscriptionDataSet":[{"topic":"Orders","subString":"*"}]}]}`
	wantCode(c.t, c.ask(remoting.HeartBeat, fmt.Sprintf(beat, id, group, model)), remoting.Success)
}

// pullAsMember pulls from queue 0 of Orders with the subscription of the group's heartbeats.
func (c client) pullAsMember(group string) *remoting.Command {
	c.t.Helper()
	return c.pull(group, "Orders", 0, 0, 0, "sysFlag", 0)
}

func (c client) configureGroup(group, members string) {
	c.t.Helper()
	body := fmt.Sprintf(`{"groupName":%q,%s}`, group, members)
	wantCode(c.t, c.ask(remoting.UpdateAndCreateGroup, body), remoting.Success)
}

func (c client) configureTopic(topic string, perm int, filterType string) {
	c.t.Helper()
	wantCode(c.t, c.do(brokertest.CreateTopic(topic, 1, "perm", perm, "topicFilterType", filterType)), remoting.Success)
}

func TestGroupCanForbidBroadcasting(t *testing.T) {
	c := connect(t, open(t, broker.Options{}))
	c.send("Orders", 0, "x")
	c.awaitMessage("G", 0)
	c.joinAs("ann", "G", "BROADCASTING")
	wantCode(t, c.pullAsMember("G"), remoting.Success)
	c.configureGroup("G", `"consumeBroadcastEnable":false`)
	wantCode(t, c.pullAsMember("G"), remoting.NoPermission)
	wantCode(t, c.pull("G", "Orders", 0, 0, 0), remoting.Success) // with its own subscription, as in RocketMQ
	c.joinAs("ann", "G", "CLUSTERING")
	wantCode(t, c.pullAsMember("G"), remoting.Success)
}

func TestForbiddenTopicIsNotReadUntilGroupIsDeleted(t *testing.T) {
	dir := t.TempDir()
	must(t, begin(t, broker.Options{Dir: dir}).Close())
	groups := `{"forbiddenTable":{"G":{"Orders":4},"H":{"Orders":2}},"subscriptionGroupTable":{"G":{"groupName":"G"}}}`
	must(t, os.WriteFile(filepath.Join(dir, "config", "subscriptionGroup.json"), []byte(groups), 0o644))
	c := connect(t, open(t, broker.Options{Dir: dir}))
	c.send("Orders", 0, "x")
	c.send("Other", 0, "x")
	c.awaitMessage("H", 0)
	c.joinAs("ann", "G", "CLUSTERING")
	wantCode(t, c.pullAsMember("G"), remoting.NoPermission)
	wantCode(t, c.pull("G", "Orders", 0, 0, 0), remoting.NoPermission)
	wantCode(t, c.ask(remoting.PopMessage, "", "consumerGroup", "G", "topic", "Orders", "queueId", 0, "maxMsgNums", 1,
		"invisibleTime", 60_000, "pollTime", 0, "initMode", 0), remoting.NoPermission)
	wantCode(t, c.pull("G", "Other", 0, 0, 60_000), remoting.Success)
	wantCode(t, c.ask(remoting.DeleteGroup, "", "groupName", "G"), remoting.Success)
	wantCode(t, c.pull("G", "Orders", 0, 0, 0), remoting.Success)
}

func TestWaitingPullObeysChangedSettings(t *testing.T) {
	for name, forbid := range map[string]func(client){
		"group": func(c client) { c.configureGroup("G", `"consumeEnable":false`) },
		"topic": func(c client) { c.configureTopic("Orders", 2, "SINGLE_TAG") },
	} {
		c := connect(t, open(t, broker.Options{}))
		c.configureTopic("Orders", 6, "SINGLE_TAG")
		answer := make(chan *remoting.Command, 1)
		go func() { answer <- c.pull("G", "Orders", 0, 0, 60_000) }()
		waitfor.True(t, "the waiting pull", func() bool { return strings.Contains(c.runtimeInfo(), `"heldPulls":"1"`) })
		forbid(c)
		c.send("Orders", 0, "x")
		if a := waitfor.Receive(t, "the answer", answer); a.Code != remoting.NoPermission {
			t.Errorf("after a change of the %s: %+v", name, a)
		}
	}
}

func TestGroupCanDisableNotifications(t *testing.T) {
	b := open(t, broker.Options{})
	notified := make(chan string, 100)
	ann := shopProducer(t, b, func(r *remoting.Request) {
		group, _ := r.Fields.Get("consumerGroup")
		notified <- group
	})
	ann.configureGroup("quiet", `"notifyConsumerIdsChangedEnable":false`)
	ann.joinAs("ann", "quiet", "CLUSTERING")
	bob := connect(t, b)
	bob.joinAs("bob", "quiet", "CLUSTERING")
	bob.ask(remoting.UnregisterClient, "", "clientID", "bob", "consumerGroup", "quiet")
	ann.joinAs("ann", "loud", "CLUSTERING")
	if first := waitfor.Receive(t, "a notification", notified); first != "loud" {
		t.Errorf("group %s is notified", first)
	}
}

func TestHeartbeatWithoutSubscriptionsKeepsThem(t *testing.T) {
	c := connect(t, open(t, broker.Options{}))
	c.send("Orders", 0, "x")
	c.awaitMessage("G", 0)
	c.joinAs("ann", "G", "CLUSTERING")
	wantCode(t, c.ask(remoting.HeartBeat, `{"clientID":"ann","heartbeatFingerprint":7,"withoutSub":true,`+
		`"consumerDataSet":[{"groupName":"G","messageModel":"CLUSTERING","subscriptionDataSet":[]}]}`),
		remoting.Success)
	wantCode(t, c.pullAsMember("G"), remoting.Success)
}

func TestUnlockOfAnotherBrokersQueueKeepsLock(t *testing.T) {
	c := connect(t, open(t, broker.Options{}))
	ask := func(code int32, client, broker string) string {
		const body = `{"clientId":%q,"consumerGroup":"G","mqSet":[{"brokerName":%q,"queueId":0,"topic":"Orders"}]}`
		return string(c.ask(code, fmt.Sprintf(body, client, broker)).Body)
	}
	const none = `{"lockOKMQSet":[]}`
	ask(remoting.LockBatch, "ann", "broker-a")
	ask(remoting.UnlockBatch, "ann", "broker-b")
	if got := ask(remoting.LockBatch, "bob", "broker-a"); got != none {
		t.Errorf("another client locks %s", got)
	}
	ask(remoting.UnlockBatch, "ann", "broker-a")
	if ask(remoting.LockBatch, "bob", "broker-a") == none {
		t.Error("the queue stays locked")
	}
}

func TestSendBackNeedsWritableRetryTopic(t *testing.T) {
	c := connect(t, open(t, broker.Options{}))
	sent := c.send("Orders", 0, "x")
	for perm, want := range map[int]int32{4: remoting.NoPermission, 6: remoting.Success} {
		c.configureTopic("%RETRY%G", perm, "SINGLE_TAG")
		a := c.do(brokertest.SendBack("G", offsetOf(t, sent), 0))
		wantCode(t, a, want)
	}
}

func TestNewTopicInheritsFromItsTemplate(t *testing.T) {
	c := connect(t, open(t, broker.Options{}))
	c.configureTopic("Template", 2|1, "MULTI_TAG")
	a := c.ask(remoting.SendMessageV2, "x", "b", "Orders", "c", "Template", "e", 0, "f", 0, "g", 1, "h", 0)
	wantCode(t, a, remoting.Success)
	wantCode(t, c.pull("G", "Orders", 0, 0, 0), remoting.NoPermission)
	v := c.view(a)
	if v.SysFlag() != 2 {
		t.Errorf("the message has the flags %#x, want that of multiple tags", v.SysFlag())
	}
}
