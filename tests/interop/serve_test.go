package interop

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/testproc"
)

// tool is the warmlog command. The first test that needs it builds it, and TestMain removes it.
var tool struct {
	sync.Once
	dir string
	err error
}

func toolPath(t testing.TB) string {
	t.Helper()
	path := func() string { return filepath.Join(tool.dir, "warmlog") }
	tool.Do(func() {
		if tool.dir, tool.err = os.MkdirTemp("", "interop"); tool.err != nil {
			return
		}
		tool.err = testproc.BuildFrom(fixtures.Checkout(), testproc.Tool, path())
	})
	must(t, tool.err)
	return path()
}

// node is a broker that runs as a process, so that tests can kill it.
type node struct {
	testing.TB
	names       string // address of the name service
	address, ha string
	flags       []string
	running     *testproc.Process // nil: it is stopped
	input       io.Closer         // the process ends when it is closed, also by the end of the test process
}

// newNode returns a node of broker-a with an empty store. It is not started.
func newNode(t testing.TB, names string, flags ...string) *node {
	t.Helper()
	port := ports(t)
	n := &node{TB: t, names: names, address: local(port), ha: local(port + 1)}
	n.flags = append([]string{"serve", "--disk-limits=0", "--until-eof", "--dir", t.TempDir(), "--listen", n.address, "--ha", n.ha, "--namesrv", names,
		"--segment-size", fmt.Sprint(segment)}, flags...)
	return n
}

// start starts the broker with its flags and more, and waits until it accepts connections.
func (n *node) start(more ...string) {
	n.Helper()
	cmd := exec.Command(toolPath(n), append(n.flags, more...)...)
	input, err := cmd.StdinPipe()
	must(n, err)
	n.running, n.input = testproc.Start(n, cmd), input
	testproc.AwaitListener(n, n.address)
}

// kill ends the process with SIGKILL.
func (n *node) kill() {
	if n.running != nil {
		n.running.Kill()
		n.running = nil
	}
}

// stop ends the process with a clean shutdown.
func (n *node) stop() {
	n.Helper()
	_ = n.input.Close() // it is closed already if a signal has ended the process
	must(n, n.running.Wait())
	n.running = nil
}
