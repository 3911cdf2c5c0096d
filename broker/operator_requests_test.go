package broker_test

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

func (c client) updateTopicList(topics ...string) *remoting.Command {
	return c.ask(remoting.UpdateAndCreateTopicList, `{"topicConfigList":[`+strings.Join(topics, ",")+`]}`)
}

func (c client) updateGroupList(groups ...string) *remoting.Command {
	return c.ask(remoting.UpdateAndCreateGroupList, `{"groupConfigList":[`+strings.Join(groups, ",")+`]}`)
}

func TestListsChangeAllOrNothing(t *testing.T) {
	const bills, clerks = `{"topicName":"Bills","writeQueueNums":3}`, `{"groupName":"Clerks","retryMaxTimes":5}`
	for name, hasSlave := range map[string]bool{"alone": false, "with a slave": true} {
		t.Run(name, func(t *testing.T) {
			m := newMembers(t, func(o *broker.Options) {
				if o.DisablePeriodicSaves(); hasSlave {
					o.Acks = 1
				}
			})
			c := m.start(0, 0)
			last := c
			if hasSlave {
				last = m.start(1, 1)
				awaitAccepts(t, m.running[0], true)
				wantCode(t, last.updateTopicList(bills), remoting.ServiceNotAvailable)
				wantCode(t, last.updateGroupList(clerks), remoting.ServiceNotAvailable)
			}
			c.succeeds(c.setQueues("Orders", 1), c.updateTopicList(), c.updateGroupList())
			for _, invalid := range []*remoting.Command{
				c.updateTopicList(bills, `{"topicName":"a b"}`),
				c.updateTopicList(bills, `{"topicName":"TBW102"}`),
				c.updateTopicList(bills, `{"topicName":"Orders","attributes":{"-message.type":""}}`),
				c.updateGroupList(clerks, `{"groupName":"a b"}`),
				c.updateGroupList(clerks, `{"groupName":"Many","retryQueueNums":100000}`),
			} {
				if invalid.Code == remoting.Success || !strings.Contains(invalid.Remark, "element 2") {
					t.Errorf("an invalid list gets code %d: %s", invalid.Code, invalid.Remark)
				}
			}
			c.wantSettings("[Orders:1] []")

			fifo := `{"topicName":"Orders","order":true,"attributes":{"+message.type":"FIFO"}}`
			c.succeeds(c.updateTopicList(`{"topicName":"Bills"}`, fifo, bills),
				c.updateGroupList(clerks, `{"groupName":"Staff"}`))
			const want = "[Bills:3 Clerks:5 Orders:16 Staff:16]"
			topics, _, err := tables.LoadTopics(m.file(0, "topics.json"))
			must(t, err)
			groups, _, err := tables.LoadGroups(m.file(0, "subscriptionGroup.json"))
			must(t, err)
			orders := topics.Table["Orders"]
			got := describeTables(topics, groups)
			if got != want || !orders.Order || orders.Attributes["message.type"] != "FIFO" {
				t.Errorf("the files have %s and %+v, want %s", got, orders, want)
			}
			last.awaitSettings(want + " []")
		})
	}
}

func TestListThatExceedsTheTableChangesNothing(t *testing.T) {
	c := connect(t, open(t, broker.Options{MaxTable: 16 << 10}))
	var topics []string
	for i := range 200 {
		topics = append(topics, fmt.Sprintf(`{"topicName":"Topic%d","readQueueNums":1,"writeQueueNums":1}`, i))
	}
	wantCode(t, c.updateTopicList(topics...), remoting.SystemBusy)
	c.wantSettings("[] []")
	c.succeeds(c.updateTopicList(topics[:2]...))
}

func TestEachElementOfListNeedsPermission(t *testing.T) {
	b := open(t, secured(t, broker.Options{}))
	c := addUser(t, b, "shop", "Allow Create Topic:Shop*", "Allow Create Group:Shop*")
	wantCode(t, c.updateTopicList(`{"topicName":"ShopA"}`, `{"topicName":"Wages"}`), remoting.NoPermission)
	wantCode(t, c.updateGroupList(`{"groupName":"ShopB"}`, `{"groupName":"Staff"}`), remoting.NoPermission)
	wantCode(t, c.updateGroupList(`{"groupName":"ShopB","GROUPNAME":"Staff"}`), remoting.NoPermission)
	admin := login(t, b, "root", "secret")
	admin.wantSettings("[] []")
	c.succeeds(c.updateTopicList(`{"topicName":"ShopA"}`), c.updateGroupList(`{"groupName":"ShopB"}`))
	admin.wantSettings("[ShopA:16 ShopB:16] []")
}

// mqadmin sends these requests to each broker of a cluster, in any order, and stops at the first error.
func TestSlavePassesDeletionsOn(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]broker.Options{
		"connected":           {},
		"not connected":       {Master: replication.At("")},
		"RocketMQ's protocol": {Protocol: replication.RocketMQ},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			service, _ := names(t)
			master := open(t, broker.Options{NameServers: []string{service}})
			waitfor.Call(t, "a ready master", master.Node().Ready)
			at := connect(t, master)
			at.succeeds(at.setQueues("Orders", 1), at.setRetries("Clerks", 3))
			o.ID, o.NameServers = 1, []string{service}
			there := connect(t, open(t, o))
			for _, c := range []client{there, at} {
				// The slave may not be registered yet.
				c.awaitCode("the deletion", remoting.Success, func() *remoting.Command {
					return c.ask(remoting.DeleteTopicInBroker, "", "topic", "Orders")
				})
				c.succeeds(c.ask(remoting.DeleteGroup, "", "groupName", "Clerks"),
					c.ask(remoting.DeleteExpiredCommitLog, ""),
					c.ask(remoting.CleanExpiredQueues, ""), c.ask(remoting.CleanUnusedTopics, ""))
				at.wantSettings("[] []")
			}
		})
	}
}

func TestHAStatusShowsConnectedSlaves(t *testing.T) {
	type link struct {
		MasterAddr string
		MaxOffset  int64
	}
	status := func(c client) string {
		var s struct {
			Master                   bool
			MasterCommitLogMaxOffset int64
			InSyncSlaveNums          int
			HaConnectionInfo         []struct {
				SlaveAckOffset, Diff int64
				InSync               bool
			}
			HaClientRuntimeInfo link
		}
		must(t, json.Unmarshal(c.ask(remoting.GetBrokerHAStatus, "").Body, &s))
		return fmt.Sprint(s)
	}
	m := newMembers(t, nil)
	at, there := m.start(0, 0), m.start(1, 1)
	at.sendNumbers(0, 3)
	end := m.running[0].Store().Stats().Written
	await := func(c client, want string) {
		t.Helper()
		waitfor.Equal(t, "the status", want, func() string { return status(c) })
	}
	await(at, fmt.Sprintf("{true %d 1 [{%[1]d 0 true}] { 0}}", end))
	await(there, fmt.Sprintf("{false 0 0 [] {%s %d}}", m.running[0].Node().Address(), end))
	m.stop(1)
	await(at, fmt.Sprintf("{true %d 0 [] { 0}}", end))
}

func TestOperatorDeletesExpiredSegments(t *testing.T) {
	t.Parallel()
	var o broker.Options
	o.Store.Retention = keepUnread
	b := open(t, o)
	c := connect(t, b)
	c.overfill()
	must(t, b.Store().Dispatch(t.Context()))
	if first := b.Store().Stats().Min; first != 0 {
		t.Fatalf("the log begins at %d before the request", first)
	}
	c.succeeds(c.ask(remoting.DeleteExpiredCommitLog, ""))
	if b.Store().Stats().Min == 0 {
		t.Error("no segment is deleted")
	}
}

func TestQueryOfQueueEntries(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	var entries []string
	for range 4 {
		sent := c.send("Orders", 0, "x", "TAGS", "a")
		v := c.view(sent)
		entries = append(entries,
			fmt.Sprintf(`{"physicOffset":%d,"physicSize":%d,"tagsCode":97}`, offsetOf(t, sent), v.Size()))
	}
	must(t, b.Store().Dispatch(t.Context()))
	c.subscribe("Clerks", "Orders", "a || b", 1)
	query := func(queue, index, count int, group string) *remoting.Command {
		return c.ask(remoting.QueryConsumeQueue, "",
			"topic", "Orders", "queueId", queue, "index", index, "count", count, "consumerGroup", group)
	}
	for want, a := range map[string]*remoting.Command{
		`"maxQueueIndex":4,"queueData":[` + entries[1] + "," + entries[2] + "]}": query(0, 1, 2, ""),
		`"queueData":[` + entries[3] + "]}":                                      query(0, 3, math.MaxInt32, ""),
		`{"minQueueIndex":0,"maxQueueIndex":4}`:                                  query(0, 4, 10, ""),
		`{"minQueueIndex":0,"maxQueueIndex":0}`:                                  query(1, 0, 10, ""),
		`"subString":"a || b"`:                                                   query(0, 0, 1, "Clerks"),
		`"filterData":"no consumer of group Staff`:                               query(0, 0, 1, "Staff"),
	} {
		if !strings.Contains(string(a.Body), want) {
			t.Errorf("the answer %s (%s) lacks %s", a.Body, a.Remark, want)
		}
	}
	wantCode(t, query(99, 0, 1, ""), remoting.SystemError)
}

func TestOrderedTopicOfNameServiceGetsItsFlag(t *testing.T) {
	service, _ := names(t)
	c, there := connect(t, open(t, broker.Options{NameServers: []string{service}})), connectTo(t, service)
	isOrdered := func(topic string) bool {
		return strings.Contains(string(c.ask(remoting.GetTopicConfig, "", "topic", topic).Body), `"order":true`)
	}
	pair := []any{"namespace", "ORDER_TOPIC_CONFIG", "key", "Orders", "value", "broker-a:2"}
	c.succeeds(there.ask(remoting.PutKVConfig, "", pair...), c.setQueues("Bills", 2), c.setQueues("Orders", 2))
	waitfor.True(t, "the flag of Orders", func() bool { return isOrdered("Orders") })
	if isOrdered("Bills") {
		t.Error("Bills is ordered, too")
	}
}

func TestFieldsNarrowResetOfOffsets(t *testing.T) {
	b := open(t, broker.Options{})
	c := connect(t, b)
	c.sendNumbers(0, 5)
	must(t, b.Store().Dispatch(t.Context()))
	c.consumer("Clerks", "Orders")
	for _, row := range []struct {
		fields []any
		code   int32
		want   int64
	}{
		{[]any{"timestamp", -1, "isForce", false}, remoting.Success, 2},
		{[]any{"timestamp", int64(1) << 50, "isForce", false, "queueId", 0}, remoting.Success, 2},
		{[]any{"timestamp", 0, "isForce", false}, remoting.Success, 0},
		{[]any{"timestamp", -1, "isForce", true}, remoting.Success, 5},
		{[]any{"timestamp", 0, "isForce", false, "queueId", 0, "offset", 4}, remoting.Success, 4}, // as mqadmin -q -o
		{[]any{"timestamp", 0, "queueId", 0, "offset", -2}, remoting.SystemError, 2},
		{[]any{"timestamp", 0, "offset", 4}, remoting.InvalidParameter, 2},
	} {
		must(t, b.ResetOffset("Orders", "Clerks", 0, 2))
		a := c.ask(remoting.ResetOffset, "", append(row.fields, "topic", "Orders", "group", "Clerks")...)
		if got := c.committed("Clerks", "Orders", 0); a.Code != row.code || got != row.want {
			t.Errorf("%v: code %d and progress %d, want %d and %d", row.fields, a.Code, got, row.code, row.want)
		}
	}
}

func TestMqadminOfRelease4DeletesProgressOfGroup(t *testing.T) {
	c := connect(t, open(t, broker.Options{}))
	c.sendNumbers(0, 1)
	for remove, want := range map[bool]int64{false: 1, true: -1} {
		group := fmt.Sprint("Clerks-", remove)
		c.consumer(group, "Orders")
		c.commit(group, "Orders", 0, 1)
		c.succeeds(c.ask(remoting.DeleteGroup, "", "groupName", group, "removeOffset", remove))
		if got := c.committed(group, "Orders", 0); got != want {
			t.Errorf("removeOffset=%v leaves the progress %d, want %d", remove, got, want)
		}
	}
}

func TestSubjectInBodyGetsTheEntries(t *testing.T) {
	b := open(t, secured(t, broker.Options{}))
	ann, bob, admin := addUser(t, b, "ann"), addUser(t, b, "bob"), login(t, b, "root", "secret")
	body := `{"subject":"User:ann",` +
		`"policies":[{"entries":[{"decision":"Allow","actions":["Pub"],"resource":"Topic:Orders"}]}]}`
	admin.succeeds(admin.ask(remoting.CreateACL, body, "subject", "User:bob"), ann.send("Orders", 0, "x"))
	wantCode(t, bob.send("Orders", 0, "x"), remoting.NoPermission)
}
