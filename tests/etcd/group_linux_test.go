package etcd

import (
	"errors"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
)

func TestMain(m *testing.M) {
	tempdir.InMemory()
	goleak.VerifyTestMain(m)
}

var must = storetest.Must

const (
	topic       = "orders"
	segmentSize = 64 << 10
)

// openLease returns a lease that outlasts the pauses of a busy machine. The tests end terms by closing the master.
func openLease(t *testing.T, etcd string) replication.Lease {
	lease, err := etcdlease.Open(etcdlease.Options{Endpoints: []string{etcd}, Cluster: "default", TTL: time.Minute})
	must(t, err)
	t.Cleanup(func() { _ = lease.Close() })
	return lease
}

// member is a node that a test can close and open again.
type member struct {
	*node.Node
	t       *testing.T
	dir     string
	options node.Options
}

// newMember returns a node that is not open yet. Its client address is its name.
func newMember(t *testing.T, name string) *member {
	return &member{t: t, dir: t.TempDir(), options: node.Options{
		ClientAddress: name,
		Store:         warmlog.Options{SegmentSize: segmentSize, QueueFileSize: 2000, IndexEntries: 4096},
		Replication:   replication.Options{Name: name, Listen: testport.Address(t)},
	}}
}

func (m *member) open(lease replication.Lease) {
	m.t.Helper()
	m.options.Replication.Lease = lease
	testport.AwaitClosed(m.t, m.options.Replication.Listen)
	n, err := node.Open(m.t.Context(), m.dir, m.options)
	must(m.t, err)
	m.t.Cleanup(func() { _ = n.Close() })
	m.Node, m.options.Replication.Init = n, false
}

// follows waits until m knows a master, and shows its whole log.
func (m *member) follows(master *member) {
	m.t.Helper()
	waitfor.State(m.t, "the slave follows", func() ([2]node.Status, bool) {
		mine, theirs := m.Status(), master.Status()
		hasLog := mine.Replication.Visible == theirs.Replication.Written
		return [2]node.Status{mine, theirs}, hasLog && mine.Master == theirs.Self && mine.Epoch == theirs.Epoch
	})
}

// fill appends the messages of a range of queue offsets, and waits until they are confirmed.
func (m *member) fill(from, to int64) {
	m.t.Helper()
	for offset := from; offset < to; offset++ {
		waitfor.Success(m.t, "an append", func() error {
			_, err := m.Append(m.t.Context(), storetest.Message(topic, 0, offset, 100))
			if errors.Is(err, replication.ErrNotHeld) { // it is in the log, and a slave is late
				return nil
			}
			return err
		})
	}
	m.follows(m)
}

// awaitInSync waits until the in-sync set has a size.
func awaitInSync(t *testing.T, view replication.Lease, size int) {
	t.Helper()
	waitfor.State(t, "the in-sync set", func() ([]replication.Member, bool) {
		c, err := view.Watch(t.Context(), 0)
		return c.InSync, err == nil && len(c.InSync) == size
	})
}
