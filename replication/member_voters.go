package replication

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// The voter of a peer cannot run without its node, so the two leave together. The node goes first, because its removal
// changes the in-sync set, and a pair needs both voters for that.
//
// The members give a vote to each listed voter that runs beside a node. So a removed node that still runs detaches
// itself from its voter, and the master waits for that. Otherwise the vote would return at once, and a pair would lose
// its majority when the operator stops that process.

const (
	// majorityTimeout is how long a removal waits for the voters. It outlasts an election among them.
	majorityTimeout = 4 * time.Second
	// voterPoll is the time between two looks at the voter of a removed node.
	voterPoll = 25 * time.Millisecond
)

// nodeOf returns the name of the node of a voter in a group of peers, or else the address of both.
func (n *Node) nodeOf(v Voter) string { return cmp.Or(v.Node, n.nameOf(v.Address)) }

// votersOf returns the members of the voters that leave with a node, or the one with an ID. A voter with a port of its
// own is not among them, because it may go on as an arbiter.
func (n *Node) votersOf(name string) []Voter {
	if n.peers() == nil {
		return nil
	}
	return slices.DeleteFunc(n.Voters(), func(v Voter) bool {
		isMember := v.ID != "" && (v.Votes || !v.Answers)
		return !isMember || v.ID != name && n.nodeOf(v) != name
	})
}

func hasRunningNode(v Voter) bool { return v.Answers && !v.Arbiter }

// checkMajority returns an error unless a majority of the voters answers, if the lease has voters.
func (n *Node) checkMajority(ctx context.Context) error {
	if _, hasVoters := n.o.Lease.(VotingLease); !hasVoters {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, majorityTimeout)
	defer cancel()
	if _, err := n.o.Lease.Watch(limited, 0); err != nil {
		return fmt.Errorf("%w without a majority of the voters: start the others, or if they are lost for good, "+
			"run 'warmlog voters recover': %w", ErrNotRemovable, err)
	}
	return nil
}

// checkRemainingVoters returns an error if the voters would lose their majority with those of a node.
func (n *Node) checkRemainingVoters(name string) error {
	leaving, answering := n.votersOf(name), 0
	var silent []string
	for _, v := range n.Voters() {
		switch {
		case !v.Votes || slices.ContainsFunc(leaving, func(other Voter) bool { return other.ID == v.ID }):
		case v.Answers:
			answering++
		default:
			silent = append(silent, v.Address)
		}
	}
	if len(leaving) > 0 && len(silent) > 0 && answering <= len(silent) {
		return fmt.Errorf("%w: no majority of the other voters answers: first start or remove %q, "+
			"or run 'warmlog voters recover'", ErrNotRemovable, silent)
	}
	return nil
}

// removeVoters removes the voters of a node that has been removed.
func (n *Node) removeVoters(ctx context.Context, name string) error {
	lease, ok := n.o.Lease.(peerLease)
	if !ok {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, 2*n.o.DeadAfter)
	defer cancel()
	for slices.ContainsFunc(n.votersOf(name), hasRunningNode) {
		if !wake.Pause(limited, voterPoll) {
			return fmt.Errorf("its voter stays, because the node runs and does not know of its removal: "+
				"stop it, and repeat the removal: %w", limited.Err())
		}
	}
	for _, v := range n.votersOf(name) {
		if err := lease.RemoveVoter(ctx, v.ID); err != nil {
			return fmt.Errorf("the node is removed, but maybe not its voter: repeat the removal: %w", err)
		}
	}
	return nil
}

// showMembership tells the voter of a peer whether it still has a node.
func (n *Node) showMembership(isOut bool) {
	switch lease, ok := n.o.Lease.(peerLease); {
	case ok && isOut:
		lease.Attach("")
	case ok:
		lease.Attach(n.o.Name)
	}
}

// hasLeft reports whether this node was removed, and may be stopped. A voter that removes itself leads the others until
// they have saved that, so another one must lead.
func (n *Node) hasLeft() bool {
	if !n.isOut() || n.peers() == nil {
		return n.isOut()
	}
	return len(n.votersOf(n.o.Name)) == 0 && slices.ContainsFunc(n.Voters(), func(v Voter) bool { return v.Leads })
}
