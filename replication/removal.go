package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// Remove removes another node from the group. Call it at the master, with the name of that node or with its address in
// Options.Replicas. The nodes then neither wait nor keep segments for it, and a promotion no longer counts it as a node
// that may have messages, even where the options still list it. In package cluster, its voter leaves with it. A voter
// with a port of its own stays, because it can go on as an arbiter.
//
// Remove first waits until as many other slaves as a message needs have the whole log, so that no confirmed message
// depends on the node. It returns when the connected slaves have saved the removal. The others learn of it from any
// node that they reach. It outlasts restarts and fail-overs.
//
// With a lease, a smaller group can have a lower default of Options.Acks. Remove then needs only that many slaves, and
// appends fail for a moment, as with [Node.SetAcks].
//
// The error is [ErrNotRemovable] at a slave, for a node that is unknown or may have the only copy of older messages,
// while too few other slaves are connected, and if no majority of the voters answers or would remain. A node of release
// 0.8 must be stopped first. After any other error the removal may have taken effect. The call is safe to repeat.
//
// A node that still runs is disconnected, and stays out until it is started again: it neither follows nor leads, and
// reports the fault "refused". That needs a master that has heard from it since both were started.
//
// A removed node that starts again returns to the group, and so does a new one with its name or address. Without a
// lease it follows only after all other nodes have learnt of that. The group remembers the last Options.MaxLinks
// removals.
func (n *Node) Remove(ctx context.Context, node string) error {
	return n.remove(ctx, core.Remove{Node: node})
}

func (n *Node) remove(ctx context.Context, r core.Remove) error {
	if n.closing.Load() {
		return ErrClosed
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.ctx, cancel)()
	select {
	case n.removals <- struct{}{}: // each check of the voters relies on the removals before it
		defer n.removals.unlock()
	case <-ctx.Done():
		return wake.Explain(ctx.Err(), "an earlier removal still runs")
	}
	if err := n.checkRemoval(ctx, r.Node); err != nil {
		return err
	}
	name := n.nameOf(r.Node)
	err := n.removeNode(ctx, core.Remove{Node: name, IfSilent: r.IfSilent})
	if err == nil {
		n.log.Queues.Sources().Remove(name)
		err = n.removeVoters(ctx, name)
	}
	switch {
	case err != nil && n.ctx.Err() != nil:
		return ErrClosed
	case err != nil:
		return fmt.Errorf("remove %.300q: %w", r.Node, err)
	}
	return nil
}

// checkRemoval implements parts.Replication.CheckRemoval.
func (n *Node) checkRemoval(ctx context.Context, node string) error {
	name := n.nameOf(node)
	switch err := n.checkMajority(ctx); {
	case err != nil || !n.leading.Load():
		return err
	case n.isSource(name):
		return fmt.Errorf("%w: %q may have the only copy of older messages: stop it, and give it up with "+
			"Node.GiveUpSource", ErrNotRemovable, name)
	}
	return n.checkRemainingVoters(name)
}

func (n *Node) isSource(name string) bool {
	return slices.ContainsFunc(n.log.Queues.Sources().List(), func(node sources.Node) bool {
		return node.Name == name && node.Standing == sources.Source
	})
}

// removeNode lets the core remove a node by its name. The core does not remember a slave without an address, and may
// have forgotten a node whose voter is left.
func (n *Node) removeNode(ctx context.Context, r core.Remove) error {
	err := n.driver.request(ctx, core.ToRemove, r)
	if err != nil && !errors.Is(err, core.ErrUnknownNode) {
		return err
	}
	if wasKnown := n.master.forget(r.Node); wasKnown || len(n.votersOf(r.Node)) > 0 {
		return nil
	}
	return err
}

// nameOf returns the name of the node with a name or an address, or else its argument. An address stands for the node
// that runs there, and otherwise for one that had it.
func (n *Node) nameOf(node string) string {
	st := n.state.get()
	switch p := n.master.slaveAt(node); {
	case st.Slaves[node] != "" || node == "":
		return node
	case node == n.advertised():
		return n.o.Name
	case p != nil:
		return p.name
	}
	for _, name := range slices.Sorted(maps.Keys(st.Slaves)) {
		if st.Slaves[name] == node {
			return cmp.Or(st.Names[node], name)
		}
	}
	return cmp.Or(st.Names[node], st.Removals.LabelAt(node), node)
}

// isOut reports whether this node was removed since its start.
func (n *Node) isOut() bool { return n.state.get().Removals.Bars(n.driver.view().report.Run) }

// stayOut is the role of such a node. It returns when ctx ends.
func (n *Node) stayOut(ctx context.Context) {
	n.o.Logger.Warn("this node is removed from its group: stop it, or restart it to let it return")
	n.following.Load().end(core.ErrRemoved)
	n.noteFailure("", core.ErrRemoved, true)
	<-ctx.Done()
}

// admitRun returns a refusal if a node that wants to follow is being removed, or was in the same run. The node learns
// of its removal from the report.
func (n *Node) admitRun(run string) error {
	view := n.driver.view()
	if run != "" && run == view.Departing || view.report.Removals.Bars(run) {
		return &refusal{Reason: core.ErrRemoved.Error(), Report: &view.report}
	}
	return nil
}

// slaveAt returns the connected slave that serves other nodes at an address, or nil.
func (m *master) slaveAt(address string) *peer {
	for _, p := range *m.joined.Load() {
		if p.serves == address && !p.gone.Load() {
			return p
		}
	}
	return nil
}

// disconnect ends the connection of a slave.
func (m *master) disconnect(name string) {
	for _, p := range *m.joined.Load() {
		if p.name == name {
			_ = p.close() // it may have ended already
		}
	}
}

// forget drops the last connection of a slave that is not connected. It reports whether there was one.
func (m *master) forget(name string) bool {
	defer m.departed.Changed()
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.peers[name]
	if p == nil || !p.gone.Load() {
		return false
	}
	delete(m.peers, name)
	delete(m.departures, name)
	m.joined.Store(new(slices.Collect(maps.Values(m.peers))))
	return true
}

// checkRemovals returns an error if another node lists too many removals, or leaves no room for later ones.
func checkRemovals(r *core.Removals) error {
	if len(r.Nodes) > maxListed || max(r.Term, r.Changes) > maxVersion {
		return fmt.Errorf("%w: %d removed nodes, change %d of term %d", errWire, len(r.Nodes), r.Changes, r.Term)
	}
	return nil
}
