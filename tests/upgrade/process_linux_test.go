package upgrade_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// anyDiskUse lets a test run on a full machine.
const anyDiskUse = "--disk-limits=0"

// node is a broker that the tools of different releases serve in turn. It has a loopback address of its own, so its
// ports stay free while it is stopped.
type node struct {
	t     *testing.T
	dir   string
	host  string
	flags []string     // of each start
	log   testproc.Log // the output of all runs

	release release
	running *testproc.Process // nil: it is stopped
}

// randomHost returns a loopback address that no other test has.
func randomHost() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), rand.IntN(256), 1+rand.IntN(254))
}

func newNode(t *testing.T, dir string) *node {
	n := &node{t: t, dir: dir, host: randomHost()}
	t.Cleanup(func() {
		n.kill()
		if t.Failed() {
			t.Logf("the last output of %s:\n%s", n.host, n.log.LastLines(40))
		}
	})
	return n
}

func (n *node) address() string { return n.host + ":10911" }
func (n *node) ha() string      { return n.host + ":10912" }
func (n *node) names() string   { return n.host + ":9876" }

// start runs serve of a release, and waits until it serves clients. A node that runs is stopped first.
func (n *node) start(r release, flags ...string) {
	n.t.Helper()
	n.stop()
	before := len(n.log.String())
	args := []string{"serve", "--dir", n.dir, "--listen", n.address(), "--ha", n.ha(), "--name-service", n.names()}
	cmd := exec.Command(r.tool(n.t), slices.Concat(args, n.flags, flags)...)
	cmd.Stdout, cmd.Stderr = &n.log, &n.log
	n.release, n.running = r, testproc.Launch(n.t, cmd)
	waitfor.State(n.t, "the start of serve", func() (string, bool) {
		n.running.WantRunning()
		out := n.log.String()[before:]
		return out, strings.Contains(out, " at "+n.address())
	})
}

// stop ends the process in order, if it runs.
func (n *node) stop() {
	n.t.Helper()
	storetest.Must(n.t, n.end(syscall.SIGTERM))
}

func (n *node) kill() { _ = n.end(syscall.SIGKILL) } // the error is the signal

func (n *node) end(signal syscall.Signal) error {
	if n.running == nil {
		return nil
	}
	p := n.running
	n.running = nil
	_ = p.Cmd.Process.Signal(signal) // it may have ended
	return p.Wait()
}

// wantSameLogs checks that stopped nodes have the same log.
func wantSameLogs(t *testing.T, nodes ...*node) {
	t.Helper()
	want := today.run(t, "cat", nodes[0].dir)
	for _, n := range nodes {
		today.run(t, "verify", n.dir)
		if got := today.run(t, "cat", n.dir); !bytes.Equal(got, want) {
			t.Errorf("the messages of %s and %s differ: %d and %d bytes", n.host, nodes[0].host, len(got), len(want))
		}
	}
}
