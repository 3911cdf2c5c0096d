package upgrade_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/broker"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/brokertest"
	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication/raftlease"
)

func (n *node) voter() string { return n.host + ":10913" }

// leaveVoter lets the voter of a broker elect that broker. It is the only voter, so that its state names no other
// address.
func leaveVoter(t *testing.T, r release, f fixture) {
	n := newNode(t, f.dir())
	lease := "--lease=raft://" + n.voter()
	n.start(r, lease, "--voter", n.voter(), "--broker-id=1", "--init", "--segment-size=65536", anyDiskUse)
	n.client().retry(send("Orders", 0, "order", nil))
	r.run(t, "topics", "create", "Aged", "--retention=87600h", "--broker", n.address())
	f.write(t, "voters.jsonl", r.run(t, "voters", lease, "--json"))
	f.end(n)
}

// trustCopy removes the witness from the state of a voter, which would otherwise give up files that were unpacked.
func trustCopy(t *testing.T, dir string) {
	file, err := layout.OpenMirrored[map[string]json.RawMessage](layout.Store(dir).Voter(), message.ErrCorrupt)
	storetest.Must(t, err)
	state, err := file.Read()
	storetest.Must(t, err)
	delete(*state, "witness")
	storetest.Must(t, file.Write(state))
	storetest.Must(t, file.Close())
}

// continueVoter checks that the voter keeps its ID and the in-sync set, so that it elects its broker without Init.
func continueVoter(t *testing.T, f fixture) {
	address := testport.Address(t)
	lease, err := raftlease.Open(raftlease.Options{
		Voters: []string{address}, Listen: address, Dir: f.VoterDir(), Cluster: clusterName,
	})
	storetest.Must(t, err)
	defer lease.Close()
	o := broker.Options{Dir: f.dir(), Name: "broker-a", Listen: "127.0.0.1:0", HA: "127.0.0.1:0", ID: 1, Lease: lease}
	o.Store.LockWait = time.Minute
	b, err := broker.Open(t.Context(), o)
	storetest.Must(t, err)
	defer b.Close()
	waitfor.Call(t, "the master", b.Node().Ready)

	want := fixtures.Lines[raftlease.Voter](t, f.path("voters.jsonl"))[0].ID
	waitfor.State(t, "the voter "+want, func() (string, bool) {
		voters, err := lease.Voters(t.Context())
		return fmt.Sprint(voters, err), len(voters) == 1 && voters[0].ID == want && voters[0].Votes
	})
	c := client{t: t, address: b.Address()}
	c.retry(send("Orders", 0, "next", nil))
	topic := string(c.ask(request(remoting.GetTopicConfig, "", fields{"topic": "Aged"})).Body)
	if !strings.Contains(topic, `"87600"`) {
		t.Errorf("the topic has lost its age: %s", topic)
	}
}

func TestVotersAreContinued(t *testing.T) {
	long.Slow(t)
	t.Parallel()
	eachStore(t, "*-voter*", func(t *testing.T, f fixture) {
		trustCopy(t, f.VoterDir())
		continueVoter(t, f)
	})
}

// quorumDirs are the stores in a fixture of the kinds "quorum" and "cluster", in the order of their IDs or names.
var quorumDirs = []string{"store", "second", "third"}

// newVoters returns three brokers, each with a voter, and the flag that names these.
func newVoters(t *testing.T) (nodes []*node, lease string) {
	nodes = []*node{newMember(t, 1), newMember(t, 2), newMember(t, 3)}
	lease = fmt.Sprintf("--lease=raft://%s,%s,%s", nodes[0].voter(), nodes[1].voter(), nodes[2].voter())
	for _, n := range nodes {
		n.flags = append(n.flags, lease, "--voter", n.voter())
	}
	return nodes, lease
}

// leaveQuorum lets three voters elect two masters in turn, and kills all brokers.
func leaveQuorum(t *testing.T, r release, f fixture) {
	nodes, lease := newVoters(t)
	for i, n := range nodes {
		n.dir = f.path(quorumDirs[i])
		n.start(r, fmt.Sprint("--init=", i == 0))
	}
	for i, n := range nodes[:2] {
		nodes[2].client().retry(send("Orders", 0, fmt.Sprint(i), nil))
		r.awaitInSync(t, len(nodes), lease, secretFlag(t))
		n.start(r)
	}
	r.awaitInSync(t, len(nodes), lease, secretFlag(t))
	nodes[2].client().retry(send("Orders", 0, "2", nil))
	f.write(t, "voters.jsonl", r.run(t, "voters", lease, secretFlag(t), "--json"))
	for _, n := range nodes {
		n.client().await(brokertest.QueueEnd("Orders", 0), "offset", "3")
	}
	for _, n := range nodes {
		n.kill()
	}
}

// The voters keep their IDs and the in-sync set, so they elect a master without --init.
func TestQuorumIsContinued(t *testing.T) {
	long.Test(t)
	t.Parallel()
	eachStore(t, "*-quorum", func(t *testing.T, f fixture) {
		nodes, lease := newVoters(t)
		for i, n := range nodes {
			n.dir = f.path(quorumDirs[i])
			trustCopy(t, layout.Store(n.dir).VoterDir())
			n.start(today, "--retention=0")
		}
		nodes[0].client().retry(send("Orders", 0, "next", nil))
		today.awaitInSync(t, len(nodes), lease, secretFlag(t))
		voters := string(today.run(t, "voters", lease, secretFlag(t), "--json"))
		for i, voter := range fixtures.Lines[raftlease.Voter](t, f.path("voters.jsonl")) {
			if !strings.Contains(voters, voter.ID) {
				t.Errorf("the voters are %s, without %s", voters, voter.ID)
			}
			nodes[i].client().await(brokertest.QueueEnd("Orders", 0), "offset", "4")
		}
	})
}

// While the second broker is stopped, the majority consists of one voter of each release.
func TestVotersWithAnArchiveAreUpgradedOneByOne(t *testing.T) {
	t.Parallel()
	nodes, _ := newVoters(t)
	bucket := t.TempDir()
	for i, n := range nodes {
		n.flags = append(n.flags, "--archive", bucket+"?max-delay=200ms")
		n.start(lastRelease, fmt.Sprint("--init=", i == 0))
	}
	l := startLoad(t, nodes...)
	for _, n := range nodes {
		l.shareProgress(l.advance())
		n.stop()
		l.advance()
		n.start(today)
	}
	l.finish()
	today.run(t, "verify", bucket)
}
