package upgrade_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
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

// The format keeps release 0.7 from opening the store, whose retention would delete the values.
func TestEachStoreWithATableHasTheFormatForIt(t *testing.T) {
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
		dir := leave(t, master, slaves[0])
		if state, err := layout.ReadState(layout.Store(dir).State()); err != nil || !state.HasTables {
			t.Errorf("the state of %s is %+v: %v", dir, state, err)
		}
		e, err := sessionsIn(t, open(t, dir, warmlog.Options{})).Get(t.Context(), "ann")
		if string(e.Value) != "online" {
			t.Errorf("%s has the value %q: %v", dir, e.Value, err)
		}
	})
}
