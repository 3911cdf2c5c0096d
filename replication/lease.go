package replication

import (
	"context"
	"time"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// Lease elects the leader of a cluster, and stores the in-sync set, of which a majority confirms each message.
// The packages raftlease and etcdlease implement it. All methods may be called concurrently, and return when ctx ends.
// After an error that is not one of this package the request may still take effect. The caller waits before it tries
// again.
//
// A Lease may also have a method Fault() error, which does not block. A node calls it at least once a second, and
// reports its error as the [Fault] "lease-degraded". If it has a method Readiness(context.Context) error,
// [Node.Readiness] includes its result. See also [VotingLease].
//
// The lease of a copied store may be a copy, too, whose leader is the master of the original group. So such a node
// follows the leader that it finds at its start only after the method AwaitRenewal(context.Context) error has returned
// nil, which means that the term was renewed or has ended. Without that method it waits for three times
// Options.DeadAfter, which must then exceed the duration of a term.
type Lease interface {
	// Watch returns the state of the cluster once its revision differs from after. Watch(ctx, 0) returns at once.
	Watch(ctx context.Context, after int64) (Cluster, error)

	// Acquire makes a node the leader, unless the cluster has one, or the state has changed since c.Revision. Then the
	// error is ErrLeaseTaken. The new epoch is higher than all earlier ones and than c.Epoch. A node that is the leader
	// already, because it was restarted or because an answer was lost, begins a new term.
	Acquire(ctx context.Context, c Candidate) (Term, error)

	// Renew extends a term. The error is ErrLeaseLost if another node may have become the leader since. After other
	// errors the term lasts until t.Until.
	Renew(ctx context.Context, t Term) (Term, error)

	// SetInSync replaces the in-sync set. It changes nothing and returns ErrLeaseLost if the term has ended. After other
	// errors the set may be the old or the new one, so acknowledgements need both until a later call succeeds.
	SetInSync(ctx context.Context, t Term, nodes []Member) error

	// Release ends a term early, so that another node can become the leader at once.
	Release(ctx context.Context, t Term) error
}

var (
	// ErrLeaseTaken: another node is the leader, or the state of the cluster has changed.
	ErrLeaseTaken = core.ErrLeaseTaken

	// ErrNotInSync: the candidate may lack acknowledged messages.
	ErrNotInSync = core.ErrNotInSync

	// ErrLeaseLost: the term has ended.
	ErrLeaseLost = core.ErrLeaseLost
)

// Cluster is the state of a cluster that elects its leader.
type Cluster struct {
	Revision int64    // not 0, and another one after each change; only for the Lease that returned it
	Epoch    int64    // of the last leader; 0: there was none
	Leader   *Member  // nil: there is none
	InSync   []Member // empty: the cluster is new
	// Inherited is set if Epoch and InSync may be out of date, because the lease has begun again with an earlier state.
	// An election then needs an answer from all known nodes. Only a successful SetInSync, also of an equal set, and an
	// Acquire with Replace clear it.
	Inherited bool
}

// Member is a node of a cluster.
type Member struct {
	ID      string `json:"id"`   // of its store
	Name    string `json:"name"` // as in Options
	Address string `json:"address"`
}

// Candidate is a node that wants to become the leader.
type Candidate struct {
	Member
	Epoch    int64 // the highest epoch in its log
	Revision int64 // of the state that it has seen
	// Replace makes the candidate the only node of the in-sync set: for the first leader of a new cluster, and for an
	// unclean election by an operator. Otherwise it must be in the set, or the error is ErrNotInSync.
	Replace bool
}

// Term is the time during which a node is the leader.
type Term struct {
	Epoch int64
	// Until is the earliest time at which the term expires. It has a monotonic clock reading, and is computed from the
	// time before the request that began or extended the term. A Lease may end the term earlier if its holder seems to
	// be dead. That costs an election, but no acknowledged message.
	Until time.Time
	// Key is for the implementation.
	Key int64
}
