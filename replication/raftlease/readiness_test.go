package raftlease

import (
	"errors"
	"net"
	"testing"
	"time"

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
		want := func(what string, nodes ...string) {
			time.Sleep(2 * pollHold)
			all := r.hosts[0].KnownVoters()
			if len(all) != len(nodes) {
				t.Fatalf("%s: the voters are %+v", what, all)
			}
			for i, v := range all {
				if v.Node != nodes[i] || v.Arbiter != (nodes[i] == "") {
					t.Errorf("%s: voter %d is %+v", what, i, v)
				}
			}
		}
		r.hosts[0].Attach("a")
		want("two arbiters", "a", "", "")
		r.hosts[1].Attach("b")
		want("a second node", "a", "b", "")
		r.hosts[1].kill()
		want("a dead node", "a", "b", "")
	})
}
