package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// In a group of peers, each node has a voter at its own port, and a list of all nodes. A node whose disk was lost while
// its address changed stays a member, although it never returns. Its voter counts against each majority, so the group
// would stop at the next restart of another node. Therefore the master removes the strays: the silent members that the
// list lacks.
//
// A list proves that only if it is final. While a longer or shorter one is rolled out, the lists differ, and release
// 0.8 tells none. So all listed nodes must follow with the same list, and be in sync.

// peerLease is the lease of a node in a group of peers.
type peerLease interface {
	VotingLease
	// Peers returns the addresses of all nodes, including this one, in ascending order.
	Peers() []string
	RemoveVoter(ctx context.Context, id string) error
}

// minPeers is the shortest list that makes a master remove strays. A shorter one would leave no reserve, and is also
// what a node has whose list was forgotten.
const minPeers = 3

// strayInterval is the time between two looks for strays. A member must be silent at both, because the slaves of a new
// master need a moment to connect.
const strayInterval = time.Second

// peers returns the list of this node, or nil if it is in no group of peers.
func (n *Node) peers() []string {
	if lease, ok := n.o.Lease.(peerLease); ok {
		return lease.Peers()
	}
	return nil
}

// listedSlaves returns the names of the slaves at the listed addresses. ok is set if this node is the master, and each
// of them is connected and has its list.
func (n *Node) listedSlaves() (names []string, ok bool) {
	list := n.peers()
	for _, address := range list {
		if p := n.master.slaveAt(address); p != nil && p.hasSamePeers {
			names = append(names, p.name)
		}
	}
	return names, n.leading.Load() && len(list) >= minPeers && len(names) == len(list)-1
}

// strays returns the names of the silent nodes that the list lacks, and then the IDs of such voters. It omits those
// that readers depend on. It returns nothing while a listed node is not in sync, except to such a node itself.
// That node could join the in-sync set right after the answer, and would then find itself ready.
func (n *Node) strays(ctx context.Context, asker string) (all []string) {
	listed, ok := n.listedSlaves()
	if !ok {
		return nil
	}
	voters, connected, inSync := n.Voters(), n.Others(nil), n.driver.view().InSync
	hasVoter := func(name string) bool {
		return slices.ContainsFunc(voters, func(v Voter) bool { return v.Node == name && v.Answers })
	}
	// The voter of a listed node that has moved would seem to be a stray until it answers at its new address.
	lags := func(name string) bool { return !slices.Contains(inSync, name) || !hasVoter(name) }
	isJoining := slices.Contains(listed, asker) && lags(asker)
	if slices.ContainsFunc(listed, lags) && !isJoining {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(n.state.get().Slaves)) {
		runs := hasVoter(name) || slices.ContainsFunc(connected, func(o Other) bool { return o.Name == name })
		if !runs && !n.hasOnlyCopy(ctx, name) {
			all = append(all, name)
		}
	}
	for _, v := range voters {
		// At a listed address, a new voter takes the place of a silent one by itself, unless it is a member already.
		votesThere := func(other Voter) bool { return other.Address == v.Address && other.Votes && other.Answers }
		hasSuccessor := slices.Contains(n.peers(), v.Address) && !slices.ContainsFunc(voters, votesThere)
		if !v.Answers && !hasSuccessor && !n.hasOnlyCopy(ctx, n.nodeOf(v)) {
			all = append(all, v.ID)
		}
	}
	return all
}

// hasOnlyCopy reports whether a node may have messages that this log has deleted, or that are corrupt here.
func (n *Node) hasOnlyCopy(ctx context.Context, name string) bool {
	return n.isSource(name) || len(n.log.Repair.MessagesAwaiting(ctx, name)) > 0
}

// dueRemoval returns a stray that this master removes or is about to, or nothing. No node is ready meanwhile.
func (n *Node) dueRemoval(ctx context.Context, asker string) string {
	if strays := n.strays(ctx, asker); len(strays) > 0 {
		return strays[0]
	}
	// Second, because a removal takes the node off the lists before it is complete.
	return *cmp.Or(n.removing.Load(), new(""))
}

// unfinishedRemovals returns the removed nodes that have left a voter behind, as after a fail-over during Remove.
func (n *Node) unfinishedRemovals() (names []string) {
	for _, name := range n.state.get().Removals.Labels() {
		if voters := n.votersOf(name); len(voters) > 0 && !slices.ContainsFunc(voters, hasRunningNode) {
			names = append(names, name)
		}
	}
	return names
}

// tendMembers removes strays and finishes removals while this node is the master, until it ends.
func (n *Node) tendMembers() {
	var earlier []string
	var logged causes
	for n.peers() != nil && wake.Pause(n.ctx, strayInterval) {
		var due []string
		strays := n.strays(n.ctx, n.o.Name)
		if n.master.open.Load() {
			due = append(n.unfinishedRemovals(), strays...)
		}
		for _, member := range due {
			if !slices.Contains(earlier, member) {
				continue
			}
			if slices.Contains(strays, member) {
				n.removing.Store(&member)
			}
			err := n.remove(n.ctx, core.Remove{Node: member, IfSilent: true})
			// A voter is unknown once it has left with its node.
			if err != nil && !errors.Is(err, core.ErrUnknownNode) && n.ctx.Err() == nil && logged.isNew(err) {
				n.o.Logger.Warn("a silent member is not removed yet", "error", err)
			}
		}
		n.removing.Store(nil)
		earlier = due
	}
}

// awaitsRemoval is the reason why no node is ready.
func awaitsRemoval(member string) error {
	return fmt.Errorf("the master first removes the silent member %.300q, which the list of peers lacks", member)
}
