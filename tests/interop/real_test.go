package interop

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

const segment = 1 << 20

// realBroker starts a RocketMQ broker and returns its address.
func realBroker(t testing.TB, names, dir string, settings ...string) string {
	t.Helper()
	port := ports(t)
	startReal(t, consoleOf(t), port, names, dir, settings...)
	t.Cleanup(func() { java(t, "stop", fmt.Sprint(port)) })
	return local(port)
}

// startReal starts a RocketMQ broker in a Java process, where its port identifies it, and waits for its
// registration.
func startReal(t testing.TB, in *console, port int, names, dir string, settings ...string) {
	t.Helper()
	_, err := in.run(append([]string{"broker", fmt.Sprint(port),
		"brokerClusterName=DefaultCluster", "brokerName=broker-a", "brokerIP1=127.0.0.1", "namesrvAddr=" + names,
		fmt.Sprint("listenPort=", port), fmt.Sprint("haListenPort=", port+1),
		"storePathRootDir=" + dir, "storePathCommitLog=" + filepath.Join(dir, "commitlog"),
		fmt.Sprint("mappedFileSizeCommitLog=", segment), "slaveReadEnable=true", "timerWheelEnable=false",
		"registerNameServerPeriod=10000", "flushDelayOffsetInterval=500", "flushConsumerOffsetInterval=500",
		"brokerFastFailureEnable=false",     // else it rejects requests that waited for 200 ms
		"osPageCacheBusyTimeOutMills=60000", // else it rejects messages while an append takes 1 s
	}, settings...)...)
	must(t, err)
	waitfor.True(t, "it is registered", func() bool {
		if listed(t, names, local(port)) {
			return true
		}
		_, err := in.run("register", fmt.Sprint(port))
		must(t, err)
		return false
	})
}

// killableReal starts a RocketMQ master in its own process.
func killableReal(t testing.TB, port int, names, dir string, settings ...string) (kill func()) {
	t.Helper()
	running, err := newConsole("-Xms256m", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
	must(t, err)
	kill = sync.OnceFunc(func() {
		_ = running.cmd.Process.Kill()
		running.stop()
	})
	t.Cleanup(kill)
	startReal(t, running, port, names, dir, append(settings, "brokerId=0", "brokerRole=ASYNC_MASTER")...)
	return kill
}

// listed reports whether a name server knows a broker.
func listed(t testing.TB, names, address string) bool {
	t.Helper()
	return bytes.Contains(ask(t, names, remoting.GetBrokerClusterInfo, "").Body, []byte(`"`+address+`"`))
}

// realNameServer starts a name server of RocketMQ, and returns its address.
func realNameServer(t testing.TB) string {
	port := ports(t)
	java(t, "nameserver", fmt.Sprint(port), t.TempDir())
	t.Cleanup(func() { java(t, "stop", fmt.Sprint(port)) })
	return local(port)
}

// fill sends messages, delayed ones included, and lets a group read a part of them.
func fill(t testing.TB, names string) {
	t.Helper()
	java(t, "tags", names)
	java(t, "delay", names)
	java(t, "retry", names)
}

// tablesOf returns the tables that slaves copy from a broker.
func tablesOf(
	t testing.TB, address string,
) (topics *tables.Topics, groups *tables.Groups, offsets *tables.Offsets, delays *tables.DelayOffsets) {
	t.Helper()
	get := func(code int32) []byte {
		a := ask(t, address, code, "")
		if a.Code != remoting.Success {
			t.Fatal(code, a.Code, a.Remark)
		}
		return a.Body
	}
	var err error
	topics, err = tables.ParseTopics(address, get(remoting.GetAllTopicConfig))
	must(t, err)
	groups, err = tables.ParseGroups(address, get(remoting.GetAllGroupConfig))
	must(t, err)
	offsets, err = tables.ParseOffsets(address, get(remoting.GetAllConsumerOffset))
	must(t, err)
	delays, err = tables.ParseDelayOffsets(address, get(remoting.GetAllDelayOffset))
	must(t, err)
	return topics, groups, offsets, delays
}

// progressOf returns the sum of a group's committed offsets of a topic.
func progressOf(t testing.TB, address, topic, group string) (n int64) {
	t.Helper()
	_, _, all, _ := tablesOf(t, address)
	for _, offset := range all.Table[tables.KeyOf(topic, group)] {
		n += offset
	}
	return n
}

// end stops a reader after the broker has its final progress. The commit at the reader's end can be too late.
func end(t testing.TB, address, topic, group string, n int64) {
	t.Helper()
	waitfor.Equal(t, "the final progress of "+group, n, func() int64 { return progressOf(t, address, topic, group) })
	java(t, "end", group)
}

// follows waits until a slave has the tables and messages of its master. It calls copy before each check.
func follows(t testing.TB, slave, master string, copy func()) {
	t.Helper()
	waitfor.Equal(t, "the part that the slave lacks", "", func() string {
		copy()
		return missingAt(t, slave, master)
	})
}

func missingAt(t testing.TB, slave, master string) string {
	topics, groups, offsets, delays := tablesOf(t, master)
	topics2, groups2, offsets2, delays2 := tablesOf(t, slave)
	for name, topic := range topics.Table {
		have, ok := topics2.Table[name]
		if !ok || have.ReadQueues != topic.ReadQueues || have.Perm != topic.Perm {
			return fmt.Sprint("topic ", name, ": ", have, topic)
		}
		if strings.HasPrefix(name, "%") || name == "Tags" || name == "Reminders" {
			for queue := range topic.ReadQueues {
				want := pull(t, master, "slaves", name, int(queue), 0)
				if have := pull(t, slave, "slaves", name, int(queue), 0); !bytes.Equal(have.Body, want.Body) {
					return fmt.Sprint("messages of ", name, "/", queue, ": ", len(have.Body), " of ", len(want.Body), " bytes: ", have.Code, " ", have.Remark)
				}
			}
		}
	}
	for name := range groups.Table {
		if _, ok := groups2.Table[name]; !ok && name != "slaves" {
			return "group " + name
		}
	}
	for key, queues := range offsets.Table {
		for queue, offset := range queues {
			if offsets2.Table[key][queue] != offset {
				return fmt.Sprint("progress of ", key, "/", queue, ": ", offsets2.Table[key][queue], " of ", offset)
			}
		}
	}
	for level, offset := range delays.Table {
		if delays2.Table[level] != offset {
			return fmt.Sprint("delay level ", level, ": ", delays2.Table[level], " of ", offset)
		}
	}
	if len(offsets.Table) == 0 || len(delays.Table) == 0 {
		return "all: the master has nothing yet"
	}
	return ""
}

// A RocketMQ broker registers with this name service. Clients find it, and a slave of this project follows it.
func TestSlaveOfRealMaster(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	names := named(t)
	master := realBroker(t, names, t.TempDir(), "brokerId=0", "brokerRole=ASYNC_MASTER")
	slave := openWith(t, names, func(o *broker.Options) {
		o.ID, o.Protocol, o.Store.SegmentSize = 1, replication.RocketMQ, segment
	})
	fill(t, names)
	follows(t, slave.Address(), master, func() {})
}

// A RocketMQ master is killed while it delivers delayed messages, and this project's slave is promoted. Each
// message arrives once.
func TestDelayedByRealMaster(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	const messages = 500
	names, port := named(t), ports(t)
	kill := killableReal(t, port, names, t.TempDir())
	slave := openWith(t, names, func(o *broker.Options) {
		o.ID, o.Protocol, o.Store.SegmentSize = 1, replication.RocketMQ, segment
	})
	waitfor.State(t, "the slave follows", func() (string, bool) {
		s := slave.Node().Status()
		return s.State, s.Master != nil && s.Master.Connected
	})
	for i := range messages {
		a := do(t, local(port), brokertest.Send("Later", 0, fmt.Sprint(i), "g", 1700000000000,
			"i", fmt.Sprint("DELAY\x011\x02UNIQ_KEY\x01", i, "\x02")))
		must(t, brokertest.Err(a, nil))
	}
	waitfor.Equal(t, "delayed messages at the slave", messages, func() int64 {
		return holds(t, slave.Address(), message.ScheduleTopic)
	})
	waitfor.AtLeast(t, "deliveries", messages/5+1, func() int64 { return holds(t, slave.Address(), "Later") })
	kill()
	t.Log("when the master is killed the slave has ", holds(t, slave.Address(), "Later"))
	must(t, slave.Promote(t.Context(), true))
	waitfor.Equal(t, "all are delivered", messages, func() int64 {
		_, _, _, delays := tablesOf(t, slave.Address())
		return delays.Table[1]
	})
	must(t, slave.Store().Sync(t.Context())) // that table also counts the deliveries that readers do not see yet
	next := 0
	for v, err := range slave.Store().Messages(t.Context(), "Later", 0, 0) {
		must(t, err)
		if string(v.Body()) != fmt.Sprint(next) {
			t.Fatalf("message %d is %s", next, v.Body())
		}
		next++
	}
	if next != messages {
		t.Errorf("%d of %d arrived", next, messages)
	}
}

// A RocketMQ broker is the slave of a master of this project. Both use a RocketMQ name server.
func TestRealSlave(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	names := realNameServer(t)
	master := openWith(t, names, func(o *broker.Options) {
		at := ports(t)
		o.Listen, o.HA, o.Store.SegmentSize = local(at), local(at+1), segment
	})
	slave := realBroker(t, names, t.TempDir(), "brokerId=1", "brokerRole=SLAVE")
	fill(t, names)
	_, name, _ := strings.Cut(slave, ":")
	follows(t, slave, master.Address(), func() { java(t, "copy", name) })
}

// A store moves from this broker to a RocketMQ broker and back. Messages, topics, groups, progress and delayed
// messages continue, and so does a trim.
func TestStoreGoesToRealBroker(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	dir := t.TempDir()
	var running *broker.Broker
	ours := func(t *testing.T) (names, at string) {
		names = named(t)
		running = openWith(t, names, func(o *broker.Options) { o.Dir, o.Store.SegmentSize = dir, segment })
		return names, running.Address()
	}
	all := int64(0) // number of messages sent
	read := func(t *testing.T, names, at, group, want string) {
		t.Helper()
		java(t, "read", names, "Ledger", group, "0")
		waitfor.Equal(t, "the messages that "+group+" has read", want, func() string { return counts(t, group) })
		end(t, at, "Ledger", group, all)
	}
	t.Run("first", func(t *testing.T) {
		names, at := ours(t)
		java(t, "send", names, "Ledger", "0", "100")
		all = 100
		read(t, names, at, "readers", "100 0")
		for range 3 {
			_, err := running.Store().Append(t.Context(), &message.Message{Topic: "Trimmed", Body: []byte("old")})
			must(t, err)
		}
		must(t, running.Store().Trim(t.Context(), "Trimmed", 0, 2))
	})
	t.Run("real", func(t *testing.T) {
		names := named(t)
		at := realBroker(t, names, dir, "brokerId=0", "brokerRole=ASYNC_MASTER")
		java(t, "send", names, "Ledger", "100", "50")
		all = 150
		read(t, names, at, "readers", "50 0")
		read(t, names, at, "others", "150 0")
	})
	t.Run("back", func(t *testing.T) {
		names, at := ours(t)
		java(t, "send", names, "Ledger", "150", "50")
		all = 200
		read(t, names, at, "others", "50 0")
		read(t, names, at, "readers", "50 0")
		read(t, names, at, "third", "200 0")
		if low, high, err := running.Store().QueueBounds(t.Context(), "Trimmed", 0); low != 2 || high != 3 {
			t.Errorf("the trimmed queue has %d to %d: %v", low, high, err)
		}
	})
}

// A RocketMQ broker opens the snapshot of a running broker, with a rolled segment, and leaves the shared one unchanged.
func TestRealBrokerOpensSnapshot(t *testing.T) {
	consoleOf(t)
	t.Parallel()
	names, dir := named(t), t.TempDir()
	var behind atomic.Int64
	behind.Store(int64(time.Hour))
	store := openWith(t, names, func(o *broker.Options) {
		o.Store.SegmentSize, o.Store.Retention.MaxAge = segment, 100*time.Minute
		o.Store.Clock = func() time.Time { return time.Now().Add(-time.Duration(behind.Load())) }
	}).Store()
	java(t, "send", names, "Saved", "0", "50")
	behind.Store(0)
	_, err := store.Retain(t.Context())
	must(t, err)
	java(t, "send", names, "Saved", "50", "50")
	if len(store.Segments()) != 2 {
		t.Fatal(store.Segments())
	}
	must(t, store.Snapshot(t.Context(), dir))
	before, err := os.ReadFile(store.Segments()[0].File)
	must(t, err)

	names = named(t)
	at := realBroker(t, names, dir, "brokerId=0", "brokerRole=ASYNC_MASTER")
	java(t, "send", names, "Saved", "100", "50")
	java(t, "read", names, "Saved", "restorers", "0")
	waitfor.Equal(t, "all messages are read", "150 0", func() string { return counts(t, "restorers") })
	end(t, at, "Saved", "restorers", 150)
	if after, err := os.ReadFile(store.Segments()[0].File); !bytes.Equal(before, after) {
		t.Errorf("the shared segment has changed: %v", err)
	}
}
