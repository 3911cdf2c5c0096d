// Package lifecycle opens, runs and closes the parts that each node has: a store, its replication, the offsets of
// consumer groups, the topics, and the router. It begins each time as the master, and exchanges the offsets with the
// other nodes. node.Node and broker.Broker both wrap it, and add their own steps as callbacks in [Options].
//
// Invariant: the offsets and topics, and a broker's groups and users, are loaded and saved only while the store is
// locked: from Events.Locked on, and before Store.Close. At any other time, another process may own their files. No
// document of another node is handled before all parts are connected.
//
// exchange.go sends the offsets to the other nodes. Its deliverAll decides what slaves get at a planned stop.
//
// Node.shareMu is taken before the locks of the offsets and of package replication.
package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/catalog"
	"github.com/warmlog/warmlog/internal/node/exposure"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/replication"
)

// Node owns the parts of an open node, and their goroutines. All methods may be called concurrently.
type Node struct {
	options Options

	store       *warmlog.Store
	replication *replication.Node
	offsets     *offsets.Table
	groups      offsets.Groups   // offsets, for the store
	catalog     *catalog.Catalog // unused without Options.HasCatalog
	router      *router.Router
	started     chan struct{} // closed when the fields above are set

	states      *statelog.Log
	statesAdded func() // admits truncations

	sharing  wake.Job  // sends the offsets to the other nodes
	watching wake.Job  // calls Options.Watch
	marking  sync.Once // see markReplicated

	shareMu     sync.Mutex   // held while offsets are sent, so that an older table cannot replace a newer one
	base        offsets.Base // guarded by shareMu
	sharedBytes atomic.Int64 // of the last document with offsets
	unshared    atomic.Bool  // replication has refused the last table

	ctx       context.Context // ends with Close
	stop      context.CancelFunc
	done      sync.WaitGroup
	closeOnce func() error
	endLog    func()
}

// Open opens the store in a directory, loads the offsets and starts replication. ctx limits only the opening.
func Open(ctx context.Context, dir string, o Options) (_ *Node, err error) {
	endLog := o.queueLoggers()
	defer func() {
		if err != nil {
			endLog()
		}
	}()
	o, err = o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("open node: %w", err)
	}
	r := &o.Replication // Start would refuse only after the recovery of the store
	err = exposure.CheckPeers(exposure.Replication, exposure.Planned(r.Listen), r.Secret, r.TLS, r.TrustedNetwork)
	if err != nil {
		return nil, fmt.Errorf("open node: %w", err)
	}
	if o.keepsOwnLog() && !o.Store.AcceptLoss {
		if err := offsets.RefuseAbsentLog(dir); err != nil {
			return nil, fmt.Errorf("open node: %w", err)
		}
	}
	n := &Node{options: o, started: make(chan struct{}), sharing: wake.NewJob(), watching: wake.NewJob()}
	n.endLog = endLog
	anchored := fsutil.Anchor(dir)
	o.Store.Events.Locked = func() error { return n.loadOffsets(anchored) }
	if !o.Store.PauseRetention { // pause until the offsets have the commits in the log
		o.Store.PauseRetention, parts.SetupOf(&o.Store).PausesForStart = true, true
	}
	parts.SetupOf(&o.Store).Groups = &n.groups
	parts.SetupOf(&o.Store).KeepsOwnLog = o.keepsOwnLog()
	if n.catalog = catalog.New(anchored, o.Logger); o.HasCatalog {
		parts.SetupOf(&o.Store).Catalog = n.catalog
	}
	n.store, err = warmlog.OpenContext(ctx, dir, o.Store)
	if err != nil {
		return nil, err
	}
	if err := n.catalog.CheckFile(n.store); err != nil {
		return nil, errors.Join(fmt.Errorf("open node: %w", err), n.store.Close())
	}
	p := parts.Of(n.store)
	n.offsets.SetFence(p.Retention.Fence())
	p.Retention.NoteLostCommits(n.offsets.LostCommits())
	n.states, n.statesAdded = p.States, p.States.Hold() // a slave may truncate as soon as it connects
	o.Replication.Received = n.receive
	recovered := p.Appender.End()
	n.replication, err = replication.Start(n.store, o.Replication)
	if err != nil {
		return nil, errors.Join(err, n.store.Close())
	}
	n.start(recovered)
	return n, nil
}

// loadOffsets loads the offsets and the topics. The store calls it under its lock, before recovery and retention.
func (n *Node) loadOffsets(dir string) error {
	o := &n.options
	table, stored, err := offsets.Load(offsets.Options{
		Dir:      dir,
		MaxBytes: o.MaxOffsetBytes,
		Moved:    o.Moved,
		Urgent:   n.sharing.Request,
		ShareNow: n.ShareOffsets,
		Logger:   o.Logger,

		WaitsForSlaves: n.waitsForSlaves,
		FlushTable:     n.flushTable,
	})
	if err != nil {
		return err
	}
	n.offsets, n.groups.Table = table, table
	if o.HasCatalog {
		n.catalog.Load()
	}
	if o.Loaded != nil {
		if err := o.Loaded(table, stored); err != nil {
			return err
		}
	}
	if locked := o.Store.Events.Locked; locked != nil {
		return locked()
	}
	return nil
}

// start connects the parts of the node, and starts its goroutines. recovered is the end of the log after recovery.
func (n *Node) start(recovered int64) {
	o := &n.options
	n.ctx, n.stop = context.WithCancel(context.Background())
	n.closeOnce = sync.OnceValue(n.close)
	n.offsets.Attach(n.ctx, offsets.NewLog(n.store, n.replication), recovered)
	n.router = router.New(router.Options{
		Name: o.Replication.Name, ClientAddress: o.ClientAddress,
		Zone: o.Zone, NoSlaveRead: o.NoSlaveRead, Rules: o.Rules, Brokers: o.Brokers, IsUnreplicated: !o.hasOthers(),
		HasLease: o.Replication.Lease != nil,
		Store:    n.store, Replication: n.replication, Offsets: n.offsets, Logger: o.Logger,
	})
	if n.store.Role() == getmessage.Master {
		n.offsets.Limit() // otherwise once it accepts messages
	}
	if o.HasCatalog {
		n.catalog.Attach(n.ctx, n.store, n.replication, o.hasOthers())
	}
	n.router.WarnIgnoredSources(n.ctx)
	n.router.AnnounceLeader()
	n.ShareOffsets()
	close(n.started)
	if !o.AddsStates {
		n.statesAdded()
	}
	if !o.Store.PauseRetention {
		n.store.ResumeRetention()
	}

	n.done.Go(n.leadLoop)
	n.done.Go(n.maintenanceLoop)
	n.done.Go(func() { n.router.SourcesLoop(n.ctx) })
	n.done.Go(func() { n.sharing.Run(n.ctx, n.shareChanges) })
	if o.Watch != nil {
		n.done.Go(n.watchLoop)
	}
}

// AddStates calls add with the log of the states, and admits truncations afterwards: see Options.AddsStates.
func (n *Node) AddStates(add func(*statelog.Log)) {
	add(n.states)
	n.statesAdded()
}

// Store returns the store. The caller must not close it or change its role.
func (n *Node) Store() *warmlog.Store { return n.store }

// Replication returns the replication of the store. The caller must not close it.
func (n *Node) Replication() *replication.Node { return n.replication }

// Offsets returns the offsets of the consumer groups. The caller must not close them.
func (n *Node) Offsets() *offsets.Table { return n.offsets }

// Catalog returns the topics: see Options.HasCatalog. The caller must not close them.
func (n *Node) Catalog() *catalog.Catalog { return n.catalog }

// Logger returns the logger of the node, which does not block.
func (n *Node) Logger() *slog.Logger { return n.options.Logger }

// Router returns the router of pulls.
func (n *Node) Router() *router.Router { return n.router }

// Close sends the last changes to the connected nodes, ends replication, saves the offsets, and closes the store. A
// second Close does nothing and returns the same error.
func (n *Node) Close() error {
	if parts.Of(n.store).InCallback() {
		go func() { _ = n.closeOnce() }() // a later Close returns the error
		return parts.ErrCloseInCallback
	}
	return n.closeOnce()
}

func (n *Node) close() error {
	defer n.endLog()
	waited := parts.Of(n.store).Replication.BeginClose()
	n.stop() // before the delivery: no commit succeeds from here on
	n.deliverAll(max(deliveryTimeout-waited, minDelivery))
	replicationErr := n.replication.Close()
	n.done.Wait()
	offsetsErr := n.offsets.Close() // while the store is locked
	topicsErr := n.catalog.Close()
	return errors.Join(replicationErr, offsetsErr, topicsErr, n.store.Close())
}

// CheckOpen returns warmlog.ErrClosed once Close has begun.
func (n *Node) CheckOpen() error {
	if n.ctx.Err() != nil {
		return warmlog.ErrClosed
	}
	return nil
}
