package replication

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// driver runs the core of a node in one goroutine: it delivers the events, and executes the actions.
type driver struct {
	n     *Node
	core  *core.Core
	lease leaseClient

	events   chan event
	listed   chan core.Listed // holds the newest list; its sender must not wait for the core
	requests [core.ToLeave + 1]request
	current  atomic.Pointer[view]
	// While awaitsAcks is set, each acknowledgement signals acked. A fail-over would otherwise wait for several ticks.
	awaitsAcks atomic.Bool
	acked      chan struct{}

	seen core.Observed
	asks []core.Ask // they begin when the changes are complete
}

// event is an event for the core. The driver sends the refusal or failure that it leads to, or nil, to result.
type event struct {
	core.Event // nil: the core only looks at the node
	result     chan<- error
}

// request serializes the requests of one kind.
type request struct {
	running lock
	done    chan error
}

// view is the state of the core after its last complete step.
type view struct {
	core.Status
	report core.Report
}

func (d *driver) view() *view { return d.current.Load() }

func (d *driver) init(n *Node) {
	o := &n.o
	d.n, d.events, d.listed = n, make(chan event), make(chan core.Listed, 1)
	d.acked = make(chan struct{}, 1)
	d.lease = leaseClient{n: n, refreshes: make(chan chan<- error)}
	for i := range d.requests {
		d.requests[i] = request{running: newLock(), done: make(chan error, 1)}
	}
	config := core.Config{
		Name: o.Name, Address: n.advertised(), Run: randomID(),
		Machine: machineOf(n.state.paths), Flushed: n.log.Flushed,
		Elected: o.Lease != nil, Init: o.Init, Master: o.Master == nil, Force: o.AcceptLoss,
		RocketMQ: o.Protocol == RocketMQ, Acks: max(o.Acks, 0), DefaultAcks: o.Acks == 0,
		DeadAfter: o.DeadAfter, MaxSlaves: o.MaxLinks,
	}
	if o.Lease == nil {
		config.Replicas = slices.Clone(o.Replicas)
	} else if o.Init {
		config.Peers = slices.Clone(o.Replicas)
	}
	_, config.LeaseDropsAddresses = o.Lease.(VotingLease)
	d.core = core.New(config, *n.state.get())
	d.current.Store(&view{})
}

// start gives the node its first role, and starts the goroutine.
func (d *driver) start() error {
	if err := d.settle(); err != nil {
		return err
	}
	d.n.done.Go(d.run)
	if d.n.o.Lease != nil {
		d.n.done.Go(d.lease.watch)
	}
	return nil
}

func (d *driver) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		// The core logs a failure, and repeats the change.
		select {
		case e := <-d.events:
			e.result <- d.handle(e.Event)
		case listed := <-d.listed:
			_ = d.handle(listed)
		case <-d.acked:
			_ = d.settle()
		case <-timer.C:
			_ = d.settle()
		case <-d.n.ctx.Done():
			return
		}
		timer.Stop()
		if interval := d.core.Interval(); interval > 0 {
			timer.Reset(interval)
		}
	}
}

// noteAck is called after each acknowledgement of a slave.
func (d *driver) noteAck() {
	if d.awaitsAcks.Load() {
		signal(d.acked)
	}
}

// step delivers an event, and returns when the changes that it leads to are complete. With nil, it returns when the
// core has seen the node as it is now.
func (d *driver) step(ctx context.Context, e core.Event) error {
	result := make(chan error, 1)
	select {
	case d.events <- event{e, result}:
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-d.n.ctx.Done():
		return ErrClosed
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done(): // a change may wait for the caller
		return context.Cause(ctx)
	}
}

// request delivers a request of the operator, and waits for its end.
func (d *driver) request(ctx context.Context, kind core.Request, e core.Event) error {
	r := &d.requests[kind]
	select {
	case r.running <- struct{}{}:
		defer r.running.unlock()
	case <-ctx.Done():
	}
	if err := ctx.Err(); err != nil {
		return wake.Explain(err, "the request has not begun, and an earlier one may still run")
	}
	select {
	case abandoned := <-r.done:
		d.n.o.Logger.Debug("a request has ended after its caller", "error", abandoned)
	default:
	}
	_ = d.step(d.n.ctx, e) // a failure ends the request, too
	select {
	case err := <-r.done:
		return err
	case <-d.n.ctx.Done():
		return ErrClosed
	case <-ctx.Done():
	}
	err := wake.Explain(ctx.Err(), d.whyPending(kind)) // before Cancel ends the attempt that has the reason
	if kind == core.ToPromote {
		_ = d.step(d.n.ctx, core.Cancel{Err: ctx.Err()})
	}
	return err
}

// handle delivers an event between two observations. It returns the refusal of the event, or the failure of a change.
func (d *driver) handle(e core.Event) error {
	if _, closed := e.(core.Closed); closed {
		return d.execute(e)
	}
	err := d.settle()
	if e != nil {
		err = d.execute(e)
		_ = d.settle() // concerns the next steps, and not this event
	}
	return err
}

// settle lets the core observe the node until it has nothing more to do. Then it publishes the view, and sends it to
// the nodes that the core wants to ask.
func (d *driver) settle() (failure error) {
	n := d.n
	for idle := false; !idle && n.ctx.Err() == nil; {
		d.awaitsAcks.Store(d.core.AwaitsSlaves()) // before the observation, so that no acknowledgement is missed
		d.observe()
		actions := d.core.Step(core.Time(clock()), &d.seen)
		if idle = len(actions) == 0; !idle {
			if err := d.executeAll(actions); err != nil {
				failure, idle = err, true
			}
		}
	}
	d.publish()
	for _, a := range d.asks {
		n.done.Go(func() { _ = d.step(n.ctx, n.ask(a.Address, a.Survey)) })
	}
	d.asks = d.asks[:0]
	return failure
}

func (d *driver) observe() {
	n := d.n
	ends, p := n.log.Ends(), n.following.Load()
	n.master.mu.Lock()
	slaves := n.master.appendSlaves(d.seen.Slaves[:0])
	n.master.mu.Unlock()
	slices.SortFunc(slaves, func(a, b core.Slave) int { return strings.Compare(a.Name, b.Name) })
	d.seen = core.Observed{
		Min: ends.Min, End: ends.Written, Whole: ends.Whole, Visible: ends.Visible,
		Full: n.o.Lease != nil && n.log.Health.Refusal() != nil, Failed: ends.Failed,
		Buffered: n.log.Appender.End() > ends.Written,
		Linked:   p.placed.Load() && !p.gone.Load(), Promised: core.Time(n.promised.Load()), Slaves: slaves,
	}
	if n.o.Init && d.core.LacksSet() {
		d.seen.Neighbours = n.neighbours()
	}
}

func (d *driver) publish() {
	n := d.n
	v := &view{Status: d.core.Status(), report: d.core.Report()}
	d.current.Store(v)
	// A store that could not be made a slave stays under the admission of a master.
	if leads := v.Master || n.leading.Load() && n.store.Role() == getmessage.Master; n.leading.Swap(leads) != leads {
		n.changed.Changed()
	}
}

func (d *driver) execute(e core.Event) error {
	return d.executeAll(d.core.Step(core.Time(clock()), e))
}

// executeAll executes the actions of one step. It returns a refusal among them, or the failure of a change.
func (d *driver) executeAll(actions []core.Action) (err error) {
	if d.core.IsMaster() && d.n.ctx.Err() == nil {
		d.n.leading.Store(true) // before the store accepts messages
	}
	var failure error
	for _, a := range actions {
		switch a := a.(type) {
		case core.Change:
			if failure == nil {
				failure = d.change(a)
			}
		case core.Refuse:
			err = a.Err
		case core.Done:
			d.publish() // the caller may look at the status next
			select {
			case d.requests[a.Request].done <- a.Err:
			default:
			}
		default:
			d.begin(a)
		}
	}
	if failure == nil {
		return err
	}
	if d.n.ctx.Err() == nil {
		_ = d.execute(core.Failed{State: *d.n.state.get(), Err: failure}) // the first failure is the cause
	}
	return failure
}

// change executes a change of this node.
func (d *driver) change(c core.Change) error {
	n := d.n
	switch c := c.(type) {
	case core.Follow:
		return n.changeRole(&role{master: c.Address})
	case core.Stand:
		return n.changeRole(&role{leads: true})
	case core.Serve:
		if err := n.limitTombstones(); err != nil {
			return err
		}
		if n.currentRole() == nil {
			n.beginRole(&role{leads: true})
		}
		n.master.serve(c.Continues)
	case core.Open:
		return n.master.openLog(n.ctx)
	case core.Pause:
		n.master.paused.Store(true)
	case core.Require:
		if c.Reconnect {
			n.master.raise(c.Quorum)
		} else {
			n.master.require(c.Quorum)
		}
	case core.Truncate:
		return n.truncate(c)
	case core.Clear:
		return n.log.StartOver(n.ctx)
	case core.Sync:
		return n.log.Flush(n.ctx, n.log.Ends().Written)
	case core.Save:
		return n.state.save(c.State)
	}
	return nil
}

// begin begins an action that does not change this node.
func (d *driver) begin(a core.Action) {
	n := d.n
	switch a := a.(type) {
	case core.Notice:
		n.o.Logger.LogAttrs(context.Background(), a.Level, a.Message, a.Attrs...)
	case core.Ask:
		d.asks = append(d.asks, a)
	case core.Copy:
		d.publish() // the hello has the report
		r := n.currentRole()
		r.done.Go(func() { _ = d.step(r.ctx, n.copyMissing(r.ctx, a)) })
	case core.Disconnect:
		n.master.disconnect(a.Name)
	case core.Share:
		n.shareSlaves(a.Slaves)
	default:
		n.done.Go(func() { _ = d.step(n.ctx, d.lease.call(a)) })
	}
}
