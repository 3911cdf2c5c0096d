package replication

import "strings"

// VotingLease is a [Lease] whose voters run beside the nodes, as those of package raftlease do. Only a node calls the
// further methods, and none of them waits. A node dials each address that such a lease names, so voters whose state is
// a copy must not return the addresses in it.
type VotingLease interface {
	Lease

	// Attach tells the other voters the name of the node that uses the lease. It returns the configured addresses of
	// the voters.
	Attach(node string) (addresses []string)
	// KnownVoters returns what the voters have reported last, by address. From them a master knows of nodes that have
	// never reached it.
	KnownVoters() []Voter
	// Obstacle returns why a running request has no answer yet.
	Obstacle() error
}

// Voter is a voter of a [VotingLease].
type Voter struct {
	// ID belongs to its state, and not to its address. It is empty for a listed voter that has never answered.
	ID      string
	Address string
	// Node is the name of the node beside it. It is empty for an arbiter, and for a voter that has never answered.
	Node string
	// NodeAddress is the Options.Address of that node, if the voter has reported it.
	NodeAddress string
	// Arbiter is set if it has reported that it has no node.
	Arbiter bool
	// Votes is set for a full member, Leads for the leader of the voters, and Answers if this process reaches it.
	Votes, Leads, Answers bool
}

// Voters returns the voters of the node's lease, or nil if that is no [VotingLease]. It does not wait.
func (n *Node) Voters() []Voter {
	if lease, ok := n.o.Lease.(VotingLease); ok {
		return lease.KnownVoters()
	}
	return nil
}

// advertiser is a [VotingLease] that can tell the other voters where its node is.
type advertiser interface{ Advertise(address string) }

// attachLease tells the voters of this node. A first leader then knows that it has to ask this one for its log.
func (n *Node) attachLease() {
	if lease, ok := n.o.Lease.(advertiser); ok && !strings.HasPrefix(n.advertised(), ":") {
		lease.Advertise(n.advertised())
	}
	if lease, ok := n.o.Lease.(VotingLease); ok {
		n.warnOfLoopback(lease.Attach(n.o.Name)...)
	}
}

// neighbours returns the addresses of the other nodes that the voters have reported.
func (n *Node) neighbours() (addresses []string) {
	for _, v := range n.Voters() {
		if v.NodeAddress != "" && v.Node != n.o.Name {
			addresses = append(addresses, v.NodeAddress)
		}
	}
	return addresses
}
