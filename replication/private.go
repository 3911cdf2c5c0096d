package replication

import (
	"context"
	"time"

	"github.com/warmlog/warmlog/internal/base/private"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/node/voting"
	"github.com/warmlog/warmlog/internal/store/sources"
)

// privateNode has the methods of a [Node] that only this module calls.
type privateNode struct{ n *Node }

//lint:ignore U1000 package private uses it
type nodeAccess = private.Access[*Node, privateNode]

func (privateNode) Wrap(n *Node) privateNode { return privateNode{n} }

func (p privateNode) History() positions.History { return p.n.newestEpochs() }

func (p privateNode) MayFollowLoss() bool { return p.n.state.get().Epochs.Last().MayFollowLoss() }

func (p privateNode) Outdated(document string) error { return p.n.outdated(document) }

func (p privateNode) Supplier(name string) remote.Supplier { return p.n.supplier(name) }

func (p privateNode) LastLink(name string) sources.Link { return p.n.master.lastLink(name) }

func (p privateNode) StoreID() string { return p.n.state.get().ID }

func (p privateNode) WhyNotAccepting() string { return p.n.whyNotAccepting() }

func (p privateNode) BeginStop(ctx context.Context) (waited time.Duration) { return p.n.beginStop(ctx) }

func (p privateNode) BeginClose() (waited time.Duration) { return p.n.beginClose() }

func (p privateNode) WarnOfLoopback(addresses ...string) { p.n.warnOfLoopback(addresses...) }

// Voters returns nil unless the lease has voters.
func (p privateNode) Voters() []voting.Voter {
	if lease, ok := p.n.o.Lease.(voting.Viewer); ok {
		return voting.Of(lease).Voters()
	}
	return nil
}
