package broker_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// agedBrokers are brokers whose store keeps messages for 72 hours. Their clock begins 100 hours ago, so that the
// stamps of the tables are not in its future.
type agedBrokers struct {
	*members
	hours atomic.Int64
}

func newAgedBrokers(t *testing.T, adjust func(*broker.Options)) *agedBrokers {
	a := &agedBrokers{}
	a.hours.Store(-100)
	a.members = newMembers(t, func(o *broker.Options) {
		o.Store.Clock = func() time.Time { return time.Now().Add(time.Duration(a.hours.Load()) * time.Hour) }
		o.Store.Retention = warmlog.Retention{MaxAge: 72 * time.Hour, Interval: time.Hour}
		if adjust != nil {
			adjust(o)
		}
	})
	return a
}

// fill appends three segments of the topic Audit, and waits until the running brokers have them.
func (a *agedBrokers) fill(master int) {
	store := a.running[master].Store()
	for range 15 {
		_, err := store.Append(a.t.Context(), &message.Message{Topic: "Audit", Body: make([]byte, 200<<10)})
		must(a.t, err)
	}
	a.awaitLog(master)
}

func (a *agedBrokers) awaitLog(master int) {
	end := a.running[master].Store().Stats().Written
	for _, b := range a.running {
		if b != nil {
			waitfor.True(a.t, "the log of the master", func() bool { return b.Store().Stats().Dispatched >= end })
		}
	}
}

// hasDeleted runs retention, and reports whether the log has lost a segment.
func (a *agedBrokers) hasDeleted(i int) bool {
	retain(a.t, a.running[i])
	begin, _ := a.running[i].Store().Bounds()
	return begin > 0
}

func (a *agedBrokers) wantKept(i int) {
	a.t.Helper()
	if a.hasDeleted(i) {
		a.t.Fatalf("broker %d has deleted a segment; the doubt is %q", i, a.doubt(i))
	}
}

func (a *agedBrokers) awaitDeleted(i int) {
	a.t.Helper()
	waitfor.State(a.t, "a deleted segment", func() (string, bool) { return a.doubt(i), a.hasDeleted(i) })
}

// doubt returns the text of the condition, or an empty one.
func (a *agedBrokers) doubt(i int) string {
	for _, c := range a.running[i].Store().Stats().Conditions {
		if c.Name == warmlog.AgesUnknown {
			return c.Err.Error()
		}
	}
	return ""
}

func (a *agedBrokers) awaitDoubt(i int, text string) {
	a.t.Helper()
	waitfor.State(a.t, fmt.Sprintf("the doubt %q", text), func() (string, bool) {
		doubt := a.doubt(i)
		return doubt, strings.Contains(doubt, text) && (doubt == "") == (text == "")
	})
}

func (a *agedBrokers) own(i int, name string) string {
	return filepath.Join(a.dirs[i], "warmlog", name)
}

// withAudit starts the master with old messages of a topic that is kept for 720 hours. It returns the content that
// topics.json had before that age was set.
func (a *agedBrokers) withAudit() (older []byte) {
	c := a.start(0, 0)
	c.succeeds(c.setUp("Audit", ""))
	a.fill(0)
	a.stop(0)
	older, err := os.ReadFile(a.file(0, "topics.json"))
	must(a.t, err)
	c = a.start(0, 0)
	c.succeeds(c.setUp("Audit", "+reserve.time=720"))
	return older
}

// tableLosses are the ways in which a stopped broker loses the last change of topics.json.
var tableLosses = map[string]func(path string, older []byte) error{
	"torn": func(path string, older []byte) error {
		return errors.Join(os.WriteFile(path, nil, 0o644), os.WriteFile(path+".bak", older, 0o644))
	},
	"corrupt": func(path string, older []byte) error {
		text, err := os.ReadFile(path)
		flipped := strings.Replace(string(text), `"720"`, `"020"`, 1)
		return errors.Join(err, os.WriteFile(path, []byte(flipped), 0o644), os.WriteFile(path+".bak", older, 0o644))
	},
	"missing": func(path string, older []byte) error {
		return errors.Join(os.Remove(path), os.WriteFile(path+".bak", older, 0o644))
	},
	"missing with its backup": func(path string, _ []byte) error { return os.RemoveAll(filepath.Dir(path)) },
	"older":                   func(path string, older []byte) error { return os.WriteFile(path, older, 0o644) },
}

func TestLostTableKeepsTheAgesOfTopics(t *testing.T) {
	storetest.Each(t, tableLosses, func(t *testing.T, lose func(string, []byte) error) {
		a := newAgedBrokers(t, nil)
		older := a.withAudit()
		a.stop(0)
		must(t, lose(a.file(0, "topics.json"), older))
		a.hours.Store(0)
		c := a.start(0, 0)
		a.wantKept(0)
		c.succeeds(c.setQueues("Audit", 2)) // as a script does at each deployment
		wantAges(t, a.running[0], "map[Audit:720h0m0s]")
		c.succeeds(c.setUp("Audit", "-reserve.time"))
		a.awaitDeleted(0)
	})
}

func TestOlderTableBringsNoShortAgeBack(t *testing.T) {
	t.Parallel()
	a := newAgedBrokers(t, nil)
	c := a.start(0, 0)
	c.succeeds(c.setUp("Audit", "+reserve.time=1"), c.setUp("Bills", "+reserve.time=1"))
	a.stop(0)
	older, err := os.ReadFile(a.file(0, "topics.json"))
	must(t, err)
	c = a.start(0, 0)
	c.succeeds(c.setUp("Audit", "-reserve.time"), c.ask(remoting.DeleteTopicInBroker, "", "topic", "Bills"),
		c.setUp("Bills", ""))
	a.stop(0)
	must(t, os.WriteFile(a.file(0, "topics.json"), older, 0o644))
	a.start(0, 0)
	wantAges(t, a.running[0], "map[]")
}

// A store of release 0.4 has no copy of the ages.
func TestTableThatIsLostWithItsCopyStopsAgesUntilTheOperatorActs(t *testing.T) {
	storetest.Each(t, tableLosses, func(t *testing.T, lose func(string, []byte) error) {
		a := newAgedBrokers(t, nil)
		older := a.withAudit()
		a.stop(0)
		must(t, errors.Join(lose(a.file(0, "topics.json"), older), os.Remove(a.own(0, "ages"))))
		a.hours.Store(0)
		for range 2 {
			a.start(0, 0)
			a.wantKept(0)
			a.awaitDoubt(0, a.own(0, "ages-unknown"))
			must(t, a.running[0].Store().Health())
			a.stop(0)
		}
		a.start(0, 0)
		must(t, os.Remove(a.own(0, "ages-unknown")))
		a.awaitDeleted(0)
		a.stop(0)
		a.start(0, 0)
		a.fill(0)
		a.hasDeleted(0)
		a.awaitDoubt(0, "")
	})
}

func TestSizeLimitAppliesWhileAgesAreUnknown(t *testing.T) {
	t.Parallel()
	a := newAgedBrokers(t, nil)
	a.withAudit()
	a.stop(0)
	must(t, errors.Join(os.RemoveAll(a.file(0, "")), os.WriteFile(a.own(0, "ages"), []byte("torn"), 0o644)))
	a.start(0, 0)
	a.awaitDoubt(0, "topics.json")
	must(t, a.running[0].Store().SetRetention(warmlog.Retention{MaxAge: 72 * time.Hour, MaxBytes: 1 << 20}))
	a.awaitDeleted(0)
}

func TestStoreWithoutATableOrWithoutACopyExpires(t *testing.T) {
	storetest.Each(t, map[string][]string{
		"of the library": {"config", "warmlog/digests", "warmlog/ages"},
		"of release 0.4": {"warmlog/ages"},
	}, func(t *testing.T, absent []string) {
		a := newAgedBrokers(t, nil)
		c := a.start(0, 0)
		c.succeeds(c.setUp("Audit", ""))
		a.fill(0)
		a.stop(0)
		for _, name := range absent {
			must(t, os.RemoveAll(filepath.Join(a.dirs[0], name)))
		}
		a.hours.Store(0)
		a.start(0, 0)
		if !a.hasDeleted(0) {
			t.Errorf("no segment is deleted; the doubt is %q", a.doubt(0))
		}
	})
}

func TestSlaveExpiresOnlyWithTheTableOfItsMaster(t *testing.T) {
	storetest.Each(t, map[string]replication.Protocol{
		"own protocol": replication.Warmlog, "RocketMQ's protocol": replication.RocketMQ,
	}, func(t *testing.T, protocol replication.Protocol) {
		address, _ := names(t)
		a := newAgedBrokers(t, func(o *broker.Options) {
			o.TrustedNetwork = protocol == replication.RocketMQ // that has no credentials
			if o.NameServers = []string{address}; o.ID != 0 {
				o.Protocol = protocol
			}
		})
		c := a.start(0, 0)
		a.start(1, 1)
		c.succeeds(c.setUp("Audit", ""))
		waitfor.True(t, "the slave", func() bool { return len(a.running[0].Node().Others(nil)) > 0 })
		a.fill(0)
		a.stop(1)
		c.succeeds(c.setUp("Audit", "+reserve.time=720"))
		a.hours.Store(0)
		a.start(1, 1)
		a.wantKept(1)
		awaitAges(t, a.running[1], "map[Audit:720h0m0s]")
		a.awaitDoubt(1, "")
		a.wantKept(1)
		c.succeeds(c.setUp("Audit", "-reserve.time"))
		a.awaitDeleted(1)
	})
}

func TestSlaveWithoutItsMasterKeepsOldSegments(t *testing.T) {
	t.Parallel()
	a := newAgedBrokers(t, nil)
	c := a.start(0, 0)
	a.start(1, 1)
	c.succeeds(c.setUp("Audit", ""))
	a.fill(0)
	a.stop(0)
	a.awaitDoubt(1, "not connected")
	a.hours.Store(0)
	a.wantKept(1)
	a.stop(1)
	a.start(1, 1)
	a.wantKept(1)
	a.promote(1)
	a.awaitDeleted(1)
}

func TestIntactSlaveEndsTheDoubtOfItsMasterAndANewOneSharesIt(t *testing.T) {
	t.Parallel()
	a := newAgedBrokers(t, nil)
	a.withAudit() // before there is a slave, and so without a record
	a.start(1, 1)
	a.awaitLog(0)
	awaitAges(t, a.running[1], "map[Audit:720h0m0s]")
	a.stop(1, 0)
	must(t, errors.Join(os.RemoveAll(a.file(0, "")), os.Remove(a.own(0, "ages"))))
	a.hours.Store(0)
	a.startAlone(0)
	a.start(2, 2)
	a.awaitLog(0)
	a.awaitDoubt(2, "topics.json")
	a.wantKept(0)
	a.wantKept(2)

	a.start(1, 1)
	for i := range 3 {
		awaitAges(t, a.running[i], "map[Audit:720h0m0s]")
		a.awaitDoubt(i, "")
		a.wantKept(i)
		waitfor.True(t, "the removal of the mark", func() bool {
			_, err := os.Stat(a.own(i, "ages-unknown"))
			return err != nil
		})
	}
}

func TestNewSlaveCopiesTheMessagesOfATopicWithALongerAge(t *testing.T) {
	t.Parallel()
	a := newAgedBrokers(t, nil)
	a.withAudit()
	a.hours.Store(0)
	a.start(1, 1)
	a.awaitLog(0)
	awaitAges(t, a.running[1], "map[Audit:720h0m0s]")
	a.wantKept(1)
}

// startAlone starts a master that does not wait for its former slaves.
func (a *agedBrokers) startAlone(i int) {
	adjust := a.adjust
	defer func() { a.adjust = adjust }()
	a.adjust = func(o *broker.Options) {
		adjust(o)
		o.AcceptLoss = true
	}
	a.start(i, 0)
}

func TestPromotedSlaveKeepsTheDoubtOfItsTable(t *testing.T) {
	t.Parallel()
	a := newAgedBrokers(t, nil)
	a.withAudit()
	a.start(1, 1)
	a.awaitLog(0)
	awaitAges(t, a.running[1], "map[Audit:720h0m0s]")
	a.stop(1, 0)
	must(t, errors.Join(os.RemoveAll(a.file(1, "")), os.Remove(a.own(1, "ages"))))
	a.hours.Store(0)
	a.start(1, 1)
	a.promote(1)
	a.awaitDoubt(1, "topics.json")
	a.wantKept(1)
	a.start(0, 2)
	awaitAges(t, a.running[1], "map[Audit:720h0m0s]")
	a.awaitDoubt(1, "")
}

// The slave has the table of its master, but not the records of the changes. It cannot get them before it has deleted.
func TestFullSlaveExpiresByTheAgesOfItsMaster(t *testing.T) {
	t.Parallel()
	disk := disktest.Tmpfs.New(t, 32)
	a := newAgedBrokers(t, func(o *broker.Options) {
		if o.ID == 0 { // if it deleted its log before the slave connects again, that one would start over instead
			o.Store.Retention.MaxAge = 1000 * time.Hour
		}
	})
	a.dirs[1] = filepath.Join(disk, "store")
	c := a.start(0, 0)
	a.start(1, 1)
	c.succeeds(c.setUp("Audit", ""))
	a.fill(0)
	master, slave := a.running[0].Store(), a.running[1].Store()
	filler := disktest.Fill(t, disk)
	defer disktest.Free(t, filler)
	for range 40 { // more than the slave has allocated
		_, err := master.Append(t.Context(), &message.Message{Topic: "Audit", Body: make([]byte, 200<<10)})
		must(t, err)
	}
	end := master.Stats().Written
	c.succeeds(c.setUp("Audit", "+reserve.time=720"))
	awaitAges(t, a.running[1], "map[Audit:720h0m0s]")
	if slave.Stats().Written > end {
		t.Fatal("the slave has got the record")
	}
	a.hours.Store(0)
	a.wantKept(1)
	c.succeeds(c.setUp("Audit", "-reserve.time"))
	waitfor.True(t, "a segment that the slave deletes to go on", func() bool {
		begin, _ := slave.Bounds()
		return begin > 0
	})
}

func TestRunOfRetentionEndsWhenItsAgesBecomeDoubtful(t *testing.T) {
	t.Parallel()
	expiring, proceed := make(chan struct{}), make(chan struct{})
	hold := sync.OnceFunc(func() {
		close(expiring)
		<-proceed
	})
	a := newAgedBrokers(t, func(o *broker.Options) {
		if o.ID != 0 {
			o.Store.Events.Expiring = func(warmlog.Expired) { hold() }
		}
	})
	c := a.start(0, 0)
	a.start(1, 1)
	c.succeeds(c.setUp("Audit", ""))
	a.fill(0)
	a.hasDeleted(1)
	a.awaitDoubt(1, "")
	a.hours.Store(0)
	slave, result := a.running[1], make(chan []warmlog.Expired)
	go func() {
		deleted, _ := slave.Store().Retain(t.Context())
		result <- deleted
	}()
	waitfor.Receive(t, "the first deletion", expiring)
	a.stop(0)
	waitfor.True(t, "the end of the connection", func() bool { return !slave.Node().Others(nil)[0].Connected })
	close(proceed)
	waitfor.Receive(t, "the end of the run", result)
	a.wantKept(1)
}

// Each change comes at once, before a periodic look at the ages.
func TestNewGroupKnowsItsAgesAfterAnEarlyChange(t *testing.T) {
	storetest.Each(t, map[string]func(a *agedBrokers, c client) (master int){
		"promotion": func(a *agedBrokers, c client) int {
			a.promote(1)
			return 1
		},
		"lost master": func(a *agedBrokers, c client) int {
			a.stop(0)
			a.promote(1)
			return 1
		},
		"number of slaves": func(a *agedBrokers, c client) int {
			c.configure("in-sync=1")
			return 0
		},
	}, func(t *testing.T, change func(*agedBrokers, client) int) {
		var a *agedBrokers
		a = newAgedBrokers(t, func(o *broker.Options) {
			if o.ID == 0 { // it waits for its replica, and so becomes the master after its start
				o.Replicas, o.Acks = []string{*a.ha.Load()}, replication.NoAcks
			}
		})
		a.start(1, 1)
		a.lead(a.running[1])
		c := a.start(0, 0)
		c.succeeds(c.setRetries("readers", 3)) // a record, and no topic
		a.awaitLog(0)
		master := change(a, c)
		a.fill(master)
		a.hasDeleted(master) // it has seen the segments
		a.hours.Store(0)
		a.awaitDeleted(master)
	})
}
