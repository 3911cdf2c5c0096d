package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/node/groupstate"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestRemoveNodeLetsAPromotionSucceed(t *testing.T) {
	t.Parallel()
	master, first := serveMember(t, t.TempDir(), "--in-sync", "1")
	_, second := serveMember(t, t.TempDir(), "--broker-id", "1", "--master-ha", first.HA)
	gone, _ := serveMember(t, t.TempDir(), "--broker-id", "2", "--master-ha", first.HA)
	awaitStatus(t, first, `(?s)broker-1.*broker-2`)
	awaitStatus(t, second, `(?s)follows.*`+first.Address)
	wantRefused(t, exitFailed, "it is the master", at(second.Address, "remove-node broker-0")...)
	wantRefused(t, exitFailed, "no such name", at(first.Address, "remove-node broker-3")...)

	gone.kill()
	if out := good(t, at(first.Address, "remove-node broker-2")...); strings.Contains(out, "broker-2") {
		t.Errorf("the status is\n%s", out)
	}
	master.kill()
	good(t, at(second.Address, "promote")...)
}

// startPeers starts brokers with --self, and returns them with their master first.
func startPeers(t *testing.T, ids ...int) (*votingGroup, []*machine) {
	g := newVotingGroup(t, ids...)
	for _, m := range g.machines {
		m.voter = m.ha
		g.startPeer(m)
	}
	master := g.awaitMaster(len(ids))
	g.send(master)
	g.awaitMembers(g.machines...)
	i := slices.Index(g.machines, master)
	return g, slices.Concat(g.machines[i:], g.machines[:i])
}

func TestRemoveNodeShrinksRunningBrokersToOne(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	g, all := startPeers(t, 1, 2, 3)
	for len(all) > 1 {
		master := g.awaitMaster(len(all))
		asked := all[len(all)-1]
		if out, notes, code := tool(t, "remove-node", master.ha, "--broker", asked.listen, patient); code != exitGood {
			t.Fatalf("the removal of the master of %d brokers: exit %d, %s%s", len(all), code, out, notes)
		}
		master.kill()
		all = slices.DeleteFunc(all, func(m *machine) bool { return m == master })
		g.awaitMembers(all...)
	}
	g.wantMessages(all...)
}

func TestRemoveNodeAtABrokerWithoutAMajorityNamesTheRecovery(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	_, pair := startPeers(t, 1, 2)
	pair[0].kill()
	wantRefused(t, exitFailed, "voters recover", "remove-node", pair[0].ha, "--broker", pair[1].listen, patient)
}

func TestRemoveNodeWorksAtTheNodeThatLeaves(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	all := embedCluster(t)
	master := all[0]
	s := lines[groupstate.State](t, master.run("remove-node "+master.address+" --json"))[0]
	if s.Role != groupstate.Slave || !strings.Contains(s.State, "is removed") {
		t.Errorf("the state of the removed node is %+v", s)
	}
	storetest.Must(t, master.Close())
	storetest.Must(t, all[1].Close())
	all[2].refuses("remove-node "+all[1].address, "voters recover")
}
