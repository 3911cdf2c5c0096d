package naming

import (
	"reflect"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/tables"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func orders(queues int32) map[string]tables.Topic {
	return map[string]tables.Topic{
		"Orders": {
			Perm: 6, ReadQueues: queues, WriteQueues: queues, FilterType: "SINGLE_TAG", Attributes: map[string]string{},
		},
	}
}

// routes is a table whose clock is set by the test.
type routes struct {
	t *testing.T
	Table
	now time.Time
}

func (r *routes) register(one Registration) Registered {
	r.t.Helper()
	got, err := r.Register(&one, r.now)
	if err != nil {
		r.t.Error(err)
	}
	return got
}

func (r *routes) expect(when string, addresses map[int64]string) {
	r.t.Helper()
	list, topics := r.Brokers("Orders")
	if addresses == nil && len(list) == 0 {
		return
	}
	if len(list) != 1 || !reflect.DeepEqual(list[0].Addresses, addresses) || topics[0].ReadQueues != 4 {
		r.t.Errorf("%s: %v %v, want %v", when, list, topics, addresses)
	}
}

func TestBrokersRegisterMoveAndExpire(t *testing.T) {
	table := routes{t: t, now: time.UnixMilli(1e12)}
	master := Registration{Cluster: "c", Name: "a", Address: "m:1", HA: "m:2", Topics: orders(4)}
	slave := Registration{Cluster: "c", Name: "a", ID: 1, Address: "s:1", HA: "s:2", Topics: orders(9)}
	if got := table.register(slave); got != (Registered{}) {
		t.Error("a slave without a master gets the master", got)
	}
	if len(table.Topics()) != 0 {
		t.Error("the topics of a slave are in the routes")
	}
	table.register(master)
	if got := table.register(slave); got != (Registered{"m:1", "m:2"}) {
		t.Error("the slave gets the master", got)
	}
	table.expect("master and slave", map[int64]string{0: "m:1", 1: "s:1"})
	master.Address = "m2:1"
	table.register(master)
	table.expect("the master has another address", map[int64]string{0: "m2:1", 1: "s:1"})
	table.now = table.now.Add(Expiry - 1)
	if !table.Heartbeat("a", "s:1", table.now) || table.Heartbeat("a", "unknown", table.now) {
		t.Error("heartbeats of a known and an unknown broker")
	}
	if expired := table.Expire(table.now.Add(1)); !reflect.DeepEqual(expired, []string{"m2:1"}) {
		t.Error("expired:", expired)
	}
	table.expect("the master has expired", map[int64]string{1: "s:1"})
	table.Unregister("a", "s:1")
	table.expect("the slave has unregistered", nil)
}

// A slave was promoted, and the old master does not know it yet: its registrations do not replace the new route, and the
// new master has one id.
func TestOlderEpochDoesNotReplaceMaster(t *testing.T) {
	table := routes{t: t, now: time.UnixMilli(1e12)}
	old := Registration{Cluster: "c", Name: "a", Address: "old:1", HA: "old:2", Topics: orders(4)}
	promoted := Registration{Cluster: "c", Name: "a", ID: 1, Address: "new:1", HA: "new:2"}
	old.Version.StateVersion, promoted.Version.StateVersion = 3, 3
	table.register(old)
	table.register(promoted)
	promoted.ID, promoted.Version.StateVersion, promoted.Topics = 0, 4, orders(4)
	table.register(promoted)
	table.expect("after the promotion", map[int64]string{0: "new:1"})
	old.Version.Counter = 1000
	table.register(old)
	table.expect("the old master has registered", map[int64]string{0: "new:1"})
	old.ID = 2
	table.register(old)
	table.expect("the old master has become a slave", map[int64]string{0: "new:1", 2: "old:1"})
}
