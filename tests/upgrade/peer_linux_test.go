package upgrade_test

import (
	"io"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/tests/upgrade/internal/clusterproc"
)

// peer is a node of cluster.Open with a secret, which the programs of different releases run in turn.
type peer struct {
	t      *testing.T
	config clusterproc.Config
	log    testproc.Log // the output of all runs

	release release
	running *testproc.Process
	client  *rpc.Client
}

type none = clusterproc.None

// newPeers returns the nodes of a group, one for each directory. Their names do not depend on their addresses.
func newPeers(t *testing.T, dirs ...string) (all []*peer) {
	var addresses []string
	for range dirs {
		addresses = append(addresses, randomHost()+":7000")
	}
	for i, dir := range dirs {
		p := &peer{t: t}
		p.config = clusterproc.Config{Dir: dir, Name: string(rune('a' + i)), Self: addresses[i], Peers: addresses}
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("the last output of %s, at %s:\n%s", p.config.Name, p.release, p.log.LastLines(40))
			}
		})
		all = append(all, p)
	}
	return all
}

const clusterProgram = "./tests/upgrade/testdata/clusterproc"

// start runs the program of a release, and opens the node. The process is killed at the end of the test.
func (p *peer) start(r release) {
	p.t.Helper()
	cmd := exec.Command(r.program(p.t, clusterProgram))
	requests, err := cmd.StdinPipe()
	storetest.Must(p.t, err)
	answers, err := cmd.StdoutPipe()
	storetest.Must(p.t, err)
	cmd.Stderr = &p.log
	p.release, p.running = r, testproc.Launch(p.t, cmd)
	p.t.Cleanup(p.running.Kill)
	p.client = jsonrpc.NewClient(struct {
		io.Reader
		io.WriteCloser
	}{answers, requests})
	ask[none](p, "Open", p.config)
}

// close closes the node, and ends its process.
func (p *peer) close() {
	p.t.Helper()
	ask[none](p, "Close", none{})
	p.running.Kill()
}

// tryAsking calls a method of [clusterproc.Service]. The test fails if that does not return.
func tryAsking[Result, Argument any](p *peer, method string, a Argument) (r Result, err error) {
	p.t.Helper()
	done := p.client.Go("Service."+method, a, &r, make(chan *rpc.Call, 1)).Done
	err = waitfor.Receive(p.t, "the answer of "+p.config.Name+" to "+method, done).Error
	return r, err
}

// ask is tryAsking for a call that must succeed.
func ask[Result, Argument any](p *peer, method string, a Argument) Result {
	p.t.Helper()
	r, err := tryAsking[Result](p, method, a)
	if err != nil {
		p.t.Fatalf("%s at %s of %s: %v", method, p.config.Name, p.release, err)
	}
	return r
}

func (p *peer) awaitReadiness() {
	p.t.Helper()
	waitfor.Success(p.t, "the readiness of "+p.config.Name, func() error {
		_, err := tryAsking[none](p, "Readiness", none{})
		return err
	})
}

func (p *peer) isMaster() bool { return ask[bool](p, "IsMaster", none{}) }

// awaitBodies waits until queue 0 of a topic has exactly these bodies, in any order.
func (p *peer) awaitBodies(topic string, want ...string) {
	p.t.Helper()
	sorted := func(all []string) string { return strings.Join(slices.Sorted(slices.Values(all)), " ") }
	waitfor.Equal(p.t, topic+" at "+p.config.Name, sorted(want), func() string {
		return sorted(ask[[]string](p, "Bodies", topic))
	})
}
