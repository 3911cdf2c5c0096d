package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/testing/testport"
)

// maxSettle is the longest time for which a cluster works before its leader is ended. The time is random, because the
// pause depends on how long ago the leader has last renewed its term.
const maxSettle = 2 * time.Second

// pause returns work that sends a signal to the leader of three processes. It measures the time from the last
// acknowledgement of that leader to the first one of the next.
func (b *bench) pause(signal os.Signal) work {
	return func(s subject) (times []float64, err error) {
		if s.openReplica == nil {
			return nil, nil
		}
		dir, err := os.MkdirTemp(b.dir, "")
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
		var addresses []string
		for range replicas {
			address, release, err := testport.Reserve()
			if err != nil {
				return nil, err
			}
			defer release()
			addresses = append(addresses, address)
		}
		g := newProcessGroup()
		defer g.close()
		for i := range replicas {
			args := append([]string{s.name, filepath.Join(dir, strconv.Itoa(i)), strconv.Itoa(i)}, addresses...)
			if err := g.start(args); err != nil {
				return nil, err
			}
		}
		d, err := g.endLeader(signal)
		return per(d, 1), err
	}
}

// A report is a line of a replica's process.
type report struct {
	from *os.Process
	line string // lineAcknowledged, lineWhole, or empty after the end of the process
	at   time.Time
}

// processGroup runs each replica in a process of its own, so that it can be killed.
type processGroup struct {
	ctx     context.Context // its end kills the processes
	cancel  context.CancelFunc
	reports chan report
	running sync.WaitGroup
}

func newProcessGroup() *processGroup {
	ctx, cancel := context.WithTimeout(context.Background(), clusterLimit)
	return &processGroup{ctx: ctx, cancel: cancel, reports: make(chan report)}
}

func (g *processGroup) start(args []string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(g.ctx, self, args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), replicaVariable+"=1"), os.Stderr
	output, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if _, err := cmd.StdinPipe(); err != nil { // the replica ends with this pipe, also if this process is killed
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	send := func(line string) {
		select {
		case g.reports <- report{cmd.Process, line, time.Now()}:
		case <-g.ctx.Done():
		}
	}
	g.running.Go(func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			send(lines.Text())
		}
		_ = cmd.Wait() // the process has printed its error
		send("")
	})
	return nil
}

func (g *processGroup) close() {
	g.cancel()
	g.running.Wait()
}

// endLeader waits until all replicas keep up, sends the signal to the leader, and returns the pause.
func (g *processGroup) endLeader(signal os.Signal) (time.Duration, error) {
	var (
		due   time.Time   // of the signal; zero until the cluster is whole
		ended *os.Process // that has got the signal
		last  time.Time   // acknowledgement of that process
	)
	for {
		var r report
		select {
		case r = <-g.reports:
		case <-g.ctx.Done():
			return 0, fmt.Errorf("no fail-over within %v", clusterLimit)
		}
		switch {
		case r.line == "" && r.from != ended:
			return 0, errors.New("a replica has ended by itself")
		case r.line == lineWhole && due.IsZero():
			due = r.at.Add(rand.N(maxSettle))
		case r.line != lineAcknowledged, due.IsZero(), r.at.Before(due):
		case ended == nil:
			ended, last = r.from, r.at
			if err := ended.Signal(signal); err != nil {
				return 0, err
			}
		case r.from == ended:
			last = r.at
		default:
			return r.at.Sub(last), nil
		}
	}
}
