package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/nodehook"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/replication"
)

// Node is an open node. All methods may be called concurrently. After Close they fail with warmlog.ErrClosed.
type Node struct {
	view

	options Options
	hooks   *nodehook.Hooks

	store       *warmlog.Store
	replication *replication.Node
	offsets     *offsets.Table
	router      *router.Router
	started     chan struct{} // closed when the fields above are set

	sharing  wake.Job   // sends the offsets to the other nodes
	watching wake.Job   // calls Options.RoleChanged
	resets   wake.Point // wakes the long polls of groups that were reset

	shareMu  sync.Mutex  // held by shareOffsets, so that an older table cannot replace a newer one
	unshared atomic.Bool // replication has refused the last table

	ctx       context.Context // ends with Close
	stop      context.CancelFunc
	done      sync.WaitGroup
	closeOnce func() error
}

// view implements nodehook.Viewer.
type view = nodehook.Access

// Open opens the store in a directory, creates it if necessary, loads the offsets and starts replication. ctx limits
// only the opening.
//
// The node serves pulls when Open returns. A master accepts messages at once, unless it must first compare its log with
// other nodes or win an election: see [Node.Ready].
func Open(ctx context.Context, dir string, o Options) (*Node, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("open node: %w", err)
	}
	if o.keepsOwnLog() && !o.Store.AcceptLoss {
		if err := offsets.RefuseAbsentLog(dir); err != nil {
			return nil, fmt.Errorf("open node: %w", err)
		}
	}
	n := &Node{
		options:  o,
		hooks:    nodehook.From(ctx),
		started:  make(chan struct{}),
		sharing:  wake.NewJob(),
		watching: wake.NewJob(),
	}
	o.Store.Events.Locked = func() error { return n.loadOffsets(dir) }
	o.Store.Retention.Readers = n.readers
	n.store, err = warmlog.OpenContext(ctx, dir, o.Store)
	if err != nil {
		return nil, err
	}
	o.Replication.Received = n.receive
	n.replication, err = replication.Start(n.store, o.Replication)
	if err != nil {
		return nil, errors.Join(err, n.store.Close())
	}
	n.start()
	return n, nil
}

// replicatedLog is a store with its replication, as an offsets.Log.
type replicatedLog struct {
	*replication.Node
	warmlog.Replica
}

// start connects the parts of the node, and starts its goroutines.
func (n *Node) start() {
	o := &n.options
	n.ctx, n.stop = context.WithCancel(context.Background())
	n.closeOnce = sync.OnceValue(n.close)
	n.offsets.Attach(n.ctx, replicatedLog{n.replication, n.store.Replica()})
	n.router = router.New(router.Options{
		Name: o.Replication.Name, ClientAddress: o.ClientAddress,
		Zone: o.Zone, NoSlaveRead: o.NoSlaveRead, Rules: n.hooks.Rules,
		Store: n.store, Replication: n.replication, Offsets: n.offsets,
	})
	n.hooks.Router = n.router
	n.view = nodehook.NewAccess(nodehook.View{Router: n.router, Replication: n.replication})
	if n.store.Role() == getmessage.Master {
		n.offsets.Limit() // otherwise once it accepts messages
	}
	n.router.AnnounceLeader()
	n.shareOffsets()
	close(n.started)

	n.done.Go(n.leadLoop)
	n.done.Go(n.maintenanceLoop)
	n.done.Go(func() { n.sharing.Run(n.ctx, n.shareOffsets) })
	if o.RoleChanged != nil {
		n.done.Go(n.reportStates)
	}
}

// Store returns the node's store, for searches, health, metrics and backups. Do not close it or change its role.
func (n *Node) Store() *warmlog.Store { return n.store }

// Replication returns the node's replication, for documents of your own and for waits. Do not close it.
func (n *Node) Replication() *replication.Node { return n.replication }

// Close sends the last offsets to the connected nodes, ends replication, saves the offsets, and closes the store. It
// waits at most 200 ms for the other nodes to confirm the offsets. Waiting pulls and appends return with an error. A
// second Close does nothing and returns the same error.
//
// Save files of your own in the store's directory before Close: afterwards another process can have its lock.
func (n *Node) Close() error { return n.closeOnce() }

func (n *Node) close() error {
	n.stop() // first: no commit succeeds from here on
	n.deliverOffsets(context.Background())
	replicationErr := n.replication.Close()
	n.done.Wait()
	offsetsErr := n.offsets.Close() // while the store is locked
	return errors.Join(replicationErr, offsetsErr, n.store.Close())
}

// checkOpen returns warmlog.ErrClosed once Close has begun.
func (n *Node) checkOpen() error {
	if n.ctx.Err() != nil {
		return warmlog.ErrClosed
	}
	return nil
}
