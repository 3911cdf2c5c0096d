package replication

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// Node is a store in a replication group: its master, or a slave. All methods may be called concurrently.
//
//   - Waiting for a role: [Node.Ready], [Node.WaitForSlaves].
//   - Changing it: [Node.Promote], [Node.Follow], [Node.HandOver], [Node.Close].
//   - The number of slaves: [Node.Acks], [Node.SetAcks], [Node.LowerAcks].
//   - The nodes of the group: [Node.Remove].
//   - Monitoring: [Node.IsMaster], [Node.Status], [Node.Readiness], [Node.Epoch], [Node.Others], [Node.Voters].
//   - Data beside the log: [Node.SetDocument], [Node.Document].
type Node struct {
	store    *warmlog.Store
	log      *parts.Parts // of the store
	o        Options
	flushLog func() // waits for the lines of o.Logger
	state    *stateFile
	history  atomic.Pointer[knownHistory]
	listener net.Listener // nil: other nodes cannot connect

	ctx         context.Context // ends with the node
	stop        context.CancelFunc
	done        sync.WaitGroup
	connections connections

	changed   wake.Point // for changes that goroutines of this package wait for
	counters  counters
	ended     causes // of accepted connections
	offers    offers
	documents documents
	currency  currency
	repairs   *repairs
	callees   atomic.Pointer[parts.Callees] // nil: the port takes no calls

	faults *fault.List
	losses losses
	// unfollowed is the end of the last connection with a master in this role; nil: there was none.
	unfollowed atomic.Pointer[failure]

	driver  driver
	master  master
	leading atomic.Bool // this node is the master
	// following is the last connection with the master. Only the goroutine of the role changes it.
	following atomic.Pointer[peer]
	promised  atomic.Int64 // clock time until which this node has promised its leader not to lead
	// configured returns the address of the master, as the options or Follow have named it.
	configured atomic.Pointer[func() string]

	removals lock                   // held during a removal
	removing atomic.Pointer[string] // the stray that tendMembers removes; nil: none

	probing          chan struct{} // has an element for each call of Readiness that makes requests
	warnedOfLoopback atomic.Bool

	stopping  atomic.Bool  // beginStop was called
	stopWait  atomic.Int64 // how long that has waited, in ns
	closing   atomic.Bool
	closeOnce func() error // calls close once, and returns its result again

	mu   sync.Mutex
	role *role // guarded by mu; only the driver changes it
}

// Start adds a store to a replication group, as a slave of Options.Master, or as the master if that is nil.
// Open the store with the role Slave: the node makes it a master once it can accept messages, see
// [Node.Ready].
//
// Close the node before the store. A store has one node at a time: a second Start fails with [ErrStarted].
// That error and invalid options leave the store unchanged. After other errors, the store is a slave if the options
// make appends wait for slaves.
func Start(store *warmlog.Store, o Options) (*Node, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("replication: %w", err)
	}
	// SetRole with the current role changes nothing, but fails if the store is read-only or closed.
	if err := store.SetRole(context.Background(), store.Role()); err != nil {
		return nil, fmt.Errorf("replication: %w", err)
	}
	if _, exists := started.LoadOrStore(parts.Of(store).Paths, true); exists {
		return nil, fmt.Errorf("replication: %w: %s", ErrStarted, store.Dir())
	}
	var flushLog func()
	o.Logger, flushLog = parts.Of(store).LogLines.Join(o.Logger)
	n, err := start(store, o)
	if err != nil {
		flushLog()
		started.Delete(parts.Of(store).Paths)
		return nil, fmt.Errorf("replication: %w", err)
	}
	n.flushLog = flushLog
	return n, nil
}

// started has the directories of the stores with a node. Other processes cannot open these stores.
var started sync.Map

func start(store *warmlog.Store, o Options) (*Node, error) {
	state, err := openState(store)
	// First, so that a failed start leaves no master without its slaves, and so that no append without slaves ends
	// above the high watermark with which the master begins.
	if o.waitsForSlaves() || err == nil && max(state.get().Policy.Acks, state.get().Policy.Restore) > 0 {
		err = errors.Join(err, store.SetRole(context.Background(), getmessage.Slave))
	}
	if err != nil {
		return nil, err
	}
	n := newNode(store, o, state)
	if err := n.losses.load(state.paths); err != nil {
		o.Logger.Warn("earlier losses of acknowledged messages cannot be reported", "error", err)
	}
	if o.Listen != "" {
		if n.listener, err = o.listen(); err != nil {
			n.stop()
			return nil, err
		}
	}
	n.warnOfLoopback(append([]string{o.Address}, o.Replicas...)...)
	n.attachLease()
	n.driver.init(n)
	n.master.attach()
	if err := n.driver.start(); err != nil {
		_ = n.shutDown() // nothing has begun that could be lost; the state still shows an earlier crash
		return nil, err
	}
	n.done.Go(func() { n.repairs.run(n.ctx) })
	n.observeLosses()
	n.watchCertificates()
	n.done.Go(n.watchFaults)
	n.done.Go(n.seekFormerMaster)
	n.done.Go(n.tendMembers)
	n.log.Replication = part{n}
	n.log.Tables.SetNode(part{n})
	if n.listener != nil {
		n.done.Go(n.accept)
	}
	return n, nil
}

// newNode returns a node without a role.
func newNode(store *warmlog.Store, o Options, state *stateFile) *Node {
	n := &Node{store: store, log: parts.Of(store), o: o, state: state, connections: connections{max: o.MaxLinks}}
	n.repairs, n.faults = newRepairs(n), fault.NewList(o.Logger)
	n.faults.IsOver = n.isFaultOver
	n.probing, n.removals = make(chan struct{}, maxProbes), newLock()
	n.closeOnce = sync.OnceValue(n.close)
	n.ctx, n.stop = context.WithCancel(context.Background())
	n.master.n, n.master.peers, n.master.showing = n, map[string]*peer{}, newLock()
	n.master.departures = map[string]departure{}
	n.master.confirmed.Store(-1)
	n.master.joined.Store(new([]*peer))
	n.master.waiters.Store(newWaiters(o.AckTimeout, n.log.Flushed))
	n.master.due = make(chan struct{}, 1)
	n.o.AckFlushed = o.AckFlushed || n.log.Flushed
	n.master.quorum.Store(&core.Quorum{Acks: max(o.Acks, state.get().Policy.Acks)})
	none := newPeer("", "", o.Protocol)
	none.gone.Store(true)
	none.setState("") // until the first attempt to connect has ended
	n.following.Store(none)
	n.documents.all = map[string]Document{}
	if o.Master != nil && o.Lease == nil {
		n.configured.Store(&o.Master)
	}
	return n
}

// Address returns the address on which the node listens for other nodes, or nil.
func (n *Node) Address() net.Addr {
	if n.listener == nil {
		return nil
	}
	return n.listener.Addr()
}

// advertised returns the address on which other nodes reach this one, without a host if that is not known; empty: they cannot.
func (n *Node) advertised() string {
	a, ok := n.Address().(*net.TCPAddr)
	switch {
	case n.o.Address != "" || !ok:
		return n.o.Address
	case a.IP.IsUnspecified():
		return fmt.Sprintf(":%d", a.Port)
	}
	return a.String()
}

// Close ends all connections, and releases the store for another node. A master first syncs its log, so that its next
// start does not have to wait for replicas. With a lease, a leader hands over and a follower leaves the in-sync set, so
// that the others need not wait for a timeout. A second Close does nothing and returns the same error.
//
// If no slave could be elected but one is catching up, a leader first waits up to 4 s for it, and accepts messages
// meanwhile.
//
// The store stays open for reads, and its role depends on the options:
//
//   - With a Lease, or if appends wait for slaves, it is a slave. Appends write nothing, and their error is both
//     [warmlog.ErrRole] and [ErrClosed]. Those that wait end with [ErrNotHeld]. Consumers see all acknowledged
//     messages.
//   - Otherwise it keeps its role. A master that was ready continues alone, and consumers see all its messages.
//
// [warmlog.Store.SetRole] turns a slave into a master without replication.
func (n *Node) Close() error { return n.closeOnce() }

func (n *Node) close() error {
	defer n.flushLog()
	defer started.Delete(n.log.Paths)
	n.beginClose()
	n.closing.Store(true)
	if n.o.Lease != nil {
		_ = n.driver.request(n.ctx, core.ToLeave, core.Leave{}) // it has no error of its own
	}
	err := n.shutDown()
	if failed := n.log.Flush(context.Background(), n.log.Ends().Written); failed != nil {
		return errors.Join(err, failed)
	}
	return errors.Join(err, n.driver.handle(core.Closed{})) // the next start can rely on the log
}

// shutDown ends the goroutines and connections of the node, and releases the store.
func (n *Node) shutDown() error {
	n.closing.Store(true)
	n.master.paused.Store(true)
	n.faults.Close()
	n.stop()
	n.changed.Changed()
	n.currency.gained.Changed()
	var err error
	if n.listener != nil {
		if err = n.listener.Close(); errors.Is(err, net.ErrClosed) {
			err = nil
		}
	}
	n.done.Wait()
	n.endRole()
	return errors.Join(err, n.releaseStore())
}

// releaseStore ends the dependence of appends on the node. If they had to wait for slaves, the store becomes a slave:
// no slave confirms a message from now on, and with a lease another node can be the leader.
func (n *Node) releaseStore() error {
	if n.master.waitsForSlaves() {
		err := n.store.SetRole(context.Background(), getmessage.Slave)
		if err != nil && !errors.Is(err, warmlog.ErrClosed) {
			return err // master.admit still refuses appends
		}
		n.leading.Store(false)
	}
	n.log.SetReplicas(n.admitAfterClose, nil, nil)
	return nil
}

// admitAfterClose adds the reason to the refusal of a slave. It admits all appends to a master.
func (n *Node) admitAfterClose() error {
	if n.store.Role() == getmessage.Master {
		return nil
	}
	return errClosedSlave
}

// IsMaster reports whether the node is the master. It may not accept messages yet: see [Node.Ready].
func (n *Node) IsMaster() bool { return n.leading.Load() }

// Ready waits until the node is a master that has finished starting. Appends still fail with [ErrTooFew] until
// [Node.Acks] slaves follow: before the first append, call [Node.WaitForSlaves] instead. The error is that
// of ctx, or [ErrClosed]. After a timeout, [Status].State says what the node waits for.
func (n *Node) Ready(ctx context.Context) error { return n.wait(ctx, n.master.open.Load) }

// WaitForSlaves waits until the master accepts messages and at least [Node.Acks] slaves follow closely. The
// error is that of ctx, or [ErrClosed]. After a timeout, [Status].State says what the node waits for.
func (n *Node) WaitForSlaves(ctx context.Context) error {
	return n.wait(ctx, func() bool { return n.master.open.Load() && n.master.admit() == nil })
}

// wait waits for a condition. If the node is closed before, the error is ErrClosed.
func (n *Node) wait(ctx context.Context, condition func() bool) error {
	err := n.changed.Wait(ctx, func() bool { return condition() || n.ctx.Err() != nil })
	if err == nil && n.ctx.Err() != nil {
		err = ErrClosed
	}
	return err
}
