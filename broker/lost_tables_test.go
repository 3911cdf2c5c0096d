package broker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// topicQueues returns the number of queues of a topic, or -1 if it does not exist.
func (c client) topicQueues(topic string) int {
	c.t.Helper()
	answer, n := c.ask(remoting.GetTopicConfig, "", "topic", topic), -1
	if _, queues, ok := strings.Cut(string(answer.Body), `"writeQueueNums":`); ok {
		_, err := fmt.Sscan(strings.TrimRight(queues, "}"), &n)
		must(c.t, err)
	}
	return n
}

func (c client) hasGroup(group string) bool {
	c.t.Helper()
	return strings.Contains(string(c.ask(remoting.GetAllGroupConfig, "").Body), `"`+group+`":{`)
}

// The files with topics and groups are lost. The broker has a topic for each queue of its store, but none that was
// deleted, and a group for each with progress.
func TestLostTablesAreRestoredFromTheStore(t *testing.T) {
	dir := t.TempDir()
	b := begin(t, broker.Options{Dir: dir})
	c := connect(t, b)
	for _, topic := range []string{"Orders", "Deleted"} {
		for queue := range 3 {
			c.send(topic, queue, "x")
		}
	}
	c.consumer("billing", "Orders")
	c.commit("billing", "Orders", 2, 0)
	c.ask(remoting.DeleteTopicInBroker, "", "topic", "Deleted")
	must(t, b.Close())
	for _, pattern := range []string{"topics.json*", "subscriptionGroup.json*"} {
		files, err := filepath.Glob(filepath.Join(dir, "config", pattern))
		must(t, err)
		for _, file := range files {
			must(t, os.Remove(file))
		}
	}

	c = connect(t, open(t, broker.Options{Dir: dir}))
	if n := c.topicQueues("Orders"); n != 3 {
		t.Errorf("the topic has %d queues", n)
	}
	if n := c.topicQueues("Deleted"); n != -1 {
		t.Errorf("the deleted topic has %d queues", n)
	}
	if !c.hasGroup("billing") {
		t.Error("the group does not exist")
	}
	if answer := c.pull("billing", "Orders", 2, 0, 0); len(bodies(t, answer.Body)) != 1 {
		t.Errorf("%+v", answer)
	}
}

// The configuration of a master is lost, or restored from an old snapshot. Its slave keeps the topics and groups, and the
// master gets them back as they were. Deleted ones stay deleted.
func TestLostTablesReturnFromTheSlave(t *testing.T) {
	t.Parallel()
	for name, snapshot := range map[string]bool{"lost": false, "old snapshot": true} {
		t.Run(name, func(t *testing.T) {
			g, dir := &group{t: t}, t.TempDir()
			config, copied := filepath.Join(dir, "config"), t.TempDir()
			master, slave := g.begin(dir, 0), g.begin(t.TempDir(), 1)
			defer func() { must(t, slave.Close()) }()
			at, there := connect(t, master), connect(t, slave)
			at.send("Deleted", 0, "x")
			at.ask(remoting.UpdateAndCreateGroup, `{"groupName":"deleted"}`)
			for _, name := range []string{"topics.json", "subscriptionGroup.json"} { // temporary files come and go
				must(t, os.Link(filepath.Join(config, name), filepath.Join(copied, name)))
			}
			at.do(brokertest.CreateTopic("Orders", 7))
			at.send("Orders", 0, "x")
			at.ask(remoting.UpdateAndCreateGroup, `{"groupName":"billing"}`)
			at.ask(remoting.DeleteTopicInBroker, "", "topic", "Deleted")
			at.ask(remoting.DeleteGroup, "", "groupName", "deleted")
			same := func(c client) bool {
				return c.topicQueues("Orders") == 7 && c.topicQueues("Deleted") == -1 && c.hasGroup("billing") && !c.hasGroup("deleted")
			}
			waitfor.True(t, "the tables at the slave", func() bool { return same(there) })
			must(t, master.Close())
			must(t, os.RemoveAll(config))
			if snapshot {
				must(t, os.Rename(copied, config))
			}

			master = g.begin(dir, 0)
			defer func() { must(t, master.Close()) }()
			at = connect(t, master)
			waitfor.True(t, "the tables at the master", func() bool {
				if there.topicQueues("Orders") != 7 || !there.hasGroup("billing") {
					t.Fatal("the slave has lost its topic or group")
				}
				return same(at)
			})
			at.send("New", 0, "x") // the slave receives the tables of the master again
			there.awaitTopic("New")
			if !same(there) || !same(at) {
				t.Error("topics and groups differ from those before the loss")
			}
		})
	}
}

// While the master is away, a group is created at its slave. The master knows it afterwards.
func TestGroupOfSlaveReachesMaster(t *testing.T) {
	g, dir := &group{t: t}, t.TempDir()
	master, slave := g.begin(dir, 0), g.begin(t.TempDir(), 1)
	defer func() { must(t, slave.Close()) }()
	there := connect(t, slave)
	connect(t, master).send("Orders", 0, "x")
	there.awaitTopic("Orders")
	must(t, master.Close())
	there.consumer("billing", "Orders")
	master = g.begin(dir, 0)
	defer func() { must(t, master.Close()) }()
	at := connect(t, master)
	waitfor.True(t, "the group at the master", func() bool { return at.hasGroup("billing") })
}

// A master starts with a new disk. It has the topics of its replica before it accepts messages: otherwise the first one
// would create its topic with the default configuration.
func TestMasterWithNewDiskHasTablesOfReplica(t *testing.T) {
	t.Parallel()
	g := &group{t: t}
	master, slave := g.begin(t.TempDir(), 0), g.begin(t.TempDir(), 1)
	defer func() { must(t, slave.Close()) }()
	at, there := connect(t, master), connect(t, slave)
	at.do(brokertest.CreateTopic("Orders", 7))
	at.send("Orders", 0, "x")
	waitfor.Equal(t, "the queues at the slave", 7, func() int { return there.topicQueues("Orders") })
	waitfor.Equal(t, "the lag of the slave", 0, func() int64 {
		return parts.Of(master.Store()).Ends().Written - parts.Of(slave.Store()).Ends().Written
	})
	must(t, master.Close())

	o := g.options(t.TempDir(), 0)
	o.Replicas = []string{slave.Node().Address().String()}
	master = begin(t, o)
	defer func() { must(t, master.Close()) }()
	waitfor.Call(t, "a ready master", master.Node().Ready)
	if n := connect(t, master).topicQueues("Orders"); n != 7 {
		t.Errorf("the topic has %d queues", n)
	}
}

// A slave has the topics of its master on disk soon after it has received them, and not only with its progress.
func TestSlaveSavesTopicsAtOnce(t *testing.T) {
	g, dir := &group{t: t}, t.TempDir()
	master := g.begin(t.TempDir(), 0)
	defer func() { must(t, master.Close()) }()
	o := g.options(dir, 1)
	o.DisablePeriodicSaves()
	open(t, o)
	connect(t, master).send("Orders", 0, "x")
	waitfor.State(t, "the topic in topics.json", func() (string, bool) {
		topics, _, err := tables.LoadTopics(filepath.Join(dir, "config", "topics.json"))
		return fmt.Sprint(topics, err), err == nil && topics.Table["Orders"].ReadQueues > 0
	})
}
