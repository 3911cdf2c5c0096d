package interop

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/routing"
)

// mqadmin works with this broker, and its changes apply at once.
func TestAdmin(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	names := named(t)
	b := openWith(t, names, func(o *broker.Options) {
		o.Rules = routing.RocketMQ // suggests a slave even if there is none
		o.Store.Policy, o.Store.Memory.Bytes = getmessage.Distance, 1
	})
	at := b.Address()
	admin := func(want string, words ...string) {
		t.Helper()
		var output string
		for range 5 { // mqadmin times out after 5 s, which happens on a busy machine
			output = java(t, append([]string{"admin", names}, words...)...)
			if regexp.MustCompile(want).MatchString(output) {
				return
			}
		}
		t.Errorf("%q prints\n%s\ninstead of %s", words, output, want)
	}
	admin(`success`, "updateTopic", "-b", at, "-t", "Bills", "-r", "3", "-w", "3")
	java(t, "send", names, "Bills", "0", "60")
	java(t, "read", names, "Bills", "clerks", "0")
	waitfor.Equal(t, "the read messages", "60 ", func() string { return java(t, "progress", "clerks")[:3] })
	end(t, at, "Bills", "clerks", 60)

	admin(`DefaultCluster +broker-a +0 +`+at+` +warmlog`, "clusterList")
	admin(`(?m)^Bills *$`, "topicList")
	admin(`(?s)"brokerAddrs":\{0:"`+at+`".*"readQueueNums":3`, "topicRoute", "-t", "Bills")
	admin(`broker-a +2 +0 +20 +20\d\d-`, "topicStatus", "-t", "Bills")
	admin(`(?s)Bills +broker-a +2 +20 +20 .*Diff Total: 0`, "consumerProgress", "-g", "clerks")
	admin(`brokerVersionDesc +: warmlog`, "brokerStatus", "-b", at)
	admin(`DefaultCluster +Bills +clerks`, "topicList", "-c")
	admin(`brokerRole += +ASYNC_MASTER`, "getBrokerConfig", "-b", at)

	slow := func() string { return field(pull(t, at, "clerks", "Bills", 1, 0), "suggestWhichBrokerId") }
	if id := slow(); id != "1" {
		t.Errorf("a slow consumer is sent to %s", id)
	}
	admin(`success`, "updateSubGroup", "-b", at, "-g", "clerks", "-w", "7")
	if id := slow(); id != "7" {
		t.Errorf("after the change a slow consumer is sent to %s", id)
	}

	list := filepath.Join(t.TempDir(), "list.json")
	must(t, os.WriteFile(list, []byte(`[{"topicName":"Listed","groupName":"listed","attributes":{}}]`), 0o644))
	admin(`success`, "updateTopicList", "-b", at, "-f", list)
	admin(`success`, "updateSubGroupList", "-b", at, "-f", list)
	admin(`orderConf=\[broker-a:2\]`, "updateTopic", "-c", "DefaultCluster", "-t", "Listed", "-w", "2", "-o", "true")
	admin(`OK, [1-9]`, "wipeWritePerm", "-b", "broker-a")
	admin(`(?s)"orderTopicConf":"broker-a:2".*"perm":4`, "topicRoute", "-t", "Listed")
	admin(`OK, [1-9]`, "addWritePerm", "-b", "broker-a")
	admin(`(?s)max: 20, min: 0.*idx: 19\s+ConsumeQueueData\{physicOffset=[1-9]`,
		"queryCq", "-t", "Bills", "-q", "0", "-i", "19")

	// These commands address the master and its slave.
	openWith(t, names, func(o *broker.Options) { o.ID = 1 })
	waitfor.Equal(t, "the nodes in sync", 2, func() int { return len(b.Node().Status().InSync) })
	admin(`(?s)#InSyncSlaveNum\s+1.* OK `, "haStatus", "-b", at)
	admin(`^success`, "deleteExpiredCommitLog", "-c", "DefaultCluster")
	admin(`^delete [^\n]* success\.\s*$`, "deleteSubGroup", "-c", "DefaultCluster", "-g", "clerks") // also deletes the retry and dead-letter topics
}

// The dashboard and the exporter get true figures, see java/src/Dashboard.java.
func TestDashboard(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	s := goSideOf(t)
	s.topic(t, "Shown", 1)
	java(t, "dashboard", s.names, s.address)
}
