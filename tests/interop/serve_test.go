package interop

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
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
		build := exec.Command("go", "build", "-ldflags=-s", "-o", path(), "./cmd/warmlog")
		build.Dir = "../.." // the main module has the dependencies of the command
		if text, err := build.CombinedOutput(); err != nil {
			tool.err = fmt.Errorf("go build: %w\n%s", err, text)
		}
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
	running     *exec.Cmd // nil: it is stopped
	input       io.Closer // the process ends when it is closed, also by the end of the test process
}

// newNode returns a node of broker-a with an empty store. It is not started.
func newNode(t testing.TB, names string, flags ...string) *node {
	t.Helper()
	port := ports(t)
	n := &node{TB: t, names: names, address: local(port), ha: local(port + 1)}
	n.flags = append([]string{"serve", "--disk-limits=0", "--until-eof", "--dir", t.TempDir(), "--listen", n.address, "--ha", n.ha, "--namesrv", names,
		"--segment-size", fmt.Sprint(segment)}, flags...)
	t.Cleanup(n.kill)
	return n
}

// start starts the broker with its flags and more, and waits until it accepts connections.
func (n *node) start(more ...string) {
	n.Helper()
	cmd := exec.Command(toolPath(n), append(n.flags, more...)...)
	var log strings.Builder
	cmd.Stderr = &log
	input, err := cmd.StdinPipe()
	must(n, err)
	must(n, cmd.Start())
	n.running, n.input = cmd, input
	n.Cleanup(func() {
		n.kill()
		if n.Failed() {
			n.Logf("log of %s:\n%s", n.address, log.String())
		}
	})
	waitfor.Success(n, "the broker accepts connections", func() error {
		conn, err := net.Dial("tcp", n.address)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// kill ends the process with SIGKILL.
func (n *node) kill() {
	if n.running != nil {
		_ = n.running.Process.Kill()
		_ = n.running.Wait()
		n.running = nil
		n.input.Close()
	}
}

// stop ends the process with a clean shutdown.
func (n *node) stop() {
	n.Helper()
	must(n, n.input.Close())
	var err error
	waitfor.Return(n, "the end of the broker", func() { err = n.running.Wait() })
	must(n, err)
	n.running = nil
}
