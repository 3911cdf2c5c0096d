package upgrade_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication/etcdlease"
)

var (
	admin = remoting.Credentials{AccessKey: "admin", SecretKey: "admin-password"}
	shop  = remoting.Credentials{AccessKey: "shop", SecretKey: "shop-password"}
)

const (
	clusterName = "DefaultCluster/broker-a"
	etcdPrefix  = "/warmlog/" + clusterName + "/"
)

// work is the file work.json beside a store with waiting work: what its clients and etcd had when the broker stopped.
type work struct {
	Stopped     time.Time
	Lease       fields // acknowledges the message 1
	Timer       fields // recalls the timer message "recalled"
	Transaction fields // ends the transaction "open"
	Etcd        map[string]string
}

func pop() *remoting.Command {
	return request(remoting.PopMessage, "", progressOf("workers", "Orders").with(fields{
		"maxMsgNums": "3", "invisibleTime": itoa(time.Hour.Milliseconds()),
	}))
}

// popped returns the bodies in the answer to a pop, and the fields that acknowledge each.
func popped(t *testing.T, answer *remoting.Command) (bodies []string, leases []fields) {
	for _, v := range brokertest.Records(t, answer.Body) {
		bodies = append(bodies, string(v.Body()))
		leases = append(leases, progressOf("workers", "Orders").with(fields{
			"offset": itoa(v.QueueOffset()), "extraInfo": "0 0 0 " + field(answer, "reviveQid"),
		}))
	}
	return bodies, leases
}

// beginTransaction returns the fields that end the transaction.
func beginTransaction(c client, body string) fields {
	answer := c.ask(send("Payments", 0, body, fields{"TRAN_MSG": "true", "PGROUP": "shop"}))
	offset := brokertest.OffsetOf(c.t, answer)
	return fields{
		"producerGroup": "shop", "msgId": body, "commitLogOffset": itoa(offset),
		"tranStateTableOffset": field(answer, "queueOffset"),
	}
}

func endTransaction(transaction fields, result int32) *remoting.Command {
	return request(remoting.EndTransaction, "", transaction.with(fields{"commitOrRollback": itoa(int64(result))}))
}

func dialEtcd(t *testing.T, etcd *etcdtest.Server) *clientv3.Client {
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{etcd.Address}, Logger: zap.NewNop()})
	storetest.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// adminFlag returns the flag that enables access control.
func adminFlag(t *testing.T) string {
	login := filepath.Join(t.TempDir(), "admin")
	storetest.Must(t, os.WriteFile(login, []byte(admin.AccessKey+":"+admin.SecretKey), 0o600))
	return "--admin-file=" + login
}

// leaveWork lets the broker of a release accept work that it does not finish. A broker that is to be killed also
// deletes the segment with the timers and open transactions, so that the log has only their copies.
func leaveWork(t *testing.T, r release, f fixture) {
	etcd, n := etcdtest.Start(t), newNode(t, f.dir())
	n.flags = []string{
		"--broker-id=1", "--lease=etcd://" + etcd.Address, adminFlag(t), anyDiskUse, "--segment-size=65536",
		"--transaction-timeout=1h",
	}
	n.start(r, "--init")
	c := client{t, n.address(), admin}
	var w work

	c.retry(send("Later", 0, "level", fields{"DELAY": "18"})) // 2 hours
	c.ask(send("Later", 0, "soon", fields{"TIMER_DELAY_SEC": "3000"}))
	c.ask(send("Later", 0, "late", fields{"TIMER_DELAY_SEC": "36000"}))
	timer := c.ask(send("Later", 0, "recalled", fields{"TIMER_DELAY_SEC": "3000"}))
	w.Timer = fields{"topic": "Later", "recallHandle": field(timer, "recallHandle")}
	w.Transaction = beginTransaction(c, "open")
	beginTransaction(c, "checked")
	if f.isKilled() {
		n.start(r, "--retention-bytes=262144")
		waitfor.True(t, "the deletion of the first segment", func() bool {
			c.retry(send("Filler", 0, strings.Repeat("x", 20<<10), fields{"KEYS": "filler", "UNIQ_KEY": "filler"}))
			c.ask(request(remoting.DeleteExpiredCommitLog, "", nil))
			_, err := os.Stat(f.segment(0))
			return os.IsNotExist(err)
		})
		n.start(r)
	}

	c.retry(send("Orders", 0, "0", nil))
	for _, body := range []string{"1", "2", "3"} {
		c.ask(send("Orders", 0, body, nil))
	}
	c.commit("billing", "Orders", 2)
	awaitSaved(t, f.Offsets(), "billing")
	_, leases := popped(t, c.ask(pop()))
	c.ask(request(remoting.AckMessage, "", leases[0]))
	w.Lease = leases[1]

	c.ask(endTransaction(beginTransaction(c, "committed"), message.SysFlagCommit))
	c.ask(endTransaction(beginTransaction(c, "rolled-back"), message.SysFlagRollback))

	c.ask(createUser(shop))
	const policy = `{"policies":[{"entries":[{"decision":"Allow","actions":["Pub"],"resource":"Topic:Orders"}]}]}`
	c.ask(request(remoting.CreateACL, policy, fields{"subject": "User:" + shop.AccessKey}))

	values, err := dialEtcd(t, etcd).Get(t.Context(), etcdPrefix, clientv3.WithPrefix())
	storetest.Must(t, err)
	w.Etcd = map[string]string{}
	for _, kv := range values.Kvs {
		w.Etcd[string(kv.Key)] = string(kv.Value)
	}
	f.end(n)
	w.Stopped = time.Now().UTC()
	text, err := json.Marshal(w)
	storetest.Must(t, err)
	f.write(t, "work.json", text)
}

// awaitSaved waits until a file has some text.
func awaitSaved(t *testing.T, path, text string) {
	t.Helper()
	waitfor.Text(t, path, text, func() string {
		content, _ := os.ReadFile(path) // it may not exist yet
		return string(content)
	})
}

// successor is today's broker on a store with waiting work.
type successor struct {
	client
	work
	*broker.Broker
	hours atomic.Int64 // by which the clock was set forward
}

// succeed opens the broker with a clock that continues where that of the release has stopped.
func succeed(t *testing.T, f fixture, o broker.Options) *successor {
	s := &successor{work: fixtures.Lines[work](t, f.path("work.json"))[0]}
	began := time.Now()
	o.Store.Clock = func() time.Time {
		return s.Stopped.Add(time.Since(began) + time.Duration(s.hours.Load())*time.Hour)
	}
	o.Dir = f.dir()
	o.Transactions = broker.TransactionOptions{
		Timeout: time.Hour, CheckInterval: 10 * time.Millisecond, MaxChecks: 1 << 30,
	}
	s.Broker, s.client = openBroker(t, o)
	waitfor.Call(t, "the master", s.Node().Ready)
	return s
}

// awaitBodies waits until queue 0 of a topic has exactly these bodies, in any order.
func (s *successor) awaitBodies(topic, want string) {
	s.t.Helper()
	waitfor.Equal(s.t, "the messages of "+topic, want, func() string {
		all := strings.Fields(bodies(s.t, s.Store(), topic))
		slices.Sort(all)
		return strings.Join(all, " ")
	})
}

// wantPopped pops messages and acknowledges them.
func (s *successor) wantPopped(want ...string) {
	s.t.Helper()
	got, leases := popped(s.t, s.ask(pop()))
	if !slices.Equal(got, want) {
		s.t.Errorf("popped %q, want %q", got, want)
	}
	for _, lease := range leases {
		s.ask(request(remoting.AckMessage, "", lease))
	}
}

// commitChecked connects a producer that commits each transaction that the broker checks.
func (s *successor) commitChecked() {
	commit := func(r *remoting.Request) {
		end := endTransaction(fields{"producerGroup": "shop"}, message.SysFlagCommit)
		end.Fields = append(end.Fields, r.Fields...)
		_ = r.Conn().SendOneWay(end) // else the broker checks again
	}
	conn := brokertest.DialWith(s.t, s.address, remoting.Options{Credentials: admin, Handler: commit})
	const heartbeat = `{"clientID":"producer","producerDataSet":[{"groupName":"shop"}]}`
	_, err := call(s.t.Context(), conn, request(remoting.HeartBeat, heartbeat, nil))
	storetest.Must(s.t, err)
}

// finishWork checks that the broker continues all that leaveWork has left, and repeats nothing.
func (s *successor) finishWork() {
	s.awaitProgress("billing", "Orders", 2)
	s.wantPopped("3")
	s.ask(request(remoting.AckMessage, "", s.Lease))
	s.ask(request(remoting.RecallMessage, "", s.Timer))
	s.awaitBodies("Later", "")
	s.awaitBodies("Payments", "committed")
	s.ask(endTransaction(s.Transaction, message.SysFlagCommit))
	s.awaitBodies("Payments", "committed open")

	s.hours.Add(3)
	s.wantPopped("2")
	s.awaitBodies("Later", "level soon")
	s.commitChecked()
	s.awaitBodies("Payments", "checked committed open")
	s.hours.Add(8)
	s.awaitBodies("Later", "late level soon")

	user, unsigned := client{s.t, s.address, shop}, client{t: s.t, address: s.address}
	user.ask(send("Orders", 0, "4", nil))
	for topic, c := range map[string]client{"Later": user, "Orders": unsigned} {
		if answer, err := c.try(send(topic, 0, "denied", nil)); answer == nil || answer.Code != remoting.NoPermission {
			s.t.Errorf("user %q sends to %s: %v", c.user.AccessKey, topic, err)
		}
	}
}

func TestWaitingWorkIsContinued(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-work*", func(t *testing.T, f fixture) { succeed(t, f, broker.Options{}).finishWork() })
}

// The messages of a release count as those of clients: a retry needs the same key and the same body.
func TestRetriesAreFoundAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-work*", func(t *testing.T, f fixture) {
		var o broker.Options
		o.Store.Deduplication = warmlog.Deduplication{Window: time.Hour, MaxBytes: 1 << 20}
		s := succeed(t, f, o)
		for _, body := range []string{"3", "other", "3", "other"} {
			s.ask(send("Orders", 0, body, fields{"UNIQ_KEY": "3"}))
		}
		s.awaitBodies("Orders", "0 1 2 3 other")
	})
}

// The broker finds itself in the in-sync set that the release has stored, and leads the next epoch without Init.
func TestValuesInEtcdAreContinued(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-work*", func(t *testing.T, f fixture) {
		etcd := etcdtest.Start(t)
		direct := dialEtcd(t, etcd)
		for key, value := range fixtures.Lines[work](t, f.path("work.json"))[0].Etcd {
			_, err := direct.Put(t.Context(), key, value)
			storetest.Must(t, err)
		}
		lease, err := etcdlease.Open(etcdlease.Options{Endpoints: []string{etcd.Address}, Cluster: clusterName})
		storetest.Must(t, err)
		t.Cleanup(func() { _ = lease.Close() })
		before, err := lease.Watch(t.Context(), 0)
		if err != nil || before.Leader == nil || len(before.InSync) != 1 || before.InSync[0] != *before.Leader {
			t.Fatalf("%+v, %v", before, err)
		}
		_, err = direct.Delete(t.Context(), etcdPrefix+"leader") // its lease has ended
		storetest.Must(t, err)

		s := succeed(t, f, broker.Options{ID: 1, Lease: lease})
		if epoch := s.Node().Epoch(); epoch <= before.Epoch {
			t.Errorf("epoch %d, before %d", epoch, before.Epoch)
		}
		s.finishWork()
	})
}

// The stores of the kind "broker" have the progress of a group, and five messages in each of three delay levels. Those
// of the first level were delivered.
func TestProgressAndDelayLevelsAreContinued(t *testing.T) {
	t.Parallel()
	eachStore(t, "*-broker", func(t *testing.T, f fixture) {
		o := broker.Options{Dir: f.dir(), Listen: "127.0.0.1:0", HA: "127.0.0.1:0"}
		o.DelayLevels = []time.Duration{200 * time.Millisecond, 7 * time.Second, 87600 * time.Hour}
		o.Store.LockWait = time.Minute
		var years atomic.Int64
		written := time.UnixMilli(f.messages[0].StoreTimestamp)
		o.Store.Clock = func() time.Time { return written.Add(time.Minute).AddDate(int(years.Load()), 0, 0) }
		b, err := broker.Open(t.Context(), o)
		storetest.Must(t, err)
		defer func() { storetest.Must(t, b.Close()) }()
		c := client{t: t, address: b.Address()}
		c.awaitProgress("billing", "Orders", 12)
		c.awaitProgress("billing", "Again", 3)
		delivered := func() (n [3]int64) {
			for i, topic := range []string{"Later1", "Later2", "Later3"} {
				n[i], _ = b.Store().QueueEnd(t.Context(), topic, 0) // 0 for an unknown queue
			}
			return n
		}
		waitfor.Equal(t, "the second level", [3]int64{5, 5, 0}, delivered)
		years.Add(11)
		waitfor.Equal(t, "the third level", [3]int64{5, 5, 5}, delivered)
	})
}
