package replication

import (
	"context"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/sources"
)

// part is a node as a part of its store. It implements parts.Replication, which describes the methods.
type part struct{ n *Node }

func (p part) History() positions.History { return p.n.newestEpochs() }

func (p part) EpochEnd(number int64) (int64, bool) {
	for _, e := range p.n.state.get().Epochs {
		if e.Number > number {
			return e.Start, true
		}
	}
	return 0, false
}

func (p part) MayFollowLoss() bool { return p.n.state.get().Epochs.Last().MayFollowLoss() }

func (p part) LastLoss() int64 {
	for i, e := range slices.Backward(p.n.state.get().Epochs) {
		if e.MayFollowLoss() || i == 0 {
			return e.Number
		}
	}
	return 0
}

func (p part) HasLossyFailOver() bool {
	var term int64
	for _, e := range p.n.state.get().Epochs {
		isRestart := e.Term == term && !e.Forced // a master resumes its term
		if e.MayFollowLoss() && !isRestart {
			return true
		}
		term = e.Term
	}
	return false
}

func (p part) AcceptedFrom() int64 { return p.n.master.from.Load() }

func (p part) StoreID() string { return p.n.state.get().ID }

func (p part) FormerNames() []string { return p.n.state.get().FormerNames() }

func (p part) NameOfNode(node string) string { return p.n.nameOf(node) }

func (p part) CheckRemoval(ctx context.Context, node string) error {
	return p.n.checkRemoval(ctx, node)
}

func (p part) AwaitOwnRemoval(ctx context.Context) error {
	for !p.n.hasLeft() {
		if !wake.Pause(ctx, voterPoll) {
			return ctx.Err()
		}
	}
	return nil
}

func (p part) Supplier(name string) remote.Supplier { return p.n.supplier(name) }

func (p part) LastLink(name string) sources.Link { return p.n.master.lastLink(name) }

func (p part) AwaitCopies(ctx context.Context, end int64) error {
	return p.n.master.awaitCopies(ctx, end)
}

func (p part) ShareDocument(name string, data []byte) error {
	_, err := p.n.setDocument(Document{Name: name, Data: data})
	return err
}

func (p part) Outdated(document string) error { return p.n.outdated(document) }

func (p part) WhyNotAccepting() string { return p.n.whyNotAccepting() }

func (p part) WaitSuperseded(ctx context.Context) error {
	m := &p.n.master
	return m.closed.Wait(ctx, func() bool { return !m.open.Load() })
}

func (p part) WarnOfLoopback(addresses ...string) { p.n.warnOfLoopback(addresses...) }

func (p part) ServesRocketMQ() bool { return p.n.o.servesRocketMQ() }

func (p part) TakeCalls(c parts.Callees) { p.n.callees.Store(&c) }

func (p part) CallMaster(ctx context.Context, use parts.StreamFunc) (context.Context, error) {
	return p.n.callMaster(ctx, use)
}

func (p part) BeginStop(ctx context.Context) time.Duration { return p.n.beginStop(ctx) }

func (p part) BeginClose() time.Duration { return p.n.beginClose() }

// MayBeDeposed is false without elections. It is also false while a full slave keeps connecting to this master: that
// slave follows no other one, and confirms nothing until workers have freed its disk.
func (p part) MayBeDeposed() bool {
	isFull := func(s *peer) bool { return s.isFull && clock()-s.since < int64(2*fullRetry) }
	return p.n.o.Lease != nil && !slices.ContainsFunc(*p.n.master.joined.Load(), isFull)
}
