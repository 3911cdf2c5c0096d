package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/testing/disktest"
)

// processGroup runs each replica in a process of its own, so that it can be killed or stopped.
type processGroup struct {
	ctx       context.Context // its end kills the processes
	cancel    context.CancelCauseFunc
	limit     *time.Timer
	processes [replicas]*process
	running   sync.WaitGroup

	ledger   ledger
	progress atomic.Int64 // acknowledgements of processes that no fault has hit
}

type process struct {
	place    replicaPlace
	cmd      *exec.Cmd
	commands *json.Encoder
	answers  chan answer
	isHit    atomic.Bool
	ended    chan struct{} // closed when the ledger has all its appends
}

func newProcessGroup(lifetime time.Duration) *processGroup {
	ctx, cancel := context.WithCancelCause(context.Background())
	limit := time.AfterFunc(lifetime, func() { cancel(fmt.Errorf("the round has taken %v", lifetime)) })
	return &processGroup{ctx: ctx, cancel: cancel, limit: limit}
}

func (g *processGroup) close() {
	g.limit.Stop()
	g.cancel(nil)
	g.running.Wait()
}

// start starts all replicas. It gives each of them an index, an address, and its directory.
func (g *processGroup) start(place replicaPlace, d disks) (err error) {
	if place.Addresses, err = reserveAddresses(g.ctx); err != nil {
		return err
	}
	for i := range replicas {
		own := place
		own.Index, own.Dir = i, d.dirs[i]
		if err := g.startProcess(own); err != nil {
			return err
		}
	}
	return nil
}

func (g *processGroup) startProcess(place replicaPlace) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(g.ctx, self)
	cmd.Env, cmd.Stderr = append(os.Environ(), replicaVariable+"=1"), os.Stderr
	// A stopped replica cannot notice that this process has been killed, so the kernel must end it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	input, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	p := &process{
		place: place, cmd: cmd, commands: json.NewEncoder(input),
		answers: make(chan answer, 1), ended: make(chan struct{}),
	}
	g.processes[place.Index] = p
	g.running.Go(func() {
		defer close(p.ended)
		err := g.receive(p, output)
		if !p.isHit.Load() {
			g.cancel(fmt.Errorf("the reports of replica %d have ended without a fault: %w", place.Index, err))
		}
		_ = cmd.Wait() // the process has printed its error
	})
	return p.commands.Encode(place)
}

// receive handles the reports of a process until it cannot read another one.
func (g *processGroup) receive(p *process, output io.Reader) error {
	for reports := json.NewDecoder(output); ; {
		var r report
		if err := reports.Decode(&r); err != nil {
			return err
		}
		if r.Append == nil {
			p.answers <- r.Answer
			continue
		}
		g.ledger.note(*r.Append)
		if r.Append.Error == "" && !p.isHit.Load() {
			g.progress.Add(int64(1 + r.Append.Omitted))
		}
	}
}

func (g *processGroup) ask(index int, c command) (answer, error) {
	if g.ctx.Err() != nil {
		return answer{}, context.Cause(g.ctx)
	}
	p := g.processes[index]
	if err := p.commands.Encode(c); err != nil {
		return answer{}, fmt.Errorf("replica %d cannot %s: %w", index, c, err)
	}
	select {
	case a := <-p.answers:
		if a.Error != "" {
			return a, fmt.Errorf("replica %d cannot %s: %s", index, c, a.Error)
		}
		return a, nil
	case <-g.ctx.Done():
		return answer{}, fmt.Errorf("replica %d cannot %s: %w", index, c, context.Cause(g.ctx))
	}
}

// askAll sends a command to the processes that no fault has hit, and returns the states in their answers by index.
func (g *processGroup) askAll(c command) ([]replicaState, error) {
	states := make([]replicaState, replicas)
	for i, p := range g.processes {
		if p.isHit.Load() {
			continue
		}
		a, err := g.ask(i, c)
		if err != nil {
			return nil, err
		}
		states[i] = a.State
	}
	return states, nil
}

// awaitRoles waits until the cluster is whole.
func (g *processGroup) awaitRoles() (r roles, err error) {
	var lastFinding error
	err = retry(g.ctx, func() error {
		states, err := g.askAll(tellState)
		if err == nil {
			r, lastFinding = rolesOf(states)
		}
		return errors.Join(err, lastFinding)
	})
	return r, err
}

// awaitAcknowledgements waits for n further ones from processes that no fault has hit.
func (g *processGroup) awaitAcknowledgements(n int64) error {
	goal := g.progress.Load() + n
	return retry(g.ctx, func() error {
		if g.progress.Load() < goal {
			return errors.Join(errors.New("the cluster acknowledges no appends"), context.Cause(g.ctx))
		}
		return nil
	})
}

// sleep ends early, with an error, if a replica fails.
func (g *processGroup) sleep(d time.Duration) error {
	wake.Pause(g.ctx, d)
	return context.Cause(g.ctx)
}

// epoch returns the latest epoch of all replicas.
func (g *processGroup) epoch() (latest int64, err error) {
	states, err := g.askAll(tellState)
	for _, s := range states {
		latest = max(latest, s.Epoch)
	}
	return latest, err
}

func (g *processGroup) hit(index int, signal syscall.Signal) error {
	p := g.processes[index]
	p.isHit.Store(true)
	g.ledger.noteFault(time.Now())
	if signal == diskFailure {
		return withFile(p.place.Dir, disktest.ShutDownFile)
	}
	return p.cmd.Process.Signal(signal)
}

// restart kills a process, and starts it again with its directory after a pause.
func (g *processGroup) restart(index int, pause time.Duration) error {
	p := g.processes[index]
	p.isHit.Store(true)
	if err := p.cmd.Process.Kill(); err != nil {
		return err
	}
	<-p.ended
	if err := g.sleep(pause); err != nil {
		return err
	}
	place := p.place
	place.Restarts++
	return g.startProcess(place)
}

// finish waits for the pending appends, and returns the numbers of the records that the leader then delivers.
func (g *processGroup) finish() (stored []int, err error) {
	if _, err := g.askAll(stopWriters); err != nil {
		return nil, err
	}
	for _, p := range g.processes {
		if p.isHit.Load() {
			// JetStream could otherwise place the consumer that reads the log at a stopped server.
			_ = p.cmd.Process.Kill() // fails if the fault has ended the process
			<-p.ended
		}
	}
	err = retry(g.ctx, func() error {
		states, err := g.askAll(tellState)
		leader := slices.IndexFunc(states, func(s replicaState) bool { return s.Leads })
		if leader < 0 {
			return errors.Join(errors.New("no leader has delivered the log"), err)
		}
		a, err := g.ask(leader, listRecords)
		stored = a.Stored
		return err
	})
	return stored, err
}
