// Package voting lets replication and the tool ask a lease of package raftlease what it knows about its voters. That
// needs neither an exported name there, nor an import of Raft in replication.
package voting

import "context"

// The two names that a cluster can have by default. Voters have stored them, so neither can change.
const (
	// BrokerCluster is that of brokers without --cluster and --broker-name.
	BrokerCluster = "DefaultCluster/broker-a"
	// EmbeddedCluster is that of programs without Options.Cluster.
	EmbeddedCluster = "default"
)

// View has the methods of a lease that only this module calls.
type View interface {
	// Obstacle returns why a running request has no answer yet. It does not wait.
	Obstacle() error
	// FindCluster returns which of the two default names the other voters have, or the name of the lease if none of
	// them answers. The result is final once the voter of the lease belongs to a group.
	FindCluster(ctx context.Context) (name string, isFinal bool)

	// Attach tells the other voters the name of the node that uses this lease. A voter without a node is an arbiter.
	Attach(node string)
	// HaveOtherNodes reports whether another voter runs beside a node whose name is not among the removed ones. So a
	// master knows of nodes that have never reached it.
	HaveOtherNodes(removed []string) bool
	// Addresses returns the configured addresses of the voters. The caller must not change them.
	Addresses() []string
	// Voters returns what the last polls have shown of the voters, by address. It does not wait.
	Voters() []Voter
}

// Voter is a raftlease.Voter for the status page.
type Voter struct {
	Address string
	// Node is the name of the node beside it, and empty for an arbiter. It is nil if the voter has not told.
	Node                  *string `json:",omitempty"`
	Votes, Leads, Answers bool
}

// Viewer is a lease that embeds an [Access].
type Viewer interface{ votingView() View }

// Access adds no exported name to the lease that embeds it.
type Access struct{ view View }

// NewAccess returns the access to a view.
func NewAccess(view View) Access { return Access{view} }

func (a Access) votingView() View { return a.view }

// Of returns the view of a lease.
func Of(lease Viewer) View { return lease.votingView() }
