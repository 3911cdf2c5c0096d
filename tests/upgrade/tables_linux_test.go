package upgrade_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/kv"
	"github.com/warmlog/warmlog/message"
	embedded "github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

const sessionsTopic = consumequeue.TablePrefix + "sessions"

// tableMaster is a master in the process of the test, because the children have no calls for tables.
type tableMaster struct {
	*embedded.Node
	t            *testing.T
	dir, address string
}

// newTableGroup returns an open master with one message, and its slaves, which run some releases and have that message.
func newTableGroup(t *testing.T, ofSlaves ...release) (*tableMaster, []*member) {
	m := &tableMaster{t: t, dir: t.TempDir(), address: testport.Address(t)}
	slaves := newMembers(t, len(ofSlaves))
	for i, slave := range slaves {
		slave.config.Master = m.address
		slave.start(ofSlaves[i])
	}
	m.open()
	m.awaitSlaves(len(slaves))
	_, err := m.Append(t.Context(), &message.Message{Topic: "orders", Body: []byte("order")})
	storetest.Must(t, err)
	for _, slave := range slaves {
		slave.awaitQueue("orders", 0, 1)
	}
	return m, slaves
}

func (m *tableMaster) open() {
	n, err := embedded.Open(m.t.Context(), m.dir, embedded.Options{
		ClientAddress: m.address,
		Store: warmlog.Options{ // with the sizes of package nodeproc
			SegmentSize: segmentSize, QueueFileSize: 20 * 500, IndexEntries: 4096, LockWait: time.Minute,
		},
		Replication: replication.Options{Listen: m.address, Acks: 1},
	})
	storetest.Must(m.t, err)
	m.t.Cleanup(func() { _ = n.Close() }) // the test closes it if it checks the error
	m.Node = n
}

// awaitSlaves waits until the master accepts messages, and exactly so many slaves are in sync.
func (m *tableMaster) awaitSlaves(count int) {
	m.t.Helper()
	waitfor.State(m.t, fmt.Sprint(count, " slaves"), func() (string, bool) {
		s := m.Status().Replication
		return fmt.Sprintf("%+v", s), s.Accepts && len(s.InSync) == 1+count
	})
}

func sessionsIn(t *testing.T, s *warmlog.Store) *kv.Table {
	table, err := kv.Open(s, "sessions")
	storetest.Must(t, err)
	return table
}

func (m *tableMaster) set(ctx context.Context) error {
	_, err := sessionsIn(m.t, m.Store()).Set(ctx, "ann", []byte("online"))
	return err
}

// refusesTables checks that a set fails because of a slave, and writes nothing.
func (m *tableMaster) refusesTables(old *member) {
	m.t.Helper()
	end := m.Store().Stats().Written
	err := m.set(m.t.Context())
	text := fmt.Sprint(err)
	isClear := strings.Contains(text, old.config.Listen) && strings.Contains(text, "release 0.7")
	if !errors.Is(err, warmlog.ErrUnsupported) || !isClear {
		m.t.Fatalf("the first set returns %v", err)
	}
	if now := m.Store().Stats().Written; now != end {
		m.t.Errorf("the log has grown from %d to %d", end, now)
	}
}

// wantClosedToLastRelease checks that the last release neither reads nor changes a store, which has the value.
func wantClosedToLastRelease(t *testing.T, dir string) {
	t.Helper()
	before, n := storetest.Tree(t, dir), newNode(t, dir)
	for _, args := range [][]string{
		{"cat", dir}, {"repair", dir},
		{"serve", "--dir", dir, "--listen", n.address(), "--ha", n.ha(), "--name-service", n.names(), anyDiskUse},
	} {
		out, err := lastRelease.try(t, args...)
		if err == nil || !strings.Contains(fmt.Sprint(string(out), err), "state: version 4") {
			t.Errorf("%s of the last release returns %.200s, %v", args[0], out, err)
		}
	}
	if !maps.Equal(before, storetest.Tree(t, dir)) {
		t.Errorf("the last release has changed %s", dir)
	}
	if e, err := sessionsIn(t, open(t, dir, warmlog.Options{})).Get(t.Context(), "ann"); string(e.Value) != "online" {
		t.Errorf("%s has the value %q: %v", dir, e.Value, err)
	}
}

func TestFirstTableWaitsForTheUpgradeOfEachSlave(t *testing.T) {
	t.Parallel()
	master, slaves := newTableGroup(t, lastRelease, today)
	old := slaves[0]
	master.refusesTables(old)
	old.close()
	master.awaitSlaves(1)
	master.refusesTables(old)

	storetest.Must(t, master.Close())
	former := &member{t: t, config: old.config}
	former.config.Dir, former.config.Listen, former.config.Master = master.dir, master.address, ""
	former.start(lastRelease) // the refusals have left the way back open
	former.awaitQueue("orders", 0, 1)
	former.close()

	master.open()
	old.start(lastRelease)
	master.awaitSlaves(2)
	master.refusesTables(old)
	old.start(today)
	waitfor.Success(t, "the first set", func() error { return master.set(t.Context()) })
	old.awaitQueue(sessionsTopic, 0, 1)
}

func TestLastReleaseRefusesEachStoreWithATable(t *testing.T) {
	t.Parallel()
	storetest.Each(t, map[string]func(*testing.T, *tableMaster, *member) (dir string){
		"master": func(t *testing.T, master *tableMaster, _ *member) string {
			storetest.Must(t, master.Close())
			return master.dir
		},
		"slave": func(_ *testing.T, _ *tableMaster, slave *member) string {
			slave.close()
			return slave.config.Dir
		},
		"killed slave": func(_ *testing.T, _ *tableMaster, slave *member) string {
			slave.Kill()
			return slave.config.Dir
		},
		"backup of the master": func(t *testing.T, master *tableMaster, _ *member) string {
			dir := t.TempDir()
			storetest.Must(t, master.Store().Snapshot(t.Context(), dir))
			return dir
		},
		"backup of the slave": func(t *testing.T, _ *tableMaster, slave *member) string {
			slave.awaitQueue(sessionsTopic, 0, 1)
			dir := t.TempDir()
			storetest.Must(t, slave.Snapshot(dir))
			return dir
		},
	}, func(t *testing.T, leave func(*testing.T, *tableMaster, *member) string) {
		master, slaves := newTableGroup(t, today)
		waitfor.Call(t, "the first set", master.set)
		wantClosedToLastRelease(t, leave(t, master, slaves[0]))
	})
}

// A master that was restarted knows of the table only from its store.
func TestEmptyNodeOfTheLastReleaseCannotJoinAGroupWithATable(t *testing.T) {
	t.Parallel()
	master, _ := newTableGroup(t, today)
	waitfor.Call(t, "the first set", master.set)
	for range 2 {
		late := newMembers(t, 1)[0]
		late.config.Master = master.address
		late.start(lastRelease)
		waitfor.Text(t, "the refusal", "the log has tables", func() string {
			s, err := late.Status()
			storetest.Must(t, err)
			if s.Replication.Written > 0 {
				t.Errorf("the node has copied %d bytes", s.Replication.Written)
			}
			return s.Replication.State
		})
		late.close()
		master.awaitSlaves(1)
		storetest.Must(t, master.Close())
		master.open()
	}
}
