package raftlease

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// blink is the limit for a fail-over without a timeout, if a sync takes a millisecond.
const blink = 50 * time.Millisecond

// crash is kill, but does not wait for the goroutines of the voter.
func (h *host) crash() { h.process.Kill() }

func TestKilledMasterIsReplacedAtOnce(t *testing.T) {
	for _, voters := range []int{3, 5} {
		// The master dies at each step of a renewal, so that the logs of the others can differ.
		for phase := time.Duration(0); phase < 4*time.Millisecond; phase += 500 * time.Microsecond {
			t.Run(fmt.Sprint(voters, "/", phase), func(t *testing.T) {
				withMaster(t, voters, func(t *testing.T, r *rig, master *host, k *renewal) {
					k.stop()
					for i, h := range r.hosts {
						h.slowDown(time.Duration(1+i%2) * time.Millisecond)
					}
					defer master.keep(k.term).stop()
					time.Sleep(phase)
					master.crash()
					if took := r.except(master)[0].succeed(); took > blink {
						t.Errorf("the fail-over has taken %v", took)
					}
				})
			})
		}
	}
}

func TestKilledMasterWhoseVoterFollowsIsReplacedAtOnce(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		leader := r.leader()
		master, before := r.except(leader)[0], leader.raftTerm()
		master.lead("a", "b")
		time.Sleep(blink) // much less than pollHold
		master.crash()
		if took := leader.succeed(); took > blink || leader.raftTerm() != before {
			t.Errorf("the fail-over has taken %v and %d elections", took, leader.raftTerm()-before)
		}
	})
}

func TestWitnessWithTheLongestLogStands(t *testing.T) {
	for i := range 2 {
		withMaster(t, 3, func(t *testing.T, r *rig, master *host, k *renewal) {
			behind, ahead := r.except(master)[i], r.except(master)[1-i]
			r.setPath(master, behind, memnet.Reset)
			_, err := master.Renew(t.Context(), k.initial)
			must(t, err)
			master.crash()
			if took := behind.succeed(); took > tick+blink || !ahead.leads() {
				t.Errorf("the fail-over has taken %v, and the longest log has won: %v", took, ahead.leads())
			}
		})
	}
}

func TestOneWitnessEndsNoTerm(t *testing.T) {
	for _, isLeader := range []bool{true, false} {
		withGroup(t, 3, func(t *testing.T, r *rig) {
			leader := r.leader()
			master, witness := r.except(leader)[0], leader
			if isLeader {
				master, witness = witness, master
			}
			before := leader.raftTerm()
			term := master.lead("a", "b")
			time.Sleep(blink)
			r.setPath(master, witness, memnet.Reset)
			time.Sleep(paceOf(defaultTTL).heartbeat() / 2)
			if leader.raftTerm() != before {
				t.Error("the voters have had an election")
			}
			master.keep(term).wantKept(t)
		})
	}
}

func TestOldSightingMakesNoWitness(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		witness, other := r.hosts[0], r.hosts[1]
		s := witness.voter.session.Load()
		r.setPath(witness, other, memnet.Reset)
		_, err := s.testify(t.Context(), other.id())
		must(t, err)
		r.setPath(witness, other, memnet.Silent) // the book keeps the refusal until its next poll has timed out
		if _, err := s.testify(t.Context(), other.id()); err == nil {
			t.Error("the voter is a witness without a fresh refusal")
		}
	})
}

// reject closes the connections to a host and refuses further ones, as a firewall does. The host can still dial.
func (r *rig) reject(h *host) {
	r.isolate(h, memnet.Reset)
	r.isolate(h, memnet.Intact)
	for _, other := range r.except(h) {
		r.net.SetFault(other.ip, h.ip, memnet.Fault{Cut: memnet.NoDials})
	}
}

func TestFirewallDeposesARunningMasterOnlyOnce(t *testing.T) {
	withMaster(t, 3, func(t *testing.T, r *rig, master *host, k *renewal) {
		r.reject(master)
		r.except(master)[0].awaitVacancy()
		k.stop()
		master.keep(master.lead("a", "b")).wantKept(t)
	})
}

// Such a card is also that of a process that has restarted, or of a release that does not tell its epoch.
func TestRefusalEndsNoTermThatTheCardDidNotShow(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		voter, master := r.leader(), r.client()
		voter.Attach("a")
		k := master.keep(master.lead("a", "b"))
		time.Sleep(2 * pollHold)
		voter.kill()
		k.wantKept(t)
	})
}

// forwardAsRelease07 answers the requests on a connection with a card, and forwards those for a witness to the leader.
func forwardAsRelease07(o *Options, plain net.Conn, own *card, leader *host) {
	defer hangUp(plain)
	for conn, err := o.admit(plain); err == nil; {
		var r *request
		if r, err = receive[request](conn, maxFrame); err != nil {
			return
		}
		answer := &response{Card: own}
		if r.Kind == kindWitness {
			answer = responseOf(leader.voter.server.handle(r))
		} else {
			time.Sleep(tick)
		}
		err = send(conn, answer)
	}
}

func TestForwardedRequestMakesNoSecondWitness(t *testing.T) {
	withGroup(t, 5, func(t *testing.T, r *rig) {
		leader := r.leader()
		master, old := r.except(leader)[0], r.except(leader)[1]
		own := old.voter.card()
		old.kill()
		o := old.options()
		o.Cluster = leader.o.Cluster
		listener, err := old.process.Listen(o.Listen)
		must(t, err)
		defer old.process.Kill()
		go func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				go forwardAsRelease07(&o, conn, own, leader)
			}
		}()
		time.Sleep(pollHold)
		waitfor.True(t, "the card of the old voter", func() bool { return leader.book.look().answers(own.ID) })
		r.setPath(leader, master, memnet.Reset)
		if all := leader.voter.session.Load().witnesses(master.id()); len(all) > 0 {
			t.Errorf("there are %d witnesses", len(all))
		}
	})
}
