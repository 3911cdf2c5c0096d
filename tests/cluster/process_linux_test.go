package cluster_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// process is a program on a host. It is started again when it ends by itself, as a service manager does it.
type process struct {
	*host
	t       testing.TB
	program string
	args    []string
	env     []string
	log     string          // file with its output
	ended   func(err error) // is called when it ends by itself
	running *exec.Cmd       // guarded by mu
	stopped chan struct{}   // closed when it is not started again
	mu      sync.Mutex
}

const restartPause = 300 * time.Millisecond

func newProcess(t testing.TB, h *host, program string, args ...string) *process {
	log := filepath.Join(t.TempDir(), "log")
	p := &process{host: h, t: t, program: program, args: args, log: log, ended: func(error) {}}
	t.Cleanup(p.kill)
	return p
}

// start starts the process, if it does not run.
func (p *process) start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running != nil {
		return nil
	}
	if err := p.execute(); err != nil {
		return err
	}
	p.stopped = make(chan struct{})
	go p.supervise()
	return nil
}

// execute starts the program. The caller holds mu.
func (p *process) execute() error {
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(p.program, p.args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), p.env...), log, log
	if err := p.inside(cmd.Start); err != nil {
		return err
	}
	p.running = cmd
	return nil
}

// supervise waits for the end of the program, and starts it again unless kill has ended it.
func (p *process) supervise() {
	defer close(p.stopped)
	for {
		p.mu.Lock()
		cmd := p.running
		p.mu.Unlock()
		if cmd == nil {
			return
		}
		err := cmd.Wait()
		p.mu.Lock()
		killed := p.running == nil
		p.mu.Unlock()
		if killed {
			return
		}
		p.ended(fmt.Errorf("%w: %s", err, p.lastLines(1)))
		time.Sleep(restartPause)
		p.mu.Lock()
		if p.running != nil {
			if err := p.execute(); err != nil {
				p.ended(err)
			}
		}
		p.mu.Unlock()
	}
}

// kill ends the process with SIGKILL, and returns when it has ended.
func (p *process) kill() {
	p.mu.Lock()
	cmd, stopped := p.running, p.stopped
	p.running = nil
	p.mu.Unlock()
	if cmd != nil {
		_ = cmd.Process.Kill() // it may have ended
		waitfor.Receive(p.t, "the end of the process after SIGKILL", stopped)
	}
}

// stop ends the process with SIGTERM, so that it can close its files.
func (p *process) stop() {
	p.mu.Lock()
	cmd, stopped := p.running, p.stopped
	p.running = nil
	p.mu.Unlock()
	if cmd != nil {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have ended
		_ = cmd.Process.Signal(syscall.SIGCONT) // it may be paused
		waitfor.Receive(p.t, "the end of the process after SIGTERM", stopped)
	}
}

// signal sends SIGSTOP or SIGCONT. A stopped process accepts connections, as its kernel does that, and never answers.
func (p *process) signal(s syscall.Signal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running != nil {
		_ = p.running.Process.Signal(s) // it may have ended
	}
}

// lastLines returns the end of the output.
func (p *process) lastLines(n int) []byte {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return []byte(err.Error())
	}
	lines := slices.Collect(bytes.Lines(text))
	return bytes.Join(lines[max(0, len(lines)-n):], nil)
}
