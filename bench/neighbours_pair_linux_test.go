package bench

import (
	"context"
	"os"
	"sync/atomic"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

func (n *neighbours) storeOptions() warmlog.Options {
	o := n.store
	o.Durability = n.durability
	return o
}

// openMaster opens a master that waits for a number of slaves.
func (n *neighbours) openMaster(dir string, acks int) *node.Node {
	master, err := node.Open(n.Context(), dir, node.Options{
		ClientAddress: "master",
		Store:         n.storeOptions(),
		Replication: replication.Options{
			Listen: "127.0.0.1:0", Acks: acks, AckFlushed: acks > 0 && n.durability == warmlog.Flushed,
		},
	})
	check(n, err)
	return master
}

func (n *neighbours) openSlave(dir string, master *node.Node) (*node.Node, error) {
	return node.Open(n.Context(), dir, node.Options{
		ClientAddress: "slave",
		Store:         n.storeOptions(),
		Replication:   replication.Options{Master: replication.At(master.Replication().Address().String())},
	})
}

// withPair calls use with a master that waits for its slave, once the slave has the whole log.
func (n *neighbours) withPair(masterDir, slaveDir string, use func(master, slave *node.Node)) {
	master := n.openMaster(masterDir, 1)
	defer func() { check(n, master.Close()) }()
	slave, err := n.openSlave(slaveDir, master)
	check(n, err)
	defer func() { check(n, slave.Close()) }()
	waitfor.Call(n, "a ready master", master.Ready)
	waitfor.AtLeast(n, "the copy", master.Store().Stats().Written, func() int64 {
		return slave.Store().Stats().Dispatched
	})
	waitfor.Call(n, "a slave in sync", master.Replication().WaitForSlaves)
	use(master, slave)
}

// replayAtSlave sends to a master that waits for its slave, and replays the backlog at the slave.
func replayAtSlave(n *neighbours) {
	l := n.newLog(n.LapBytes())
	copied := &backlog.Log{Dir: n.newDisk(), Bytes: l.Bytes, Ends: l.Ends}
	n.withPair(l.Dir, copied.Dir, func(_, _ *node.Node) {})
	n.report(func() (f backlog.Figures) {
		n.withPair(l.Dir, copied.Dir, func(master, slave *node.Node) {
			l.Evict(n)
			copied.Evict(n)
			f = n.measure(nodeBroker{master}, n.replay(nodeBroker{slave}, copied))
		})
		return f
	}, l, copied)
}

// copyToNewSlave sends to a master from which a slave with an empty disk copies the log.
func copyToNewSlave(n *neighbours) {
	l, slaveDir := n.newLog(n.LogBytes()), n.newDisk()
	n.report(func() backlog.Figures {
		check(n, os.RemoveAll(slaveDir))
		master := n.openMaster(l.Dir, 0)
		defer func() { check(n, master.Close()) }()
		waitfor.Call(n, "a ready master", master.Ready)
		l.Evict(n)
		var copying atomic.Pointer[warmlog.Store]
		follow := func(ctx context.Context) error {
			slave, err := n.openSlave(slaveDir, master)
			if err != nil {
				return err
			}
			copying.Store(slave.Store())
			<-ctx.Done()
			return slave.Close()
		}
		copied := func() int64 {
			if store := copying.Load(); store != nil {
				return store.Stats().Written
			}
			return 0
		}
		return n.measure(nodeBroker{master}, backlog.Job{Dir: l.Dir, Run: follow, Bytes: copied})
	}, l)
}
