package upgrade_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/testing/etcdtest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/replication"
)

// newMember returns a node whose acknowledgements need a slave. Its log has several segments by the end of a test.
func newMember(t *testing.T, id int) *node {
	secret := filepath.Join(t.TempDir(), "secret")
	storetest.Must(t, os.WriteFile(secret, []byte("the same for all brokers"), 0o600))
	n := newNode(t, t.TempDir())
	n.flags = []string{
		"--broker-id", fmt.Sprint(id), "--in-sync=1", "--segment-size=65536", anyDiskUse, "--secret-file", secret,
	}
	return n
}

func (n *node) promote() {
	n.t.Helper()
	n.client().retry(request(remoting.UpdateBrokerConfig, "brokerId=0", nil))
}

// wantMaster waits until a node accepts messages, and its slaves have them and the progress of a consumer.
func (l *load) wantMaster(want *node) {
	l.t.Helper()
	if got := l.advance(); got != want {
		l.t.Fatalf("%s of %s is the master, want %s of %s", got.host, got.release, want.host, want.release)
	}
	l.shareProgress(want)
}

func (l *load) shareProgress(master *node) {
	l.t.Helper()
	l.progress++
	master.client().commit(loadGroup, loadTopic, l.progress)
	for _, n := range l.nodes {
		if n.running != nil {
			n.client().awaitProgress(loadGroup, loadTopic, l.progress)
		}
	}
}

func TestStaticPairIsUpgradedNodeByNode(t *testing.T) {
	t.Parallel()
	a, b := newMember(t, 0), newMember(t, 1)
	a.flags = append(a.flags, "--replica", b.ha())
	b.flags = append(b.flags, "--replica", a.ha(), "--master-ha", a.ha())
	a.start(lastRelease)
	b.start(lastRelease)
	l := startLoad(t, a, b)
	l.wantMaster(a)

	b.start(today) // an old master and a new slave
	l.wantMaster(a)
	a.kill() // the old master compares its log with the new slave's
	a.start(lastRelease)
	l.wantMaster(a)

	b.promote() // a new master and an old slave
	l.wantMaster(b)
	b.kill()
	b.start(today)
	l.wantMaster(b)

	a.promote() // the old release replaces a new master
	l.wantMaster(a)
	a.start(today)
	l.wantMaster(a)
	b.start(lastRelease) // the upgrade of the slave is taken back
	l.finish()
}

// clusterState is the output of the command cluster.
type clusterState struct {
	Epoch  int64
	Leader *replication.Member
	InSync []replication.Member
}

func (r release) cluster(t *testing.T, etcd *etcdtest.Server) (c clusterState, err error) {
	out, err := r.try(t, "cluster", "--json", "--lease", "etcd://"+etcd.Address)
	if err != nil {
		return c, err
	}
	return c, json.Unmarshal(out, &c)
}

func TestElectingClusterIsUpgradedNodeByNode(t *testing.T) {
	t.Parallel()
	lastRelease.tool(t)
	etcd := etcdtest.Start(t)
	nodes := []*node{newMember(t, 1), newMember(t, 2), newMember(t, 3)}
	a, b, c := nodes[0], nodes[1], nodes[2]
	for _, n := range nodes {
		n.flags = append(n.flags, "--lease", "etcd://"+etcd.Address)
	}
	a.start(lastRelease, "--init")
	b.start(lastRelease)
	c.start(lastRelease)
	l := startLoad(t, nodes...)
	// settle waits until the running nodes are the in-sync set, as the tools of both releases read it.
	settle := func() *node {
		t.Helper()
		running := slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return n.running == nil })
		l.advance()
		for _, r := range []release{lastRelease, today} {
			waitfor.State(t, "the in-sync set", func() (string, bool) {
				state, err := r.cluster(t, etcd)
				return fmt.Sprint(state, err), state.Leader != nil && len(state.InSync) == len(running)
			})
		}
		leader := l.advance()
		l.shareProgress(leader)
		return leader
	}
	// handOver stops a node until another one leads, which must have a release. It then starts the node again.
	handOver := func(n *node, end func(*node), want release) {
		t.Helper()
		end(n)
		if leader := settle(); leader.release != want {
			t.Fatalf("the leader has the release %s, want %s", leader.release, want)
		}
		n.start(n.release)
	}
	settle()

	b.start(today) // an old leader, and followers of both releases
	settle()
	c.start(today)
	settle()
	handOver(a, (*node).kill, today) // a new leader, and followers of both releases
	upgraded := b
	if settle() == c {
		upgraded = c
	}

	for _, n := range []*node{b, c} { // the upgrade is taken back, and an old node succeeds the new leader
		if n != upgraded {
			n.start(lastRelease)
			settle()
		}
	}
	handOver(upgraded, (*node).stop, lastRelease)
	settle()
	l.finish()
}
