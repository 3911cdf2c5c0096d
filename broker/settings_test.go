package broker_test

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// members are brokers with access control that keep their directories across restarts. The first is the master.
type members struct {
	*group
	dirs    [3]string
	running [3]*broker.Broker
	adjust  func(*broker.Options) // may be nil
}

func newMembers(t *testing.T, adjust func(*broker.Options)) *members {
	m := &members{group: &group{t: t}, dirs: [3]string{t.TempDir(), t.TempDir(), t.TempDir()}, adjust: adjust}
	t.Cleanup(func() { m.stop(0, 1, 2) })
	return m
}

// start opens a broker with an id, and connects the administrator.
func (m *members) start(i int, id int64) client {
	o := m.options(m.dirs[i], id)
	if m.adjust != nil {
		m.adjust(&o)
	}
	b := begin(m.t, secured(m.t, o))
	m.running[i] = b
	if id == 0 {
		m.lead(b)
		waitfor.Call(m.t, "a ready master", b.Node().Ready)
	}
	return login(m.t, b, "root", "secret")
}

func (m *members) stop(all ...int) {
	for _, i := range all {
		if b := m.running[i]; b != nil {
			must(m.t, b.Close())
			m.running[i] = nil
		}
	}
}

func (m *members) promote(i int) {
	must(m.t, m.running[i].Promote(m.t.Context(), true))
	m.lead(m.running[i])
}

func (m *members) file(i int, name string) string { return filepath.Join(m.dirs[i], "config", name) }

// setQueues creates or changes a topic.
func (c client) setQueues(topic string, n int) *remoting.Command {
	c.t.Helper()
	return c.do(brokertest.CreateTopic(topic, n))
}

func (c client) setRetries(group string, n int) *remoting.Command {
	c.t.Helper()
	return c.ask(remoting.UpdateAndCreateGroup, fmt.Sprintf(`{"groupName":%q,"retryMaxTimes":%d}`, group, n))
}

func (c client) createUser(name string) *remoting.Command {
	c.t.Helper()
	return c.ask(remoting.CreateUser, `{"password":"open sesame"}`, "username", name)
}

func (c client) succeeds(answers ...*remoting.Command) {
	c.t.Helper()
	for i, a := range answers {
		if a.Code != remoting.Success {
			c.t.Fatalf("request %d: %+v", i, a)
		}
	}
}

// describeTables lists the topics with their queues and the groups with their retries, if they begin with a capital
// letter and a small one.
func describeTables(topics *tables.Topics, groups *tables.Groups) string {
	all := map[string]int32{}
	for name, topic := range topics.Table {
		all[name] = topic.WriteQueues
	}
	for name, g := range groups.Table {
		all[name] = g.RetryMaxTimes
	}
	maps.DeleteFunc(all, func(name string, _ int32) bool {
		return name[0] < 'A' || name[0] > 'Z' || name[1] < 'a' || strings.HasPrefix(name, "DefaultCluster")
	})
	return strings.TrimPrefix(fmt.Sprint(all), "map")
}

// settings describes the topics, groups and users of a broker.
func (c client) settings() string {
	c.t.Helper()
	topics, err := tables.ParseTopics("answer", c.ask(remoting.GetAllTopicConfig, "").Body)
	must(c.t, err)
	groups, err := tables.ParseGroups("answer", c.ask(remoting.GetAllGroupConfig, "").Body)
	must(c.t, err)
	list := string(c.ask(remoting.ListUsers, "").Body)
	users := slices.DeleteFunc([]string{"ann", "bob"}, func(name string) bool { return !strings.Contains(list, name) })
	return fmt.Sprint(describeTables(topics, groups), " ", users)
}

func (c client) wantSettings(want string) {
	c.t.Helper()
	if got := c.settings(); got != want {
		c.t.Fatalf("the settings are %s, want %s", got, want)
	}
}

func (c client) awaitSettings(want string) {
	c.t.Helper()
	waitfor.Equal(c.t, "the settings", want, c.settings)
}

// awaitOrders waits until queue 0 of Orders has the messages from..to-1.
func (c client) awaitOrders(from, to int) {
	c.t.Helper()
	waitfor.Equal(c.t, "the orders", fmt.Sprint(numbers(from, to)), func() string {
		return fmt.Sprint(bodies(c.t, c.pull("reader", "Orders", 0, 0, 0).Body))
	})
}

// populate creates what changeAll changes.
func (c client) populate() {
	c.t.Helper()
	c.succeeds(c.setQueues("Orders", 2), c.setQueues("Bills", 3), c.setRetries("Audit", 5), c.setRetries("Staff", 6),
		c.createUser("ann"))
	c.sendNumbers(0, 3)
	c.commit("Audit", "Orders", 0, 2)
	c.commit("Staff", "Orders", 0, 1)
}

const (
	populated = "[Audit:5 Bills:3 Orders:2 Staff:6] [ann]"
	changed   = "[Bills:9 New:1 Sent:4 Shop:8 Staff:7] [bob]"
)

// changes returns a request for each kind of change that gets a record if messages wait for slaves.
func (c client) changes() []func() *remoting.Command {
	return append(c.explicitChanges(), func() *remoting.Command { return c.send("Sent", 0, "x") })
}

// explicitChanges returns a request for each kind of change by an administrator.
func (c client) explicitChanges() []func() *remoting.Command {
	ask := func(code int32, body string, fields ...any) func() *remoting.Command {
		return func() *remoting.Command { return c.ask(code, body, fields...) }
	}
	return []func() *remoting.Command{
		func() *remoting.Command { return c.setQueues("Bills", 8) },
		func() *remoting.Command { return c.setQueues("Bills", 9) },
		func() *remoting.Command { return c.setQueues("New", 1) },
		ask(remoting.DeleteTopicInBroker, "", "topic", "Orders"),
		func() *remoting.Command { return c.setRetries("Staff", 7) },
		func() *remoting.Command { return c.setRetries("Shop", 8) },
		ask(remoting.SetMessageRequestMode, `{"consumerGroup":"Staff","topic":"Bills","mode":"POP"}`),
		ask(remoting.DeleteGroup, "", "groupName", "Audit", "cleanOffset", true),
		func() *remoting.Command { return c.createUser("bob") },
		ask(remoting.CreateACL, `{"policies":[]}`, "subject", "User:ann"),
		ask(remoting.DeleteUser, "", "username", "ann"),
	}
}

func (c client) changeAll() {
	c.t.Helper()
	for _, change := range c.changes() {
		c.succeeds(change())
	}
}

func waitForOneSlave(o *broker.Options) { o.Acks = 1 }

func TestChangesOfSettingsAreRefusedLikeMessages(t *testing.T) {
	t.Parallel()
	m := newMembers(t, waitForOneSlave)
	at, _ := m.start(0, 0), m.start(1, 1)
	awaitAccepts(t, m.running[0], true)
	at.populate()
	m.stop(1)
	awaitAccepts(t, m.running[0], false)
	var requests sync.WaitGroup // each waits a moment for the slave
	for i, change := range at.changes() {
		requests.Go(func() {
			if a := change(); a.Code != remoting.ServiceNotAvailable {
				t.Errorf("change %d without a slave: %+v", i, a)
			}
		})
	}
	requests.Wait()
	at.wantSettings(populated)
	at.awaitOrders(0, 3)

	m.stop(0)
	there := m.start(1, 1)
	wantCode(t, there.ask(remoting.DeleteUser, "", "username", "ann"), remoting.ServiceNotAvailable)
	there.wantSettings(populated)
}

// The log of the slave is enough: it has lost its files, and the master sends no document.
func TestConfirmedSettingsAreInTheLogOfTheSlave(t *testing.T) {
	t.Parallel()
	m := newMembers(t, waitForOneSlave)
	at, _ := m.start(0, 0), m.start(1, 1)
	awaitAccepts(t, m.running[0], true)
	at.populate()
	at.changeAll()
	at.wantSettings(changed)
	m.stop(1, 0)
	must(t, os.RemoveAll(m.file(1, "")))

	there := m.start(1, 1)
	m.promote(1)
	there.wantSettings(changed)
	if end, _ := m.running[1].Store().QueueEnd(t.Context(), "Orders", 0); end != 0 {
		t.Errorf("the deleted topic has %d messages", end)
	}
	log, err := os.ReadFile(filepath.Join(m.dirs[1], "commitlog", "00000000000000000000"))
	must(t, err)
	if !bytes.Contains(log, []byte("Staff")) || bytes.Contains(log, []byte("open sesame")) {
		t.Error("the log lacks a group, or has a password")
	}
}

// A master without waits and one slave have changes that the promoted slave lacks.
func TestSettingsOfAnAbandonedEpochAreTakenBack(t *testing.T) {
	t.Parallel()
	m := newMembers(t, nil)
	at, there, third := m.start(0, 0), m.start(1, 1), m.start(2, 2)
	follows(t, m.running[1], m.running[0])
	at.succeeds(at.send("Orders", 0, "of an earlier topic"))
	at.succeeds(at.ask(remoting.DeleteTopicInBroker, "", "topic", "Orders"))
	at.populate()
	there.awaitCommitted("Staff", 1)
	follows(t, m.running[1], m.running[0])
	m.stop(1, 0)

	at = m.start(0, 0)
	for _, change := range at.explicitChanges() {
		at.succeeds(change())
	}
	at.consumer("Audit", "Bills") // creates the group again
	at.succeeds(at.send("Orders", 0, "of a later topic"))
	follows(t, m.running[2], m.running[0])
	third.awaitSettings(at.settings())
	m.stop(0, 2)

	there = m.start(1, 1)
	m.promote(1)
	there.wantSettings(populated)
	check := func(messages int, all ...client) {
		t.Helper()
		for _, c := range all {
			c.awaitSettings(populated)
			c.awaitOrders(0, messages)
			c.awaitCommitted("Audit", 2)
			c.awaitCommitted("Staff", 1)
		}
	}
	at = m.start(0, 3)
	check(3, at) // the new master has not appended anything
	there.sendNumbers(3, 5)
	check(5, at, m.start(2, 2), there)

	m.stop(0, 1, 2)
	topics, _, err := tables.LoadTopics(m.file(0, "topics.json"))
	must(t, err)
	groups, _, err := tables.LoadGroups(m.file(0, "subscriptionGroup.json"))
	must(t, err)
	if got := describeTables(topics, groups); !strings.HasPrefix(populated, got) {
		t.Errorf("the files of the old master have %s", got)
	}
	at = m.start(0, 3)
	m.promote(0)
	at.sendNumbers(5, 6)
	check(6, at, m.start(2, 2))
}

// The slave has received the deletion, but its confirmation is late.
func TestUnconfirmedDeletionWaitsForItsConfirmation(t *testing.T) {
	t.Parallel()
	master := open(t, broker.Options{Acks: 1, DeadAfter: time.Hour})
	path := newValve(t, master.Node().Address().String())
	slave := open(t, broker.Options{ID: 1, DeadAfter: time.Hour, Master: func() string { return path.address }})
	awaitAccepts(t, master, true)
	at, there := connect(t, master), connect(t, slave)
	at.sendNumbers(0, 3)

	path.Lock()
	resume := sync.OnceFunc(path.Unlock)
	defer resume()
	wantCode(t, at.ask(remoting.DeleteTopicInBroker, "", "topic", "Orders"), remoting.FlushSlaveTimeout)
	at.awaitOrders(0, 3)
	there.awaitOrders(0, 3)
	wantCode(t, at.send("Orders", 0, "would have no topic"), remoting.ServiceNotAvailable)
	at.popWant(remoting.ServiceNotAvailable, remoting.PopMessage)

	resume()
	at.awaitCode("a new topic", remoting.Success, func() *remoting.Command { return at.send("Orders", 0, "3") })
	at.awaitOrders(3, 4)
	there.awaitOrders(3, 4)
}

func TestSettingsOutlastTheirRecords(t *testing.T) {
	t.Parallel()
	m := newMembers(t, func(o *broker.Options) {
		o.Store.Retention = warmlog.Retention{MaxBytes: 2 << 20}
		o.Store = storetest.ManualRetention(o.Store)
	})
	at, _ := m.start(0, 0), m.start(1, 1)
	follows(t, m.running[1], m.running[0])
	at.populate()
	at.changeAll()
	for range 40 {
		at.succeeds(at.send("Sent", 0, strings.Repeat("x", 100_000)))
	}
	follows(t, m.running[1], m.running[0])
	m.stop(1)
	wantTrimmed(t, m.running[0], true)

	late := m.start(2, 2)
	awaitVisible(t, m.running[2], m.running[0])
	m.stop(0)
	m.promote(2)
	late.wantSettings(changed)
}

func TestRecordsOfSettingsStayUntilTheTablesAreSaved(t *testing.T) {
	t.Parallel()
	o := broker.Options{Dir: t.TempDir(), Acks: 1}
	o.Store.Retention = warmlog.Retention{MaxAge: time.Hour}
	o.Store = storetest.ManualRetention(o.Store)
	hours := hourClock(&o)
	master := open(t, o)
	open(t, broker.Options{ID: 1, Master: master.Node().Address().String})
	awaitAccepts(t, master, true)
	c := connect(t, master)
	obstacle := filepath.Join(o.Dir, "config", "subscriptionGroup.json.tmp")
	waitfor.Success(t, "an obstacle", func() error { return os.MkdirAll(filepath.Join(obstacle, "x"), 0o755) })
	if a := c.setRetries("Audit", 5); !strings.Contains(a.Remark, filepath.Base(obstacle)) {
		t.Fatalf("the groups are saved: %+v", a)
	}
	for range 3 {
		_, err := master.Store().Append(t.Context(), &message.Message{Topic: "Orders", Body: make([]byte, 600<<10)})
		must(t, err)
	}
	must(t, master.Store().Dispatch(t.Context()))
	hours.Add(2)
	if _, err := master.Store().Retain(t.Context()); err == nil || master.Store().Stats().Min > 0 {
		t.Errorf("the log begins at %d: %v", master.Store().Stats().Min, err)
	}
	must(t, os.RemoveAll(obstacle))
	wantTrimmed(t, master, true)
}

// mqadmin sends these requests to each broker, and maybe to the slave first.
func TestSlavePassesChangesOnToItsMaster(t *testing.T) {
	t.Parallel()
	m := newMembers(t, waitForOneSlave)
	at, there := m.start(0, 0), m.start(1, 1)
	awaitAccepts(t, m.running[0], true)
	at.populate()
	for _, c := range []client{there, at} {
		c.succeeds(c.createUser("bob"), c.ask(remoting.DeleteUser, "", "username", "ann"),
			c.ask(remoting.DeleteTopicInBroker, "", "topic", "Orders"),
			c.ask(remoting.DeleteGroup, "", "groupName", "Audit"))
		at.wantSettings("[Bills:3 Staff:6] [bob]")
		there.awaitSettings("[Bills:3 Staff:6] [bob]")
	}
	wantCode(t, there.ask(remoting.UpdateUser, "{}", "username", "ann"), remoting.UserNotExist)
	bob := login(t, m.running[0], "bob", "open sesame")
	if a := bob.ask(remoting.ViewMessageByID, "", "offset", 0); !strings.Contains(a.Remark, "not a super user") {
		t.Errorf("a user asks for the first record: %+v", a)
	}
}

// A consumer creates a group at a slave that does not know yet that an administrator has.
func TestAutomaticGroupLosesAgainstAnExplicitOne(t *testing.T) {
	t.Parallel()
	m := newMembers(t, nil)
	at := m.start(0, 0)
	at.succeeds(at.setRetries("Audit", 5))
	m.stop(0)
	there := m.start(1, 1)
	there.consumer("Audit", "Orders")
	there.wantSettings("[Audit:16] []")
	at = m.start(0, 0)
	there.awaitSettings("[Audit:5] []")
	at.wantSettings("[Audit:5] []")
}

func TestEditsOfAStoppedBrokerSpread(t *testing.T) {
	t.Parallel()
	for edited, name := range []string{"master", "slave"} {
		t.Run(name, func(t *testing.T) {
			m := newMembers(t, nil)
			at, there := m.start(0, 0), m.start(1, 1)
			follows(t, m.running[1], m.running[0])
			at.populate()
			there.awaitSettings(populated)
			m.stop(edited)
			path := m.file(edited, "topics.json")
			topics, _, err := tables.LoadTopics(path)
			must(t, err)
			orders := topics.Table["Orders"]
			orders.WriteQueues = 7
			topics.Table["Orders"], topics.Table["Added"] = orders, orders
			delete(topics.Table, "Bills")
			must(t, os.WriteFile(path, topics.Encode(), 0o644))

			const want = "[Added:7 Audit:5 Orders:7 Staff:6] [ann]"
			m.start(edited, int64(edited)).wantSettings(want)
			[]client{there, at}[edited].awaitSettings(want)
		})
	}
}

// RocketMQ has run on the store. Its file has no stamps, and the log still has the older records.
func TestRecordsDoNotOverruleALaterFileOfRocketMQ(t *testing.T) {
	t.Parallel()
	m := newMembers(t, nil)
	at, _ := m.start(0, 0), m.start(1, 1)
	follows(t, m.running[1], m.running[0])
	at.populate()
	m.stop(1, 0)
	topics, _, err := tables.LoadTopics(m.file(0, "topics.json"))
	must(t, err)
	delete(topics.Table, "Bills")
	topics.Stamps, topics.Version = nil, topics.Version.Next()
	must(t, os.WriteFile(m.file(0, "topics.json"), topics.Encode(), 0o644))
	for range 2 {
		m.start(0, 0).wantSettings("[Audit:5 Orders:2 Staff:6] [ann]")
		m.stop(0)
	}
}

func TestLoneBrokerWritesNoRecordsOfSettings(t *testing.T) {
	t.Parallel()
	m := newMembers(t, nil)
	at := m.start(0, 0)
	at.populate()
	at.changeAll()
	at.wantSettings(changed)
	for _, q := range m.running[0].Store().Queues() {
		if q.Topic == warmlog.JournalTopic && q.ID != work.DeletionQueue {
			t.Errorf("the store has %v", q)
		}
	}
}

// BenchmarkCreateTopics creates topics at a lone broker. Each is synced, and at most 40,000 fit into the table.
func BenchmarkCreateTopics(b *testing.B) {
	c := connect(b, open(b, broker.Options{}))
	for i := 0; b.Loop(); i++ {
		c.succeeds(c.setQueues(fmt.Sprint("Topic", i), 4))
	}
}
