package raftlease

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

func TestVoterOfTheMasterLeads(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		for _, name := range []string{"a", "b", "c"} {
			master := r.except(r.leader())[0]
			k := master.keep(master.lead(name))
			waitfor.Equal(t, "the voter of the master leads", true, master.leads)
			if k.wantKept(t); k.longest > 200*time.Millisecond || !master.leads() {
				t.Errorf("a renewal has taken %v, and the voter leads: %v", k.longest, master.leads())
			}
			must(t, master.Release(t.Context(), k.term))
		}
	})
}

// prohibited is a network whose firewalls report that a host is unreachable, which makes no voter a witness.
type prohibited struct{ replication.Network }

func (p prohibited) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := p.Network.Dial(ctx, address)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil, syscall.EHOSTUNREACH
	}
	return conn, err
}

func TestLeaderThatNoVoterReachesPassesTheLeadOn(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, r *rig) {
		for _, h := range r.hosts {
			o := h.options()
			o.Network = prohibited{o.Network}
			h.open(o)
		}
		r.awaitMembers(r.hosts...)
		master := r.leader()
		k := master.keep(master.lead("a", "b"))
		for _, cut := range []memnet.Cut{memnet.Reset, memnet.NoDials} {
			for _, h := range r.except(master) {
				r.net.SetFault(h.ip, master.ip, memnet.Fault{Cut: cut})
			}
		}
		other := r.except(master)[0]
		other.wantSet(1, "a", "b")
		for range 100 {
			if time.Sleep(time.Second); master.leads() {
				t.Fatal("the voter of the master has taken the lead again")
			}
		}
		k.wantKept(t)
	})
}

// The death of the master would then cost an election of the voters, which is longer than its term.
func TestVoterOfAMasterWithAShortTTLDoesNotTakeTheLead(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		master := r.except(r.leader())[0]
		master.stop()
		o := master.options()
		o.TTL = minTTL
		master.open(o)
		k := master.keep(master.lead("a"))
		if k.wantKept(t); master.leads() {
			t.Error("the voter leads")
		}
	})
}

// See https://github.com/hashicorp/raft/issues/696.
func TestVoterAcceptsEntriesAfterFailedTransfersOfTheLead(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		leader := r.leader()
		hung, master := r.except(leader)[0], r.client()
		k := master.keep(master.lead("a"))
		r.isolate(hung, memnet.Stalled)
		_, err := master.Renew(t.Context(), k.initial) // a transfer now waits until the hung voter has this entry
		must(t, err)
		s := leader.voter.session.Load()
		for range 2 {
			if s.passLead(hung.id()) == nil {
				t.Fatal("the lead has passed to a voter that hangs")
			}
		}
		r.isolate(leader, memnet.Silent)
		waitfor.Equal(t, "the voter leads", false, leader.leads)
		r.isolate(leader, memnet.Intact)
		r.isolate(hung, memnet.Intact)
		waitfor.Success(t, "the return of the lead", func() error {
			_, err := master.ask(t.Context(), request{Kind: kindLead, To: leader.id()}, time.Second)
			return err
		})
		waitfor.Equal(t, "the voter leads again", true, leader.leads)
		k.wantKept(t)
	})
}

// A round trip takes 0.4 ms here.
func TestStopOfTheMasterDelaysNoRequestOfItsSuccessor(t *testing.T) {
	const sync = time.Millisecond
	for i := range 2 { // only one of the two gets the lead
		for _, delay := range []time.Duration{0, 2 * sync, 10 * sync} {
			withMaster(t, 3, func(t *testing.T, r *rig, master *host, k *renewal) {
				k.stop()
				for _, h := range r.hosts {
					h.slowDown(sync)
				}
				must(t, master.Release(t.Context(), k.term))
				closed := make(chan error)
				go func() { closed <- master.Close() }()
				time.Sleep(delay)
				// Each of its two entries needs a sync of the leader, and then one of a follower.
				if took := r.except(master)[i].succeed(); took > 10*sync {
					t.Errorf("the take-over has taken %v", took)
				}
				began := time.Now()
				must(t, waitfor.Receive(t, "the result of Close", closed))
				if took := time.Since(began); took > 20*sync {
					t.Errorf("Close has returned %v after the take-over", took)
				}
			})
		}
	}
}

func TestRequestDuringATransferOfTheLeadWaitsOnlyForTheElection(t *testing.T) {
	const sync = time.Millisecond
	for delay := time.Duration(0); delay < 10*sync; delay += sync {
		withGroup(t, 3, func(t *testing.T, r *rig) {
			for _, h := range r.hosts {
				h.slowDown(sync)
			}
			leader, master := r.leader(), r.client()
			term := master.lead("a")
			closed := make(chan error)
			go func() { closed <- leader.Close() }()
			time.Sleep(delay)
			began := time.Now()
			_, err := master.Renew(t.Context(), term)
			if took := time.Since(began); err != nil || took >= retryPause {
				t.Errorf("a renewal %v after the stop has taken %v: %v", delay, took, err)
			}
			must(t, waitfor.Receive(t, "the result of Close", closed))
		})
	}
}
