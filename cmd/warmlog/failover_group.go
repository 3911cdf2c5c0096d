package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/node/router"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/replication/raftlease"
)

// anyLocalPort is the address of a listener on a free port that only this machine reaches.
const anyLocalPort = "127.0.0.1:0"

// demoGroup is the two brokers and the arbiter of demo failover. A broker is identified by its index, which is one
// less than its id.
type demoGroup struct {
	dir     string
	voters  []string // of the brokers, and then of the arbiter
	brokers [2]demoProcess
	at      [2]servingJSON // set by the first start
	arbiter demoProcess

	master atomic.Int32 // the broker that was elected last
	inSync atomic.Int32 // the size of the in-sync set
}

// start starts all processes. The first broker becomes the master.
func (g *demoGroup) start() (err error) {
	if g.voters, err = freeAddresses(len(g.brokers) + 1); err != nil {
		return err
	}
	if _, err := g.arbiter.start(g.commandLine("arbiter", len(g.brokers))); err != nil {
		return fmt.Errorf("the arbiter did not start: %w", err)
	}
	for i := range g.brokers {
		if err := g.startBroker(i); err != nil {
			return err
		}
	}
	return nil
}

// freeAddresses returns different local addresses at which nothing listens. Voters must know theirs before they start.
func freeAddresses(n int) (addresses []string, err error) {
	for range n {
		l, err := net.Listen("tcp", anyLocalPort)
		if err != nil {
			return nil, err
		}
		defer l.Close()
		addresses = append(addresses, l.Addr().String())
	}
	return addresses, nil
}

// commandLine returns the arguments that the processes of all voters have.
func (g *demoGroup) commandLine(command string, voter int) []string {
	return []string{
		command, "--json", "--until-eof", "--dir", filepath.Join(g.dir, strconv.Itoa(voter)),
		"--lease", raftScheme + strings.Join(g.voters, ","), "--voter", g.voters[voter],
	}
}

// startBroker starts a broker, at its former addresses if it has run before.
func (g *demoGroup) startBroker(i int) error {
	at := &g.at[i]
	isFirstStart := at.Address == ""
	line, err := g.brokers[i].start(append(g.commandLine("serve", i),
		"--broker-id", strconv.Itoa(i+1), "--init="+strconv.FormatBool(isFirstStart && i == 0),
		"--listen", cmp.Or(at.Address, anyLocalPort), "--ha", cmp.Or(at.HA, anyLocalPort), "--name-service=",
		"--threshold", strconv.Itoa(failoverThreshold), "--segment-size", strconv.Itoa(demoSegmentSize),
		"--disk-limits=0"))
	if err == nil && isFirstStart {
		err = json.Unmarshal(line, at)
	}
	if err != nil {
		return fmt.Errorf("broker %d did not start: %w", i+1, err)
	}
	return nil
}

// kill ends all processes.
func (g *demoGroup) kill() {
	g.brokers[0].kill()
	g.brokers[1].kill()
	g.arbiter.kill()
}

// openLease returns a client of the voters.
func (g *demoGroup) openLease() (*raftlease.Lease, error) {
	return raftlease.Open(raftlease.Options{Voters: g.voters, Cluster: defaultCluster})
}

// watch keeps master and inSync up to date. A real client would ask a name service.
func (g *demoGroup) watch(ctx context.Context, lease replication.Lease) {
	for revision := int64(0); ctx.Err() == nil; {
		c, err := lease.Watch(ctx, revision)
		if err != nil { // the voters have no leader of their own
			time.Sleep(retryPause)
			continue
		}
		revision = c.Revision
		g.inSync.Store(int32(len(c.InSync)))
		for i := range g.brokers {
			if c.Leader != nil && c.Leader.Name == router.BrokerName(int64(i+1)) {
				g.master.Store(int32(i))
			}
		}
	}
}

// isWhole reports whether each broker could replace the other one.
func (g *demoGroup) isWhole() bool { return int(g.inSync.Load()) == len(g.brokers) }

// demoProcess is the tool in a process of its own, so that it can be killed.
type demoProcess struct{ cmd *exec.Cmd }

// start starts the process, and returns its first line.
func (p *demoProcess) start(args []string) ([]byte, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p.cmd = exec.Command(self, args...)
	var log bytes.Buffer
	p.cmd.Stderr = &log
	if _, err = p.cmd.StdinPipe(); err != nil { // the process ends when this pipe closes
		return nil, err
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err = p.cmd.Start(); err != nil {
		return nil, err
	}
	line, err := bufio.NewReader(out).ReadBytes('\n')
	if err != nil {
		p.kill()
		return nil, fmt.Errorf("%w: %s", err, &log)
	}
	return line, nil
}

// kill ends the process as a crash does.
func (p *demoProcess) kill() {
	if p.cmd != nil && p.cmd.Process != nil {
		_ = p.cmd.Process.Kill() // it may have ended
		_ = p.cmd.Wait()         // reports the kill
	}
}
