package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
)

// site is where a broker runs.
type site struct {
	programs programs
	home     string         // for settings and logs
	data     string         // for messages; the broker creates it
	address  netip.AddrPort // for clients; a broker may also use the ports one above and two below
	disk     disk           // that has data
	env      []string       // of the broker

	// Only a broker with a lease uses these.
	index  int
	voters []string // the addresses of all, by index
	probes string   // the address of /readyz
}

// writeSettings writes a file of KEY=VALUE lines, and returns its path.
func (s site) writeSettings(lines ...string) (string, error) {
	path := filepath.Join(s.home, "broker.conf")
	return path, os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o644)
}

// javaHeap is touched at the start, so that the page cache has the same size during the whole run.
var javaHeap = []string{"java", "-Xms1g", "-Xmx1g", "-XX:+AlwaysPreTouch", "-XX:+UseG1GC"}

// runBroker runs a command line until the context ends, and then kills the process. If the broker exits before that,
// the error has the end of its output.
func runBroker(ctx context.Context, s site, line []string) error {
	line, err := self(execRole, line...)
	if err != nil {
		return err
	}
	output, err := os.Create(filepath.Join(s.home, "output"))
	if err != nil {
		return err
	}
	defer output.Close()
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Dir, cmd.Env = s.home, append(os.Environ(), s.env...)
	cmd.Stdout, cmd.Stderr = output, output
	// In a process group of its own, the broker does not begin a slow shutdown after Ctrl-C.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	runtime.LockOSThread() // for Pdeathsig, the parent is this thread
	defer runtime.UnlockOSThread()
	err = cmd.Run()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err == nil {
		err = errors.New("exit status 0")
	}
	const shown = 4 << 10
	text, _ := os.ReadFile(output.Name()) // the exit is the error that matters
	return fmt.Errorf("the broker has ended: %w\n%s", err, text[max(0, len(text)-shown):])
}
