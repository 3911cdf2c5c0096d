package cluster_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
)

// quiet is longer than each wait of a master before it removes a member, or gives it a vote.
const quiet = 12 * time.Second

// list gives each node the addresses of all, for its next start.
func (all peers) list() peers {
	var addresses []string
	for _, p := range all {
		addresses = append(addresses, p.options.Self)
	}
	for _, p := range all {
		p.options.Peers = addresses
	}
	return all
}

func (all peers) awaitReadiness() {
	for _, p := range all {
		p.t.Helper()
		waitfor.Success(p.t, "the readiness", func() error { return p.Readiness(p.t.Context()) })
	}
}

// restart restarts the nodes one by one, as the manual says.
func (all peers) restart() {
	for _, p := range all {
		p.close()
		peers{p.open()}.awaitReadiness()
	}
}

func (p *peer) remove(gone *peer) error { return p.Remove(p.t.Context(), gone.options.Self) }

// votes returns the number of the voters that count for a majority, whether they answer or not.
func (p *peer) votes() int {
	return len(slices.DeleteFunc(p.Replication().Voters(), func(v replication.Voter) bool { return !v.Votes }))
}

func (p *peer) wantVotes(want int) {
	p.t.Helper()
	if p.votes() != want {
		p.t.Errorf("the voters are %+v, and %d of them should vote", p.Replication().Voters(), want)
	}
}

// openReady opens a group, and returns it with its master first.
func openReady(t *testing.T, count int) peers {
	all := newPeers(t, count).open()
	all.awaitReadiness()
	return all.settled()
}

func wantNotRemovable(t *testing.T, err error, reason string) {
	t.Helper()
	if !errors.Is(err, replication.ErrNotRemovable) || !strings.Contains(err.Error(), reason) {
		t.Errorf("the removal returns %v instead of %q", err, reason)
	}
}

func TestVoterLeavesWithItsNode(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openReady(t, 5)
		want := all[0].send("first", 2)
		all[3:].close()
		must(t, all[0].remove(all[4]))
		all[:3].close() // the next master has never met the other stopped voter
		rest := all[:3].open().settled()
		must(t, rest[1].remove(all[3]))
		must(t, rest[1].remove(all[3]))
		rest[0].wantVotes(3)
		wantNotRemovable(t, rest[1].Remove(t.Context(), "10.9.9.9:1"), "no such name")
		rest.close()
		rest[1:].open()
		rest[1].has(append(want, rest[2].send("second", 1)...)...)
	})
}

func TestRunningNodesShrinkToOne(t *testing.T) {
	type row struct{ gone, asked int } // 0 is the master
	rows := map[string]row{
		"a slave at the master": {1, 0}, "a slave at itself": {1, 1},
		"the master at itself": {0, 0}, "the master at a slave": {0, 1},
	}
	bubble.Each(t, rows, func(t *testing.T, r row) {
		all := openReady(t, 3)
		var want []string
		for len(all) > 1 {
			all = all.settled()
			want = append(want, all[r.gone].send(all[r.gone].options.Self, 2)...)
			must(t, all[r.asked].remove(all[r.gone]))
			all[r.gone].close()
			all = slices.Delete(all, r.gone, r.gone+1)
		}
		want = append(want, all[0].send("alone", 1)...)
		all.list().restart()
		all[0].has(append(want, all[0].send("restarted", 1)...)...)
	})
}

// A slave that took the node for removed would not wait for it if the voters lost the in-sync set.
func TestConnectedSlaveLearnsOfAReturn(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openReady(t, 3)
		must(t, all[0].remove(all[2]))
		all[2:].restart()
		time.Sleep(quiet)
		if removed := all[1].Status().Replication.Removed; len(removed) > 0 {
			t.Errorf("the slave takes %q for removed", removed)
		}
	})
}

func TestRemovedNodeStaysOutUntilItRestarts(t *testing.T) {
	type row struct {
		size  int
		isCut bool
	}
	rows := map[string]row{"of a pair": {size: 2}, "of three": {size: 3}, "while it is cut off": {3, true}}
	bubble.Each(t, rows, func(t *testing.T, r row) {
		all := openReady(t, r.size)
		gone, rest := all[r.size-1], all[:r.size-1]
		if r.isCut {
			gone.cut(memnet.Fault{Cut: memnet.Reset}, rest...)
		}
		must(t, rest[0].remove(gone))
		gone.cut(memnet.Fault{}, rest...)
		time.Sleep(quiet)
		rest.restart()
		time.Sleep(quiet)
		want := rest.settled()[0].send("without", 1)
		rest[0].wantVotes(len(rest))
		ctx, cancel := context.WithTimeout(t.Context(), quiet)
		defer cancel()
		if _, err := gone.Append(ctx, text("out")); err == nil {
			t.Error("the removed node takes an append")
		}
		if err := gone.Readiness(t.Context()); err == nil || !strings.Contains(err.Error(), "stays out") {
			t.Errorf("the readiness of the removed node is %v", err)
		}

		peers{gone}.restart()
		all.settled().awaitVotes()
		gone.has(want...)
	})
}

func TestRemovalNeedsAMajority(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openReady(t, 3)
		all[2].close()
		time.Sleep(quiet)
		wantNotRemovable(t, all[0].remove(all[1]), "first start or remove")
		wantNotRemovable(t, all[1].remove(all[0]), "first start or remove")
		all[1].close()
		wantNotRemovable(t, all[0].remove(all[1]), "voters recover") // it still has its lease
		time.Sleep(quiet)
		wantNotRemovable(t, all[0].remove(all[1]), "voters recover")
		if removed := all[0].Status().Replication.Removed; len(removed) > 0 {
			t.Errorf("the refused removals have removed %q", removed)
		}
	})
}

// The master is cut off at different moments of the removal.
func TestRemovalOutlastsAFailOver(t *testing.T) {
	rows := map[string]time.Duration{}
	for _, ms := range []time.Duration{6, 15, 300} {
		rows[(ms * time.Millisecond).String()] = ms * time.Millisecond
	}
	bubble.Each(t, rows, func(t *testing.T, delay time.Duration) {
		all := openReady(t, 5)
		want := all[0].send("first", 2)
		var calls sync.WaitGroup
		defer calls.Wait()
		calls.Go(func() {
			if err := all[1].remove(all[4]); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(delay)
		all[0].cut(memnet.Fault{Cut: memnet.Reset}, all[1:]...)
		calls.Wait()
		all[4].close()
		waitfor.Equal(t, "the voters", 4, all[1].votes)
		all[2].has(append(want, all[3].send("second", 1)...)...)
	})
}

func TestNextMasterFinishesAnAbandonedRemoval(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openReady(t, 5)
		all[4].cut(memnet.Fault{Delay: time.Second}, all[0]) // so the master waits for that voter
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		result := make(chan error, 1)
		go func() { result <- all[0].Replication().Remove(ctx, all[4].options.Self) }()
		waitfor.True(t, "the removal of the node", func() bool { return len(all[1].Status().Replication.Removed) > 0 })
		cancel()
		if err := waitfor.Receive(t, "the end of the call", result); err == nil {
			t.Fatal("the call has not been interrupted")
		}
		all[0].close()
		all[4].close()
		waitfor.Equal(t, "the voters", 4, all[1].votes)
	})
}

// All nodes return with other addresses, and one has lost its disk.
func TestNoNodeIsReadyWithASilentUnlistedMember(t *testing.T) {
	rows := map[string]bool{"at new addresses": false, "one at the address of the lost node": true}
	bubble.Each(t, rows, func(t *testing.T, reusesAddress bool) {
		old := openReady(t, 3)
		want := old[0].send("first", 2)
		old[2].close()
		old[1].close()
		old[0].close()
		all := newPeers(t, 3)
		if reusesAddress {
			all[1] = old[2]
		}
		all[0].dir, all[1].dir = old[0].dir, old[1].dir
		all.list().open()
		isUnready := func(p *peer) bool { return p.Readiness(t.Context()) != nil }
		for began := time.Now(); slices.ContainsFunc(all, isUnready); time.Sleep(time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatalf("the nodes do not become ready: %v", all[2].Readiness(t.Context()))
			}
		}
		all = all.settled()
		all[0].wantVotes(3)
		if absent := all[0].Replication().AbsentSlaves(); len(absent) > 0 {
			t.Errorf("the master still misses %q", absent)
		}
		all.close()
		all[1:].open()
		all[1].has(append(want, all[2].send("second", 1)...)...)
	})
}

// The name of the former node is the address of the new one, and must not stand for it.
func TestNewNameAtAnOldAddressRemovesOnlyTheFormerNode(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openReady(t, 3)
		all[2:].lose()
		all[2].options.Node.Replication.Name = "new"
		all[2].open()
		all.awaitReadiness()
		all[2].close()
		time.Sleep(quiet)
		all[0].wantVotes(3)
		if removed := all[0].Status().Replication.Removed; slices.Contains(removed, "new") {
			t.Errorf("the master has removed %q", removed)
		}
	})
}

func TestShorterListRemovesOnlyOnceAllHaveIt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openReady(t, 5)
		all[4].close()
		rest := all[:4].list()
		rest[1:].restart()
		time.Sleep(quiet)
		rest[0].wantVotes(5)
		rest[:1].restart()
		rest.awaitReadiness()
		rest.settled()[0].wantVotes(4)
	})
}

func TestUnlistedMemberStaysWhileItRuns(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openReady(t, 4)
		rest := all[:3].list()
		rest.restart()
		time.Sleep(quiet)
		all.awaitReadiness()
		rest[0].wantVotes(4)

		// It only seems to be gone, and so needs no restart.
		all[3].cut(memnet.Fault{Cut: memnet.Reset}, rest...)
		waitfor.Equal(t, "the voters", 3, rest[0].votes)
		all[3].cut(memnet.Fault{}, rest...)
		all.settled()
	})
}

func TestListOfTwoRemovesNoMember(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := openReady(t, 3)
		rest := all[:2].list()
		rest.restart()
		all[2].close()
		time.Sleep(quiet)
		rest.awaitReadiness()
		rest[0].wantVotes(3)
	})
}

func TestGrowingGroupKeepsANewNodeThatIsDown(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := newPeers(t, 5)
		all[:3].list().open().awaitReadiness()
		all.list()[3:].open()
		all[:1].restart()
		all.awaitVotes()
		all[4].close()
		time.Sleep(quiet)
		all[1:3].restart()
		time.Sleep(quiet)
		all[0].wantVotes(5)
	})
}

func TestUnlistedSourceStaysUntilItIsGivenUp(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		all := newPeers(t, 4)
		source, rest := all[3], all[:3]
		for _, p := range rest {
			p.options.Node.Store.Retention = warmlog.Retention{MaxBytes: 2 << 20}
		}
		all.open().awaitReadiness()
		source.send("old", 1)
		for range 8 {
			_, err := source.Append(t.Context(), &message.Message{Topic: "large", Body: make([]byte, 700<<10)})
			must(t, err)
		}
		isSource := func(s node.Source) bool { return s.Name == source.options.Self }
		waitfor.True(t, "the source", func() bool { return slices.ContainsFunc(rest[0].Status().Sources, isSource) })
		wantNotRemovable(t, source.remove(source), "only copy")
		source.close()
		rest.list().restart()
		time.Sleep(quiet)
		rest.awaitReadiness()
		master := rest.settled()[0]
		master.wantVotes(4)
		_, err := master.GiveUpSource(t.Context(), source.options.Self)
		must(t, err)
		waitfor.Equal(t, "the voters", 3, master.votes)
	})
}
