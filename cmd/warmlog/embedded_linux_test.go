package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/etcdlease"
	"github.com/warmlog/warmlog/replication/raftlease"
)

// embed runs the voter of a machine as a program does.
func (g *votingGroup) embed(m *machine, o raftlease.Options) *raftlease.Lease {
	o.Listen, o.Dir = m.voter, g.t.TempDir()
	for _, other := range g.machines {
		o.Voters = append(o.Voters, other.voter)
	}
	lease, err := raftlease.Open(o)
	storetest.Must(g.t, err)
	g.t.Cleanup(func() { lease.Close() })
	return lease
}

// embedNode opens the first node of a group.
func embedNode(t *testing.T, lease replication.Lease) *node.Node {
	o := node.Options{ClientAddress: "a"}
	o.Store.SegmentSize = 1 << 20
	o.Replication = replication.Options{Listen: anyLocalPort, Lease: lease, Init: true}
	n, err := node.Open(t.Context(), t.TempDir(), o)
	storetest.Must(t, err)
	t.Cleanup(func() { n.Close() })
	return n
}

// startArbiter starts the arbiter of a machine, and checks the cluster that it prints.
func (g *votingGroup) startArbiter(m *machine, want string, flags ...string) {
	g.t.Helper()
	m.process = start(g.t, append(g.commandLine("arbiter --json --voter "+m.voter), append(flags, m.dir)...)...)
	wantText(g.t, lines[arbiterJSON](g.t, m.line())[0].Cluster, want)
}

func TestCommandsWorkAtEmbeddedVoters(t *testing.T) {
	t.Parallel()
	g := newVotingGroup(t, 1, 0, 0)
	first, second := g.machines[1], g.machines[2]
	g.startArbiter(first, defaultCluster)
	g.startArbiter(second, defaultCluster)
	waitfor.Call(t, "the master", embedNode(t, g.embed(g.machines[0], raftlease.Options{})).Ready)
	g.awaitMembers(g.machines...)
	waitfor.Text(t, "the cluster", "cluster  default\n", func() string {
		out, errOut, _ := tool(t, g.commandLine("cluster")...)
		return out + errOut
	})
	wantRefused(t, exitFailed, "it has the cluster default", g.commandLine("voters --cluster "+defaultCluster)...)
	wantRefused(t, exitFailed, "need no recovery", g.commandLine("voters recover --force")...)

	third := newMachine(t, 0)
	g.machines = append(g.machines, third)
	g.startArbiter(third, defaultCluster, "--cluster", defaultCluster)
	third.stop()
	g.startArbiter(third, "default")
	g.change("add " + third.voter)
	g.change("remove " + second.voter)

	// Its directory keeps the arbiter in its cluster, even if its list now leads to a group of brokers.
	third.kill()
	brokers := newVotingGroup(t, 1)
	brokers.embed(brokers.machines[0], raftlease.Options{Cluster: defaultCluster})
	brokers.awaitMembers(brokers.machines...)
	brokers.machines = append(brokers.machines, third)
	brokers.startArbiter(third, "default")
	brokers.awaitMembers(brokers.machines[0])
}

func TestCommandsGuessNoChosenCluster(t *testing.T) {
	t.Parallel()
	g := newVotingGroup(t, 1, 0)
	g.embed(g.machines[0], raftlease.Options{Cluster: "shop"})
	wantRefused(t, exitFailed, "it has the cluster shop", g.commandLine("voters")...)
	g.startArbiter(g.machines[1], defaultCluster)
}

func TestClusterFindsAProgramInEtcd(t *testing.T) {
	t.Parallel()
	etcd := etcdtest.Start(t).Address
	lease, err := etcdlease.Open(etcdlease.Options{Endpoints: []string{etcd}, Cluster: "default"})
	storetest.Must(t, err)
	t.Cleanup(func() { lease.Close() })
	waitfor.Call(t, "the master", embedNode(t, lease).Ready)
	args := []string{"cluster", "--json", "--lease", etcdScheme + etcd}
	wantText(t, lines[clusterJSON](t, good(t, args...))[0].Cluster, "default")
	wantRefused(t, exitFailed, "never had a leader", append(args, "--cluster", defaultCluster)...)
}

// The first read of the lease fails only after its TTL, which is much later than the deadline.
func TestReadyNamesTheObstacleOfTheVoters(t *testing.T) {
	t.Parallel()
	g := newVotingGroup(t, 1, 2)
	g.embed(g.machines[1], raftlease.Options{Security: replication.Security{Secret: []byte("another secret")}})
	n := embedNode(t, g.embed(g.machines[0], raftlease.Options{TTL: time.Hour}))
	waitfor.State(t, "the reason", func() (string, bool) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		err := n.Ready(ctx)
		return fmt.Sprint(err), errors.Is(err, context.DeadlineExceeded) && strings.Contains(err.Error(), "secrets")
	})
}
