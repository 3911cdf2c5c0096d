package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"syscall"

	"github.com/warmlog/warmlog/bench/peers/internal/cloudvolume"
	"github.com/warmlog/warmlog/internal/testing/memgroup"
	"golang.org/x/sys/unix"
)

// role is the first argument with which this program starts itself.
type role string

const (
	runRole  role = "child-run"  // performs the job on its input, and prints the phases
	execRole role = "child-exec" // joins the memory group of its environment, and becomes the program in its arguments
	natsRole role = "child-nats" // serves JetStream
)

// self returns the command line that starts this program in a role.
func self(r role, args ...string) ([]string, error) {
	program, err := os.Executable()
	return append([]string{program, string(r)}, args...), err
}

// becomeChild returns only if the program was started without a role.
func becomeChild() {
	if len(os.Args) < 2 {
		return
	}
	var err error
	switch args := os.Args[2:]; role(os.Args[1]) {
	case runRole:
		err = serveJob()
	case execRole:
		err = execInGroup(args)
	case natsRole:
		err = serveJetStream(args)
	default:
		return
	}
	if err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

// job is one run of one system: a fill, and the rows that share it.
type job struct {
	System    system
	Rows      []row
	Programs  programs
	Dir       string // for temporary files
	Writeback bool
}

// runIsolated performs a job in a child process, and returns a phase for each row. The child has a network namespace
// with only a loopback interface, so the brokers can use fixed ports, and are not reachable from outside.
func runIsolated(ctx context.Context, j job) (phases []phase, err error) {
	input, err := json.Marshal(j)
	if err != nil {
		return nil, err
	}
	line, err := self(runRole)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), os.Stderr
	// The child must get the chance to clean up, also if this process is killed.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGTERM}
	runtime.LockOSThread() // for Pdeathsig, the parent is this thread
	defer runtime.UnlockOSThread()
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("the run has failed: %w", err)
	}
	return phases, json.Unmarshal(output, &phases)
}

// clientHeap is the size in bytes at which the clients collect garbage. Their live heap is so small that Go would by
// default collect up to 100 times a second while a backlog arrives, and the times of sends would show those pauses.
const clientHeap = 512 << 20

// serveJob is the other side of [runIsolated].
func serveJob() error {
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(clientHeap)
	ctx, stop := interruptible()
	defer stop()
	var j job
	if err := json.NewDecoder(os.Stdin).Decode(&j); err != nil {
		return fmt.Errorf("read the job: %w", err)
	}
	log.SetPrefix(fmt.Sprintf("%s: ", j.System))
	if err := enableLoopback(); err != nil {
		return fmt.Errorf("enable the loopback interface: %w", err)
	}
	phases, err := j.perform(ctx)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(phases)
}

// perform starts each broker on a new volume and with little memory, measures them, and removes all of that.
func (j job) perform(ctx context.Context) (phases []phase, err error) {
	var removals []func() error
	defer func() {
		for _, remove := range slices.Backward(removals) {
			err = errors.Join(err, remove())
		}
	}()
	d := j.System.driver()
	t := trial{plan: fullPlan, driver: d, sites: fixedSites(d.nodes), writeback: j.Writeback && !d.syncs}
	for i := range t.sites {
		home, err := os.MkdirTemp(j.Dir, "run-")
		if err != nil {
			return nil, err
		}
		removals = append(removals, func() error { return os.RemoveAll(home) })
		v, err := cloudvolume.Mount(j.Programs.Volume)
		if err != nil {
			return nil, err
		}
		removals = append(removals, v.Remove)
		group, err := memgroup.New(d.memory)
		if err != nil {
			return nil, err
		}
		removals = append(removals, group.Remove)
		s := &t.sites[i]
		s.programs, s.home, s.data = j.Programs, home, filepath.Join(v.Dir, "data")
		s.disk, s.env = v, []string{group.Env()}
	}
	return t.run(ctx, j.Rows)
}

// fixedSites returns sites that have only their addresses, for a network namespace without other servers.
func fixedSites(nodes int) []site {
	sites, voters := make([]site, nodes), make([]string, nodes)
	for i := range sites {
		at := func(distance int) netip.AddrPort {
			return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(10911+10*i+distance))
		}
		voters[i] = at(2).String()
		sites[i] = site{address: at(0), index: i, voters: voters, probes: at(3).String()}
	}
	return sites
}

// execInGroup replaces this process. So the memory group accounts for all pages of the broker, from its first one.
func execInGroup(line []string) error {
	if len(line) == 0 {
		return fmt.Errorf("%s needs a program", execRole)
	}
	if err := memgroup.Join(); err != nil {
		return fmt.Errorf("join the memory group: %w", err)
	}
	program, err := exec.LookPath(line[0])
	if err != nil {
		return err
	}
	return syscall.Exec(program, line, os.Environ())
}

// Only the first thread has the signal for the death of the parent, so [execInGroup] must run on that one. Other roles
// stay unlocked, because a locked goroutine wakes up more slowly.
func init() {
	if len(os.Args) > 1 && role(os.Args[1]) == execRole {
		runtime.LockOSThread()
	}
}

// enableLoopback brings up the only interface of a new network namespace. Source: netdevice(7).
func enableLoopback() (err error) {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unix.Close(socket)) }()
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request)
}
