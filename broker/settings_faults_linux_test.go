package broker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
)

// answers is what a broker tells of all that a change of settings concerns.
type answers struct {
	settings     string
	orders       int64 // the end of queue 0
	audit, staff int64 // the offsets there; -1: none
	hasLeases    bool  // the group Audit
}

// settingChange is a request with the answers after it.
type settingChange struct {
	request func(client) *remoting.Command
	after   answers
	frees   bool // it works on a full disk
}

// trio is a master and two slaves that have the result of populate, and a lease.
type trio struct {
	*members
	clients [3]client
}

func newTrio(t *testing.T, masterDir string) *trio {
	m := &trio{members: newMembers(t, func(o *broker.Options) {
		o.Store.NoIndex, o.Store.Retention.Interval = true, time.Hour
	})}
	m.dirs[0] = masterDir
	for i := range m.clients {
		m.join(i, int64(i))
	}
	m.awaitSlaves()
	m.clients[0].populate()
	m.clients[0].pop("2", "consumerGroup", "Audit", "queueId", 0)
	c := m.clients[0]
	c.succeeds(c.ask(remoting.DeleteGroup, "", "groupName", "none")) // saves and sends the offsets
	m.awaitAnswers(unchanged)
	return m
}

var unchanged = answers{populated, 3, 2, 1, true}

func (m *trio) join(i int, id int64) { m.clients[i] = m.start(i, id) }

func (m *trio) awaitSlaves() {
	for _, slave := range m.running[1:] {
		if slave != nil {
			follows(m.t, slave, m.running[0])
		}
	}
}

func (m *trio) answers(i int) answers {
	c, store := m.clients[i], m.running[i].Store()
	a := answers{settings: c.settings()}
	a.audit, a.staff = c.committed("Audit", "Orders", 0), c.committed("Staff", "Orders", 0)
	a.orders = field(m.t, c.do(brokertest.QueueEnd("Orders", 0)), "offset")
	_ = journal.Read(m.t.Context(), store, func(st *journal.State) error { // fails while a slave truncates
		a.hasLeases = st.Table(journal.Key{Kind: journal.Leases, Group: "Audit", Topic: "Orders"}).Len() > 0
		return nil
	})
	return a
}

func (m *trio) awaitAnswers(want answers) {
	m.t.Helper()
	for i := range m.running {
		waitfor.Equal(m.t, fmt.Sprint("the answers of broker ", i), want, func() answers { return m.answers(i) })
	}
}

// changeUnsaved makes a change, and returns a function that gives a stopped broker its files from before.
func (m *trio) changeUnsaved(change settingChange) (restoreFiles func(i int)) {
	var files [3]string
	for i := range files {
		files[i] = storetest.CopyRunning(m.t, m.file(i, ""))
	}
	m.clients[0].succeeds(change.request(m.clients[0]))
	m.awaitSlaves()
	return func(i int) {
		must(m.t, os.RemoveAll(m.file(i, "")))
		must(m.t, os.Rename(files[i], m.file(i, "")))
	}
}

// All brokers are killed before they have saved their tables.
func killAfterChange(t *testing.T, change settingChange) {
	m := newTrio(t, t.TempDir())
	restoreFiles := m.changeUnsaved(change)
	for i := range m.dirs {
		m.dirs[i] = storetest.CopyRunning(t, m.dirs[i])
		restoreFiles(i)
	}
	m.stop(2, 1, 0)
	t.Cleanup(func() { m.stop(0, 1, 2) }) // before the copies are removed
	m.join(1, 1)
	m.join(2, 2)
	m.join(0, 0)
	m.awaitAnswers(change.after)
}

// The only slave that lacks the change is promoted.
func loseEpochOfChange(t *testing.T, change settingChange) {
	m := newTrio(t, t.TempDir())
	m.stop(1)
	m.clients[0].succeeds(change.request(m.clients[0]))
	waitfor.Equal(t, "the answers of the other slave", change.after, func() answers { return m.answers(2) })
	m.stop(0, 2)
	m.join(1, 1)
	m.promote(1)
	m.join(0, 3)
	m.join(2, 2)
	m.awaitAnswers(unchanged)
}

// The records of the change expire before a slave returns.
func startOverAfterChange(t *testing.T, change settingChange) {
	m := newTrio(t, t.TempDir())
	m.stop(1)
	m.clients[0].succeeds(change.request(m.clients[0]))
	store := m.running[0].Store()
	for range 5 {
		_, err := store.Append(t.Context(), &message.Message{Topic: "Bills", Body: make([]byte, 600<<10)})
		must(t, err)
	}
	m.awaitSlaves()
	must(t, store.SetRetention(warmlog.Retention{MaxBytes: 2 << 20}))
	waitfor.True(t, "the end of the first segment", func() bool { return isTrimmed(t, m.running[0]) })
	m.join(1, 1)
	m.awaitSlaves()
	if oldest, _ := m.running[1].Store().Bounds(); oldest == 0 {
		t.Error("the slave has not started over")
	}
	m.awaitAnswers(change.after)
}

// A slave that has not saved its tables finds the record of the change corrupt.
func repairRecordOfChange(t *testing.T, change settingChange) {
	m := newTrio(t, t.TempDir())
	store := m.running[0].Store()
	next, err := store.QueueEnd(t.Context(), warmlog.JournalTopic, work.SettingsQueue)
	must(t, err)
	restoreFiles := m.changeUnsaved(change)
	m.clients[0].succeeds(m.clients[0].send("Bills", 0, "follows the record"))
	m.awaitSlaves()
	m.stop(1)
	restoreFiles(1)
	var at int64
	for v, err := range store.Messages(t.Context(), warmlog.JournalTopic, work.SettingsQueue, next) {
		must(t, err)
		at = v.PhysicalOffset() + storetest.InBody
		break
	}
	storetest.FlipInLog(t, m.dirs[1], store.SegmentSize(), at)
	m.join(1, 1)
	byteOf := func(i int) byte {
		return storetest.ReadAt(t, filepath.Join(m.dirs[i], "commitlog", "00000000000000000000"), at, 1)[0]
	}
	waitfor.Equal(t, "the repaired byte", byteOf(0), func() byte { return byteOf(1) })
	m.awaitAnswers(change.after)
}

// The disk of the master is full. It may refuse a change that frees nothing.
func changeOnFullDisk(t *testing.T, change settingChange) {
	disk := disktest.Tmpfs.New(t, 12)
	m := newTrio(t, filepath.Join(disk, "store"))
	c := m.clients[0]
	filler := storetest.FillDisk(t, m.running[0].Store(), disk)
	for _, size := range []int{100_000, 3000, 1} {
		for c.send("Bills", 0, strings.Repeat(" ", size)).Code == remoting.Success {
		}
	}
	want := change.after
	if a := change.request(c); strings.Contains(a.Remark, "nothing was changed") && !change.frees {
		want = unchanged
	}
	m.awaitAnswers(want)
	disktest.Free(t, filler)
}

func TestAllBrokersAgreeOnAChangeAfterEachFault(t *testing.T) {
	t.Parallel()
	deleteAudit := func(c client) *remoting.Command {
		return c.ask(remoting.DeleteGroup, "", "groupName", "Audit", "cleanOffset", true)
	}
	changes := map[string]settingChange{
		"topic": {
			request: func(c client) *remoting.Command { return c.setQueues("Bills", 9) },
			after:   answers{"[Audit:5 Bills:9 Orders:2 Staff:6] [ann]", 3, 2, 1, true},
		},
		"group": {
			request: func(c client) *remoting.Command { return c.setRetries("Staff", 7) },
			after:   answers{"[Audit:5 Bills:3 Orders:2 Staff:7] [ann]", 3, 2, 1, true},
		},
		"user": {
			request: func(c client) *remoting.Command { return c.createUser("bob") },
			after:   answers{"[Audit:5 Bills:3 Orders:2 Staff:6] [ann bob]", 3, 2, 1, true},
		},
		"deleted topic": {client.deleteOrders, answers{"[Audit:5 Bills:3 Staff:6] [ann]", 0, -1, -1, false}, true},
		"deleted group": {deleteAudit, answers{"[Bills:3 Orders:2 Staff:6] [ann]", 3, -1, 1, false}, true},
	}
	for fault, run := range map[string]func(*testing.T, settingChange){
		"kill": killAfterChange, "lost epoch": loseEpochOfChange, "start-over": startOverAfterChange,
		"repair": repairRecordOfChange, "full disk": changeOnFullDisk,
	} {
		for name, change := range changes {
			t.Run(fault+"/"+name, func(t *testing.T) {
				t.Parallel()
				run(t, change)
			})
		}
	}
}
