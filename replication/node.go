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
	"github.com/warmlog/warmlog/internal/wake"
)

// Node is a store in a replication group: its master, or a slave. All methods may be called concurrently.
//
//   - Waiting for a role: [Node.Ready], [Node.WaitForSlaves], [Node.WaitSuperseded].
//   - Changing it: [Node.Promote], [Node.Follow], [Node.Close].
//   - Monitoring: [Node.IsMaster], [Node.Status], [Node.Others], [Node.Address].
//   - Data beside the log: [Node.SetDocument], [Node.Document].
//   - Epochs: [Node.Epoch], [Node.EpochEnd], [Node.AcceptedFrom].
type Node struct {
	log      warmlog.Replica
	o        Options
	state    *stateFile
	listener net.Listener // nil: other nodes cannot connect

	ctx         context.Context // ends with the node
	stop        context.CancelFunc
	done        sync.WaitGroup
	connections connections

	changed   wake.Point // for changes that goroutines of this package wait for
	counters  counters
	ended     causes // of accepted connections
	documents documents

	incompatible causes // of refusals for the protocol version

	election *election // nil: the roles are configured
	crashed  bool      // the node was not closed the last time
	// suspect: the machine was restarted before the node was closed. The log may lack its last records.
	suspect atomic.Bool

	master    master
	promoting atomic.Bool // Promote is running
	leading   atomic.Bool // this node is the master; changed with roleMu held
	// following is the last connection with the master. Only the goroutine of the role changes it.
	following atomic.Pointer[peer]
	// accepted is the address of the last master that has accepted this node as its slave.
	accepted atomic.Pointer[string]
	starting atomic.Pointer[string] // what a master waits for before it accepts messages
	loss     atomic.Value           // string; see Status.Loss

	roleMu sync.Mutex // held while the role changes; locked before mu

	closeOnce func() error // calls close once, and returns its result again

	mu           sync.Mutex
	address      func() string // of the master; guarded by mu
	role         *role         // guarded by mu, changed with roleMu held
	foreignEpoch string        // ID of the epoch of the records that a RocketMQ master has sent; guarded by mu
}

// role is the lifetime of a node as the master, or as a slave.
type role struct {
	ctx  context.Context
	stop context.CancelCauseFunc
	done sync.WaitGroup // added to with Node.mu held, and only before ctx has ended
}

// Start adds a store to a replication group, as a slave of Options.Master, or as the master if that is nil.
// Open the store with the role Slave: the node makes it a master once it can accept messages, see
// [Node.Ready].
//
// Close the node before the store. A store has one node at a time: a second Start fails with [ErrStarted].
// That error and invalid options leave the store unchanged. After other errors, the store is a slave if the options
// have Acks or a Lease.
func Start(store *warmlog.Store, o Options) (*Node, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("replication: %w", err)
	}
	// SetRole with the current role changes nothing, but fails if the store is read-only or closed.
	if err := store.SetRole(context.Background(), store.Role()); err != nil {
		return nil, fmt.Errorf("replication: %w", err)
	}
	if _, exists := started.LoadOrStore(store.Dir(), true); exists {
		return nil, fmt.Errorf("replication: %w: %s", ErrStarted, store.Dir())
	}
	n, err := start(store, o)
	if err != nil {
		started.Delete(store.Dir())
		return nil, fmt.Errorf("replication: %w", err)
	}
	return n, nil
}

// started has the directories of the stores with a node. Other processes cannot open these stores.
var started sync.Map

func start(store *warmlog.Store, o Options) (*Node, error) {
	// First, so that a failed start leaves no master without its slaves, and so that no append without slaves ends
	// above the high watermark with which the master begins.
	if o.waitsForSlaves() {
		if err := store.SetRole(context.Background(), getmessage.Slave); err != nil {
			return nil, err
		}
	}
	state, err := openState(store.Dir())
	if err != nil {
		return nil, err
	}
	n := &Node{log: store.Replica(), address: At(""), o: o, state: state, connections: connections{max: o.MaxLinks}}
	boot := state.get().Boot
	n.crashed = boot != ""
	n.suspect.Store(n.crashed && boot != bootID())
	if !n.suspect.Load() {
		if err := n.trustLog(); err != nil {
			return nil, err
		}
	}
	n.closeOnce = sync.OnceValue(n.close)
	n.ctx, n.stop = context.WithCancel(context.Background())
	n.master.n, n.master.peers = n, map[string]*peer{}
	n.master.confirmed.Store(-1)
	n.setStarting("it starts")
	none := newPeer("", "", o.Protocol)
	none.gone.Store(true)
	none.setState("") // until the first attempt to connect has ended
	n.following.Store(none)
	n.documents.all = map[string]Document{}
	if o.Listen != "" {
		if n.listener, err = o.network.Listen(o.Listen); err != nil {
			return nil, err
		}
	}
	held := n.master.held
	if !o.waitsForSlaves() {
		held = nil
	}
	n.log.SetReplicas(n.master.admit, held)
	if o.Lease != nil {
		err = n.startElection(n.ctx)
	} else {
		err = n.startConfigured(n.ctx)
	}
	if err != nil {
		_ = n.close() // nothing has begun that could be lost
		return nil, err
	}
	if n.listener != nil {
		n.done.Go(n.accept)
	}
	return n, nil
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

var errRoleEnds = errors.New("this node changes its role")

// endRole ends the current role with its connections, and waits for its goroutines. The caller holds roleMu.
func (n *Node) endRole() error {
	n.mu.Lock()
	r := n.role
	if r != nil {
		r.stop(errRoleEnds)
	}
	n.mu.Unlock()
	if r != nil {
		r.done.Wait()
	}
	if n.ctx.Err() != nil {
		return ErrClosed
	}
	return nil
}

// beginRole runs a function until the role ends. The caller holds roleMu, or is Start.
func (n *Node) beginRole(run func(ctx context.Context)) {
	r := &role{}
	r.ctx, r.stop = context.WithCancelCause(n.ctx)
	r.done.Go(func() { run(r.ctx) })
	n.mu.Lock()
	n.role = r
	n.mu.Unlock()
	n.changed.Changed()
}

// during serves a connection that needs a master, or a node that is none. Its context ends when the role does.
func (n *Node) during(master bool, serve func(ctx context.Context) error) error {
	n.mu.Lock()
	r := n.role
	if r == nil || r.ctx.Err() != nil || n.leading.Load() != master {
		n.mu.Unlock()
		return n.wrongRole()
	}
	r.done.Add(1)
	n.mu.Unlock()
	defer r.done.Done()
	return serve(r.ctx)
}

// wrongRole returns the refusal of a connection that needs another role.
func (n *Node) wrongRole() error {
	promoting := n.promoting.Load() // first: a promotion that ends now must not look like a failed one
	last, master := n.state.get().Epochs.last(), n.masterAddress()
	switch {
	case n.leading.Load() && !promoting:
		return &refusal{Reason: "this node is the master", Master: &last}
	case promoting:
		return &refusal{Reason: "this node is being promoted"}
	}
	return &refusal{Reason: "this node is a slave of " + master, Follows: master, Epoch: &last}
}

// Close ends all connections, and releases the store for another node. A master first syncs its log, so that its next
// start does not have to wait for replicas. A second Close does nothing and returns the same error.
//
// The store stays open for reads, and its role depends on the options:
//
//   - With Acks or a Lease, it is a slave. Appends write nothing, and their error is both [warmlog.ErrRole] and
//     [ErrClosed]. Appends that wait for slaves end with [ErrNotHeld]. Consumers see all acknowledged messages.
//   - Otherwise it keeps its role. A master that was ready continues alone, and consumers see all its messages.
//
// [warmlog.Store.SetRole] turns a slave into a master without replication.
func (n *Node) Close() error { return n.closeOnce() }

func (n *Node) close() error {
	defer started.Delete(n.log.Dir())
	n.stop()
	n.changed.Changed()
	var err error
	if n.listener != nil {
		if err = n.listener.Close(); errors.Is(err, net.ErrClosed) {
			err = nil
		}
	}
	n.roleMu.Lock()
	_ = n.endRole()
	n.roleMu.Unlock()
	n.done.Wait()
	err = errors.Join(err, n.releaseStore())
	if failed := n.log.Flush(context.Background(), n.log.Ends().Written); failed != nil || n.suspect.Load() {
		return errors.Join(err, failed)
	}
	return errors.Join(err, n.state.update(func(s *state) { s.Boot = "" })) // the next start can rely on the log
}

// releaseStore ends the dependence of appends on the node. If they had to wait for slaves, the store becomes a slave:
// no slave confirms a message from now on, and with a lease another node can be the leader.
func (n *Node) releaseStore() error {
	if n.o.waitsForSlaves() {
		err := n.log.SetRole(context.Background(), getmessage.Slave)
		if err != nil && !errors.Is(err, warmlog.ErrClosed) {
			return err // master.admit still refuses appends
		}
		n.leading.Store(false)
	}
	n.log.SetReplicas(n.admitAfterClose, nil)
	return nil
}

// admitAfterClose adds the reason to the refusal of a slave. It admits all appends to a master.
func (n *Node) admitAfterClose() error {
	if n.log.Role() == getmessage.Master {
		return nil
	}
	return errClosedSlave
}

// trustLog records that the log has all records that this node has acknowledged.
func (n *Node) trustLog() error {
	n.suspect.Store(false)
	if n.state.get().Boot == bootID() {
		return nil
	}
	return n.state.update(func(s *state) { s.Boot = bootID() })
}

// IsMaster reports whether the node is the master. It may not accept messages yet: see [Node.Ready].
func (n *Node) IsMaster() bool { return n.leading.Load() }

// Epoch returns the number of the current epoch.
func (n *Node) Epoch() int64 { return n.state.get().Epochs.last().Number }

// EpochEnd returns the physical offset where an epoch ends: at the beginning of the next one of this log. It returns false
// if the epoch is the current one.
func (n *Node) EpochEnd(number int64) (int64, bool) {
	for _, e := range n.state.get().Epochs {
		if e.Number > number {
			return e.Start, true
		}
	}
	return 0, false
}

// Ready waits until the node is a master that accepts messages. The error is that of ctx, or [ErrClosed].
func (n *Node) Ready(ctx context.Context) error { return n.wait(ctx, n.master.open.Load) }

// AcceptedFrom returns the physical offset from which on this master has accepted messages, since it is ready.
func (n *Node) AcceptedFrom() int64 { return n.master.from.Load() }

// WaitForSlaves waits until the master accepts messages and at least Options.Acks slaves follow closely. The
// error is that of ctx, or [ErrClosed].
func (n *Node) WaitForSlaves(ctx context.Context) error {
	return n.wait(ctx, func() bool { return n.master.open.Load() && n.master.admit() == nil })
}

// WaitSuperseded waits until the node is no longer a master that accepts messages. The error is that of ctx.
func (n *Node) WaitSuperseded(ctx context.Context) error {
	return n.changed.Wait(ctx, func() bool { return !n.master.open.Load() })
}

// wait waits for a condition. If the node is closed before, the error is ErrClosed.
func (n *Node) wait(ctx context.Context, condition func() bool) error {
	err := n.changed.Wait(ctx, func() bool { return condition() || n.ctx.Err() != nil })
	if err == nil && n.ctx.Err() != nil {
		err = ErrClosed
	}
	return err
}
