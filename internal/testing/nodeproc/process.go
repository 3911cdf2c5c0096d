package nodeproc

import (
	"io"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os/exec"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
)

// Process is a running node. Its methods may be called concurrently. They fail once the process is killed, and their
// errors keep only their text.
type Process struct {
	t      *testing.T
	child  *testproc.Process
	client *rpc.Client
	killed atomic.Bool
	exited chan struct{}
}

// Start runs a command that calls [Serve], and opens its node. The test fails if the process ends by itself. It is
// killed at the end of the test.
func Start(t *testing.T, cmd *exec.Cmd, c Config) *Process {
	t.Helper()
	requests, err := cmd.StdinPipe()
	storetest.Must(t, err)
	answers, err := cmd.StdoutPipe()
	storetest.Must(t, err)
	p := &Process{t: t, child: testproc.Launch(t, cmd), exited: make(chan struct{})}
	p.client = jsonrpc.NewClient(struct {
		io.Reader
		io.WriteCloser
	}{answers, requests})
	go func() {
		defer close(p.exited)
		<-p.child.Exited
		if !p.killed.Load() {
			t.Errorf("the node in %s has ended: %v", c.Dir, cmd.ProcessState)
		}
	}()
	t.Cleanup(func() {
		if p.Kill(); t.Failed() {
			t.Logf("the end of the log of the node in %s:\n%s", c.Dir, p.child.Log.LastLines(30))
		}
	})
	storetest.Must(t, do(p, "Open", c))
	return p
}

// Kill sends SIGKILL, and waits for the end of the process.
func (p *Process) Kill() {
	p.killed.Store(true)
	p.child.Kill()
	<-p.exited
}

// Close closes the node, and ends the process.
func (p *Process) Close() {
	p.t.Helper()
	storetest.Must(p.t, do(p, "Close", None{}))
	p.Kill()
}

// Suspend stops the process until [Process.Resume]. Its kernel still accepts connections and bytes.
func (p *Process) Suspend() { p.child.Signal(syscall.SIGSTOP) }

// Resume continues a suspended process.
func (p *Process) Resume() { p.child.Signal(syscall.SIGCONT) }

// call calls a method of [Service]. The test fails if that does not return.
func call[Result, Argument any](p *Process, method string, a Argument) (r Result, err error) {
	done := p.client.Go("Service."+method, a, &r, make(chan *rpc.Call, 1)).Done
	err = waitfor.Receive(p.t, "the answer to "+method, done).Error
	return r, err
}

func do[Argument any](p *Process, method string, a Argument) error {
	_, err := call[None](p, method, a)
	return err
}

// These call the methods of the node, or of its store, that have the same names.

func (p *Process) Promote(force bool) error       { return do(p, "Promote", force) }
func (p *Process) FlushOffsets() error            { return do(p, "FlushOffsets", None{}) }
func (p *Process) Checkpoint() error              { return do(p, "Checkpoint", None{}) }
func (p *Process) Snapshot(dir string) error      { return do(p, "Snapshot", dir) }
func (p *Process) Commit(at Place) error          { return do(p, "Commit", at) }
func (p *Process) Reset(to Place) error           { return do(p, "Reset", to) }
func (p *Process) Trim(below Place) error         { return do(p, "Trim", below) }
func (p *Process) DeleteTopic(name string) error  { return do(p, "DeleteTopic", name) }
func (p *Process) DeleteGroup(name string) error  { return do(p, "DeleteGroup", name) }
func (p *Process) Append(ms ...Message) error     { return do(p, "Append", ms) }
func (p *Process) Offset(of Place) (int64, error) { return call[int64](p, "Offset", of) }
func (p *Process) Status() (node.Status, error)   { return call[node.Status](p, "Status", None{}) }

// LogStart returns the physical offset at which the log begins.
func (p *Process) LogStart() (int64, error) { return call[int64](p, "LogStart", None{}) }

// Read returns the messages that a queue has.
func (p *Process) Read(topic string, queue int32) (Messages, error) {
	return call[Messages](p, "Read", Place{Topic: topic, Queue: queue})
}

// ConsumeDurably consumes single messages with Durable. It returns at the one with an offset, without its commit.
func (p *Process) ConsumeDurably(until Place) error { return do(p, "ConsumeDurably", until) }

// AwaitLeading waits until the node accepts messages, and some slaves follow it and have shown the same log.
func (p *Process) AwaitLeading(slaves ...*Process) {
	p.t.Helper()
	status := func(p *Process) node.Status {
		s, err := p.Status()
		storetest.Must(p.t, err)
		return s
	}
	master := waitfor.State(p.t, "a master that accepts messages", func() (node.Status, bool) {
		s := status(p)
		return s, s.Role == node.Master && s.Replication.Accepts
	})
	for _, follower := range append([]*Process{p}, slaves...) {
		waitfor.State(p.t, "the log of the master", func() (node.Status, bool) {
			s := status(follower)
			follows := follower == p || s.Replication.State == "follows"
			return s, follows && s.Epoch == master.Epoch && s.Replication.Visible >= master.Replication.Written
		})
	}
}
