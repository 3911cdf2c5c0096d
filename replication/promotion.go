package replication

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
)

// Promote makes a slave the master, in a new epoch, and returns once it accepts messages. On a master it does nothing.
//
// The former master becomes a slave of this node: at once if it can be reached, otherwise when it is back. This node first
// copies the messages that it and other slaves have and this log lacks. Promote fails if messages would be lost, unless
// force is set. It cannot know the last messages of a master that is not reachable.
//
// A promotion outlasts restarts of both nodes, whatever their options say. [Status].Loss reports what it has lost.
//
// With a lease, Promote is an unclean election. It needs force, and a cluster without a leader.
func (n *Node) Promote(ctx context.Context, force bool) error {
	if n.ctx.Err() != nil {
		return ErrClosed
	}
	if n.election != nil && !n.leading.Load() {
		return n.election.promote(ctx, force)
	}
	n.roleMu.Lock()
	defer n.roleMu.Unlock()
	if n.leading.Load() || n.election != nil {
		return nil
	}
	n.promoting.Store(true)
	defer n.promoting.Store(false)
	if err := n.endRole(); err != nil {
		return err
	}
	former := n.masterAddress()
	if last := n.accepted.Load(); last != nil { // other nodes may have been promoted since the address was configured
		former = *last
	}
	stopped, err := n.takeOver(ctx, former, force)
	if stopped {
		former = ""
	}
	if err == nil {
		err = n.state.update(func(s *state) { s.Promoted, s.Master, s.Former = true, "", former })
	}
	if err == nil {
		n.leading.Store(true)
		err = n.master.accept(ctx, true)
	}
	if err != nil {
		n.leading.Store(false)
		return errors.Join(err, n.state.update(func(s *state) { s.Promoted, s.Former = false, "" }), n.follow(n.ctx, n.address))
	}
	n.beginRole(n.master.run)
	return nil
}

// takeOver stops the former master, and copies what this log lacks.
func (n *Node) takeOver(ctx context.Context, former string, force bool) (stopped bool, err error) {
	var problems []error
	if former != "" && n.o.Protocol == Warmlog {
		switch err := n.replace(ctx, former); {
		case err == nil:
			stopped = true
			if err := n.copyMissing(ctx, former); err != nil {
				problems = append(problems, fmt.Errorf("the last messages of the former master: %w", err))
			}
		case errors.Is(err, ErrRefused) || force:
			problems = append(problems, fmt.Errorf("the master at %s: %w", former, err))
		default:
			n.o.Logger.Warn("the former master is not reachable: messages that only it has are lost", "master", former, "error", err)
		}
	}
	for _, address := range n.others() {
		if address == former {
			continue
		}
		if err := n.copyMissing(ctx, address); err != nil { // it may have acknowledged messages that this node never received
			problems = append(problems, fmt.Errorf("the slave at %s: %w", address, err))
		}
	}
	if ctx.Err() != nil { // the other nodes may be reachable
		return stopped, ctx.Err()
	}
	if at := n.state.get().Incomplete; at > 0 {
		problems = append(problems, fmt.Errorf("this log ends at %d, and the master's at %d or above", n.log.Ends().Written, at))
	}
	return stopped, n.acceptLoss(errors.Join(problems...), force)
}

// acceptLoss reports the messages that a promotion loses for a cause: as an error, or with force in the log and the status.
func (n *Node) acceptLoss(cause error, force bool) error {
	if n.loss.Store(""); cause == nil {
		return nil
	}
	err := fmt.Errorf("%w: a forced promotion loses the messages above the physical offset %d: %w", ErrIncomplete, n.log.Ends().Written, cause)
	if !force {
		return err
	}
	n.o.Logger.Error("the promotion is forced", "error", err)
	n.loss.Store(err.Error())
	return nil
}

// replace makes the node at an address a slave of this one, if it does not belong to a newer epoch.
func (n *Node) replace(ctx context.Context, address string) error {
	return n.connect(ctx, address, func(_ context.Context, l *link) error {
		if _, err := n.introduce(l, toReplace); err != nil {
			return err
		}
		b, err := l.expect(kindWelcome)
		if err == nil {
			_, err = decodeWelcome(b)
		}
		return err
	})
}

// giveWay makes this node a slave of a promoted one.
func (n *Node) giveWay(h *hello, address string) error {
	if n.o.Lease != nil || address == "" {
		return &refusal{Reason: "it cannot be the master of this node, which has a lease, or it does not listen"}
	}
	n.roleMu.Lock() // first, because a running promotion of this node begins an epoch
	defer n.roleMu.Unlock()
	if last := n.state.get().Epochs.last(); last.after(h.Epochs.last()) {
		return &refusal{Reason: fmt.Sprintf("epoch %d of this node is newer", last.Number), Master: &last}
	}
	return n.followPromoted(address)
}

// followPromoted makes the node a slave of a promoted one, also after a restart. The caller holds roleMu.
func (n *Node) followPromoted(address string) error {
	n.o.Logger.Warn("another node was promoted: this one is its slave from now on", "master", address)
	return n.followInstead(n.ctx, At(address), address)
}

// wasReplacedInVain reports whether the promoted node at an address is a slave again: its promotion has failed, or it was
// restarted before it had begun an epoch. Then this node is still the last master.
func (n *Node) wasReplacedInVain(address string, answer *refusal) bool {
	st := n.state.get()
	last := st.Epochs.last()
	return st.Master == address && answer.Epoch != nil && !answer.Epoch.after(last) && st.Own == last.ID
}

// leadAgain makes the node the master, after it was replaced in vain.
func (n *Node) leadAgain() {
	n.roleMu.Lock()
	defer n.roleMu.Unlock()
	if n.endRole() != nil {
		return
	}
	n.o.Logger.Warn("the promotion of another node has failed: this node is the master again")
	err := n.state.update(func(s *state) { s.Master, s.Promoted = "", n.o.Master != nil })
	if err == nil {
		err = n.lead(n.ctx)
	}
	if err != nil {
		n.o.Logger.Error("this node is not the master again", "error", errors.Join(err, n.follow(n.ctx, n.address)))
	}
}

// replaceOlder handles another master. The one of the older epoch becomes a slave. It returns false if that is this node.
func (n *Node) replaceOlder(ctx context.Context, address string, theirs *Epoch) bool {
	if n.state.get().Epochs.last().after(*theirs) {
		if err := n.replace(ctx, address); err != nil {
			n.o.Logger.Warn("another node is still a master of an older epoch", "address", address, "error", err)
		}
		return true
	}
	n.done.Go(func() {
		n.roleMu.Lock()
		defer n.roleMu.Unlock()
		if err := n.followPromoted(address); err != nil && n.ctx.Err() == nil {
			n.o.Logger.Error("this node does not follow the new master", "master", address, "error", err)
		}
	})
	return false
}

// replaceFormer makes the former master a slave once it can be reached.
func (n *Node) replaceFormer(ctx context.Context) {
	for former := n.state.get().Former; former != "" && ctx.Err() == nil; sleep(ctx, retryInterval) {
		err := n.replace(ctx, former)
		if newer := (*refusal)(nil); errors.As(err, &newer) && newer.Master != nil {
			n.replaceOlder(ctx, former, newer.Master)
			return
		}
		if err == nil && n.state.update(func(s *state) { s.Former = "" }) == nil {
			return
		}
	}
}

// slavesDocument has the addresses of all slaves, by name. Each node saves them, to ask the others before it becomes the
// master.
const slavesDocument = "replication/slaves"

// shareSlaves sends the addresses of the connected slaves to all of them.
func (m *master) shareSlaves() {
	m.n.documents.receiving.Lock() // else an older list can replace that of a slave which connects at the same time
	defer m.n.documents.receiving.Unlock()
	all := map[string]string{}
	if d, ok := m.n.Document(slavesDocument); ok {
		_ = json.Unmarshal(d.Data, &all) // written below
	}
	m.mu.Lock()
	maps.DeleteFunc(all, func(name, _ string) bool {
		p := m.peers[name]
		return len(all) >= m.n.o.MaxLinks && (p == nil || p.gone.Load())
	})
	for name, p := range m.peers {
		if p.serves != "" && !p.gone.Load() {
			all[name] = p.serves
		}
	}
	m.mu.Unlock()
	data, _ := json.Marshal(all) // strings only
	if d := (Document{Name: slavesDocument, Data: data}); m.n.SetDocument(d) {
		if err := m.n.saveSlaves(d); err != nil {
			m.n.o.Logger.Error("the addresses of the slaves are not saved", "error", err)
		}
	}
}

// saveSlaves saves the addresses of the other slaves.
func (n *Node) saveSlaves(d Document) error {
	var all map[string]string
	if err := json.Unmarshal(d.Data, &all); err != nil {
		return fmt.Errorf("%w: document %s: %w", ErrWire, d.Name, err)
	}
	delete(all, n.o.Name)
	if maps.Equal(all, n.state.get().Slaves) {
		return nil
	}
	return n.state.update(func(s *state) { s.Slaves = all })
}
