package raftlease

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/node/voting"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

func (h *host) awaitReadiness() {
	t := h.r.t
	t.Helper()
	waitfor.Success(t, "the readiness", func() error { return h.Readiness(t.Context()) })
}

func TestNextVoterMayStopWhenANewDiskIsReady(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		voters := r.hosts
		client := r.client()
		epoch := client.lead("a", "b").Epoch
		for _, h := range voters {
			h.kill()
			client.wantSet(epoch, "a", "b")
			h.wipe()
			r.start(h)
			h.awaitReadiness()
		}
		client.awaitReadiness()
	})
}

func TestVoterThatCannotVoteIsNotReady(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, r *rig) {
		h := r.hosts[0]
		wantUnready := func(state string) {
			if h.Readiness(t.Context()) == nil {
				t.Errorf("a voter is ready although it is %s", state)
			}
		}
		r.start(h)
		wantUnready("without a group")
		r.start(r.except(h)...)
		h.awaitReadiness()
		r.isolate(h, memnet.Silent)
		wantUnready("cut off")
		r.isolate(h, memnet.Fault{}.Cut)
		r.awaitMembers(r.hosts...)
		must(t, h.RemoveVoter(t.Context(), h.address()))
		wantUnready("removed")
		must(t, h.Close())
		if err := h.Readiness(t.Context()); !errors.Is(err, net.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}

func TestVotersTellNodesFromArbiters(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		own := voting.Of(r.hosts[0].Lease)
		want := func(what string, hasOthers bool, removed ...string) {
			time.Sleep(2 * pollHold)
			if own.HaveOtherNodes(removed) != hasOthers {
				t.Errorf("%s: want %v", what, hasOthers)
			}
		}
		own.Attach("a")
		want("two arbiters", false)
		voting.Of(r.hosts[1].Lease).Attach("b")
		want("a second node", true)
		r.hosts[1].kill()
		want("a dead node", true)
		want("a removed node", false, "b")
	})
}
