// Package testproc builds programs for tests, and runs them as child processes.
package testproc

import (
	"net"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// Process is a child process. Its methods may be called concurrently, and after it has exited.
type Process struct {
	Cmd    *exec.Cmd
	Log    Log             // has the outputs for which the command had no writer
	Exited <-chan struct{} // is closed when the process has exited, and its output is complete

	t   testing.TB
	err error // of Cmd.Wait; valid once Exited is closed
}

// Start starts a command, and kills it at the end of the test. A failed test shows the end of its log.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p := Launch(t, cmd)
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("the end of the log of %s (%v):\n%s", cmd, cmd.ProcessState, p.Log.LastLines(100))
		}
	})
	return p
}

// Launch starts a command that the caller must end. A server that restarts needs this: the cleanup of [Start] would
// kill it before the cleanups of its earlier clients. On Linux the process never outlives the process of the test.
func Launch(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	started, exited := make(chan error), make(chan struct{})
	p := &Process{Cmd: cmd, Exited: exited, t: t}
	if cmd.Stdout == nil {
		cmd.Stdout = &p.Log
	}
	if cmd.Stderr == nil {
		cmd.Stderr = &p.Log
	}
	cmd.SysProcAttr = endWithParent()
	go func() {
		defer close(exited)
		runtime.LockOSThread() // for the kernel, the parent is this thread
		defer runtime.UnlockOSThread()
		started <- cmd.Start()
		p.err = cmd.Wait()
	}()
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	return p
}

// WantRunning ends the test if the process has exited, so that a wait for the process need not reach its limit.
func (p *Process) WantRunning() {
	p.t.Helper()
	select {
	case <-p.Exited:
		p.t.Fatalf("%s has ended (%v):\n%s", p.Cmd, p.Cmd.ProcessState, &p.Log)
	default:
	}
}

// Signal sends a signal to a process that must be running.
func (p *Process) Signal(s os.Signal) {
	p.t.Helper()
	if err := p.Cmd.Process.Signal(s); err != nil {
		p.t.Fatal(err)
	}
}

// Wait waits for the end of the process. It returns an error unless the exit code is 0.
func (p *Process) Wait() error {
	p.t.Helper()
	waitfor.Receive(p.t, "the end of "+p.Cmd.Path, p.Exited)
	return p.err
}

// Kill sends SIGKILL, and waits for the end of the process.
func (p *Process) Kill() {
	_ = p.Cmd.Process.Kill() // it may have ended
	_ = p.Wait()             // the error is the signal
}

// AwaitListener waits until a server accepts connections at an address.
func AwaitListener(t testing.TB, address string) {
	t.Helper()
	waitfor.Success(t, "a server at "+address, func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}
