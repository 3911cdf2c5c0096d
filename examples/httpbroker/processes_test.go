package main

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
)

const (
	topic = "ann@example"
	group = "billing & \x1b\xff"
)

var must = storetest.Must

// The test binary is also the program. So it is built once, the race detector covers it, and the cache of go test
// knows its sources.
func TestMain(m *testing.M) {
	if os.Getenv("HTTPBROKER_MAIN") != "" {
		main()
		return
	}
	m.Run()
}

// process is a run of the program.
type process struct {
	*testproc.Process
	t *testing.T
}

// start runs the program until the test ends.
func start(t *testing.T, args ...string) *process {
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), "HTTPBROKER_MAIN=1", "GORACE=halt_on_error=1 atexit_sleep_ms=0")
	p := &process{testproc.Launch(t, cmd), t}
	t.Cleanup(func() {
		p.Kill()
		if text := p.Log.String(); t.Failed() || strings.Contains(text, "DATA RACE") {
			t.Errorf("the output of %.40q:\n%s", args[:min(len(args), 7)], messageLine.ReplaceAllString(text, "$1 "))
		}
	})
	return p
}

func (p *process) exitCode() int {
	p.t.Helper()
	_ = p.Wait() // the error is the exit code
	return p.Cmd.ProcessState.ExitCode()
}

func (p *process) succeeds() {
	p.t.Helper()
	if code := p.exitCode(); code != 0 {
		p.t.Fatalf("exit code %d", code)
	}
}

func (p *process) stop() {
	p.t.Helper()
	p.Signal(syscall.SIGTERM)
	p.succeeds()
}

// pause returns when the process stands still.
func (p *process) pause() (resume func()) {
	p.t.Helper()
	waitfor.Pause(p.t, p.Cmd.Process)
	return func() { p.Signal(syscall.SIGCONT) }
}

var (
	messageLine = regexp.MustCompile(`(?m)^(\d+) ".*"\n`)
	nodeLine    = regexp.MustCompile(`(?m)^reading at (.*)\n`)
	moveLine    = regexp.MustCompile(`(?m)^moved to offset (.*)\n`)
)

// printed returns the values in the lines of one kind.
func (p *process) printed(line *regexp.Regexp) (values []string) {
	for _, match := range line.FindAllStringSubmatch(p.Log.String(), -1) {
		values = append(values, match[1])
	}
	return values
}

// hasPrinted checks the values in the lines of one kind.
func (p *process) hasPrinted(line *regexp.Regexp, want ...string) {
	p.t.Helper()
	if got := p.printed(line); !slices.Equal(got, want) {
		p.t.Errorf("the consumer has printed %q, want %q", got, want)
	}
}

// hasGoneTo checks that a consumer has gone to the master after some lines about other nodes, the last of which was a
// slave without a master. Either that slave has connected and named the master, or the consumer has tried the master
// before, because it got no further: see [node.Table].
func (p *process) hasGoneTo(master *server, earlier ...string) {
	p.t.Helper()
	last := master.address + ": caught-up"
	if found := master.address + ": first to answer"; slices.Contains(p.printed(nodeLine)[len(earlier):], found) {
		last = found
	}
	p.hasPrinted(nodeLine, append(earlier, last)...)
}

// receives waits until a consumer has printed exactly some lines of messages.
func (p *process) receives(want ...[]string) {
	p.t.Helper()
	all := slices.Concat(want...)
	waitfor.State(p.t, fmt.Sprint(len(all), " messages"), func() (int, bool) {
		got := messageLine.FindAllString(p.Log.String(), -1)
		for i, line := range got {
			if i >= len(all) || line != all[i] {
				p.t.Fatalf("message %d of %d is %.40q, want %.40q", i, len(all), line, all[min(i, len(all)-1)])
			}
		}
		return len(got), len(got) == len(all)
	})
}

// server is a node that a test can stop and start again.
type server struct {
	*process
	address string
	args    []string
}

func startServer(t *testing.T, args ...string) *server {
	s := &server{address: testport.Address(t)}
	s.args = append([]string{"serve", "-listen", s.address, "-dir", t.TempDir(), "-backlog", "131072"}, args...)
	s.restart(t)
	return s
}

func (s *server) restart(t *testing.T) {
	s.process = start(t, s.args...)
	waitfor.Text(t, "the start of the server", "listening on "+s.address, s.Log.String)
}

// request sends a request about the topic and the group, and returns the answer.
func (s *server) request(method, path, parameters string) []byte {
	s.t.Helper()
	q, err := url.ParseQuery(parameters)
	must(s.t, err)
	q.Set("topic", topic)
	q.Set("group", group)
	answer, err := call(s.t.Context(), method, s.address, path, q, nil)
	must(s.t, err)
	return answer
}

func (s *server) status() (status node.Status) {
	s.t.Helper()
	must(s.t, json.Unmarshal(s.request("GET", "/status", ""), &status))
	return status
}

func (s *server) pull(parameters string) (answer pullAnswer) {
	s.t.Helper()
	must(s.t, json.Unmarshal(s.request("GET", "/pull", parameters), &answer))
	return answer
}

// follows waits until a slave has the whole log of its master, and both know each other.
func (s *server) follows(master *server) {
	s.t.Helper()
	waitfor.State(s.t, "the slave follows", func() ([2]node.Status, bool) {
		mine, theirs := s.status(), master.status()
		slaves := theirs.Replication.Slaves
		connected := len(slaves) == 1 && slaves[0].Connected && slaves[0].Complete
		known := mine.Master == theirs.Self && slices.Contains(theirs.Others, mine.Self)
		copied := mine.Epoch == theirs.Epoch && mine.Replication.Visible == theirs.Replication.Written
		return [2]node.Status{mine, theirs}, connected && known && copied
	})
}

// returnsConsumers waits until a slave names its master to a consumer at the end of the queue.
func (s *server) returnsConsumers(master *server, end int) {
	s.t.Helper()
	want := node.Next{Member: master.status().Self, Reason: node.CaughtUp}
	waitfor.Equal(s.t, "the next node at "+s.address, want, func() node.Next {
		return s.pull(fmt.Sprint("offset=", end)).Next
	})
}

// hasOffset waits until a new consumer of the group would begin at an offset.
func (s *server) hasOffset(want int64) {
	s.t.Helper()
	waitfor.Equal(s.t, "the offset of the group at "+s.address, want, func() int64 {
		answer := s.pull("")
		return answer.NextOffset - int64(len(answer.Messages))
	})
}

// cluster starts the clients of some servers.
type cluster struct {
	t     *testing.T
	nodes string
}

func startPair(t *testing.T) (c cluster, master, slave *server) {
	ha := testport.Address(t)
	master = startServer(t, "-ha", ha)
	slave = startServer(t, "-ha", testport.Address(t), "-master", ha)
	slave.follows(master)
	return cluster{t, master.address + "," + slave.address}, master, slave
}

// send appends messages of 1 KiB, and returns the lines that a consumer prints for them if they begin at an offset.
func (c cluster) send(label string, from, count int) (lines []string) {
	c.t.Helper()
	args := []string{"send", "-nodes", c.nodes, "-topic", topic}
	for offset := from; offset < from+count; offset++ {
		body := fmt.Sprintf("%-1024s", fmt.Sprint(label, "\n\x1b\xff", offset))
		args = append(args, body)
		lines = append(lines, fmt.Sprintf("%d %q\n", offset, body))
	}
	start(c.t, args...).succeeds()
	return lines
}

func (c cluster) consume() *process {
	return start(c.t, "consume", "-nodes", c.nodes, "-topic", topic, "-group", group)
}
