package cluster_test

import (
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// process is a program on a host. It is started again when it ends by itself, as a service manager does it.
type process struct {
	*host
	t       testing.TB
	program string
	args    []string
	env     []string
	log     testproc.Log    // of all runs
	ended   func(err error) // is called when it ends by itself
	running *exec.Cmd       // guarded by mu
	stopped chan struct{}   // closed when it is not started again
	mu      sync.Mutex
}

const restartPause = 300 * time.Millisecond

func newProcess(t testing.TB, h *host, program string, args ...string) *process {
	p := &process{host: h, t: t, program: program, args: args, ended: func(error) {}}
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
	cmd := exec.Command(p.program, p.args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), p.env...), &p.log, &p.log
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
		p.ended(fmt.Errorf("%w: %s", err, p.log.LastLines(1)))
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
func (p *process) kill() { p.end(syscall.SIGKILL) }

// stop ends the process with SIGTERM, so that it can close its files.
func (p *process) stop() { p.end(syscall.SIGTERM) }

func (p *process) end(s syscall.Signal) {
	p.mu.Lock()
	cmd, stopped := p.running, p.stopped
	p.running = nil
	p.mu.Unlock()
	if cmd != nil {
		_ = cmd.Process.Signal(s)               // it may have ended
		_ = cmd.Process.Signal(syscall.SIGCONT) // it may be paused
		waitfor.Receive(p.t, "the end of the process after it was "+s.String(), stopped)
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
