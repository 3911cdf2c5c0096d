package broker_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// A truncated, empty or missing file of progress is replaced by its backup. Without a valid one the broker does not start:
// consumers would begin again.
func TestCorruptProgressFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := begin(t, broker.Options{Dir: dir})
	c := connect(t, b)
	c.consumer("billing", "Orders")
	c.send("Orders", 0, "x")
	c.send("Orders", 0, "y")
	c.commit("billing", "Orders", 0, 1)
	must(t, b.Close())
	b = begin(t, broker.Options{Dir: dir})
	connect(t, b).commit("billing", "Orders", 0, 2)
	must(t, b.Close())

	path := filepath.Join(dir, "config", "consumerOffset.json")
	good, err := os.ReadFile(path)
	must(t, err)
	starts := func(what string, at int64) {
		b, err := broker.Open(context.Background(), broker.Options{Dir: dir, Name: "broker-a", Listen: "127.0.0.1:0", HA: "127.0.0.1:0"})
		if at < 0 {
			if !errors.Is(err, tables.ErrNoGoodCopy) || !strings.Contains(err.Error(), path+".bak") {
				t.Errorf("%s: %v", what, err)
			}
			return
		}
		must(t, err)
		if n := connect(t, b).committed("billing", "Orders", 0); n != at {
			t.Errorf("%s: the group is at %d", what, n)
		}
		must(t, b.Close())
	}
	spare, err := os.ReadFile(path + ".bak")
	must(t, err)
	for _, n := range []int{0, 1, len(good) / 2, len(good) - 1} {
		must(t, os.WriteFile(path, good[:n], 0o644))
		must(t, os.WriteFile(path+".bak", spare, 0o644))
		starts(fmt.Sprint("truncated at ", n), 1)
	}
	must(t, os.WriteFile(path+".bak", spare, 0o644))
	must(t, os.Remove(path))
	starts("missing", 1)
	must(t, os.WriteFile(path, good[:9], 0o644))
	must(t, os.WriteFile(path+".bak", nil, 0o644))
	starts("both are corrupt", -1)
	must(t, os.WriteFile(path, good, 0o644))
	starts("restored", 2)
}

// Changes by an administrator, and the topic that a message has created, survive a kill right after the answer.
func TestSettingsSurviveKill(t *testing.T) {
	dir := t.TempDir()
	address, _, kill := killable(t, broker.Options{Dir: dir})
	c := connectTo(t, address)
	set := func(code int32, body string, fields ...any) {
		t.Helper()
		c.succeeds(c.ask(code, body, fields...))
	}
	c.consumer("billing", "Orders")
	c.send("Orders", 0, "x")
	c.commit("billing", "Orders", 0, 1)
	for _, name := range []string{"audit", "gone"} {
		set(remoting.UpdateAndCreateGroup, `{"groupName":"`+name+`","retryMaxTimes":3}`)
	}
	set(remoting.DeleteGroup, "", "groupName", "gone")
	set(remoting.ResetOffset, "", "topic", "Orders", "group", "billing", "timestamp", 0)
	set(remoting.UpdateAndCreateTopic, "", "topic", "Bills", "readQueueNums", 3, "writeQueueNums", 3, "perm", 6)
	c.send("Made", 0, "y")
	kill()

	b := open(t, broker.Options{Dir: dir})
	c = connect(t, b)
	if a := c.ask(remoting.GetTopicConfig, "", "topic", "Bills"); !strings.Contains(string(a.Body), `"writeQueueNums":3`) {
		t.Errorf("the topic: %+v %s", a, a.Body)
	}
	if got := bodies(t, c.pull("billing", "Made", 0, 0, 0).Body); fmt.Sprint(got) != "[y]" {
		t.Errorf("the message that created a topic: %v", got)
	}
	if at := c.committed("billing", "Orders", 0); at != 0 {
		t.Errorf("the group that was reset is at %d", at)
	}
	groups := string(c.ask(remoting.GetAllGroupConfig, "").Body)
	if !strings.Contains(groups, `"retryMaxTimes":3`) || strings.Contains(groups, `"gone":{`) {
		t.Errorf("groups: %s", groups)
	}
}

// A topic is deleted and created again. Master and slave have the same messages, also after a restart of both.
func TestRecreatedTopicAtMasterAndSlave(t *testing.T) {
	t.Parallel()
	g, dirs := &group{t: t}, []string{t.TempDir(), t.TempDir()}
	master, slave := g.begin(dirs[0], 0), g.begin(dirs[1], 1)
	c := connect(t, master)
	for range 100 {
		c.send("Orders", 0, "old")
	}
	c.succeeds(c.ask(remoting.DeleteTopicInBroker, "", "topic", "Orders"))
	for range 10 {
		c.send("Orders", 0, "new")
	}
	for range 2 {
		follows(t, slave, master)
		for _, b := range []*broker.Broker{master, slave} {
			must(t, b.Store().Dispatch(context.Background()))
			c := connect(t, b)
			var got []string // in several pulls, if it is taken for data on disk
			a := c.pull("g", "Orders", 0, 0, 0)
			for ; a.Code == remoting.Success; a = c.pull("g", "Orders", 0, int64(len(got)), 0) {
				got = append(got, bodies(t, a.Body)...)
			}
			if strings.Join(got, " ") != strings.Repeat("new ", 9)+"new" || field(t, a, "maxOffset") != 10 {
				t.Errorf("%s: %q %+v", b.Node().Status().Name, got, a.Fields)
			}
		}
		must(t, master.Close())
		must(t, slave.Close())
		master, slave = g.begin(dirs[0], 0), g.begin(dirs[1], 1)
	}
	must(t, master.Close())
	must(t, slave.Close())
}
