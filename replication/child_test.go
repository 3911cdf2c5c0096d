package replication_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/replication"
)

// The tests in kill_test.go start this program again, as nodes that can be killed. A node executes the
// commands on its standard input, one per line:
//
//	lead      become the master, and append until another command ends it
//	follow    become a slave
//	quiet     stop appending
//	status    report the status of replication
//	end       close node and store
//
// It reports, one per line:
//
//	S                            it has started, or is a slave now
//	L                            it has begun to accept messages
//	Q N                          it has stopped appending, and its log ends at N
//	T json                       its status
//	A queue offset physical id   an append was acknowledged
//	V N                          consumers see its log up to N
//	E error                      an error that must not happen

// part has the options of a node, which it gets as JSON in its environment.
type part struct {
	Dir, Name string
	Listen    string // by default an address that no other node has
	Master    string // file with the master's address
	Leads     bool   // it starts as the master
	Acks      int
	Queues    int
	Sees      bool // it reports how far consumers see its log
}

// nodeStatus is the answer to the command status.
type nodeStatus struct {
	replication.Status
	AcceptedFrom int64
}

const partVariable = "WARMLOG_NODE"

// address reads the address of the master.
func (p *part) address() string {
	b, _ := os.ReadFile(p.Master) // at first there is no file
	return string(b)
}

// TestNode runs a node in the child process.
func TestNode(t *testing.T) {
	var p part
	if json.Unmarshal([]byte(os.Getenv(partVariable)), &p) != nil {
		t.Skip("skipped by design: runs only as the child process of another test")
	}
	out := os.NewFile(3, "pipe")
	tell := func(format string, args ...any) { // each line is one write
		fmt.Fprintln(out, strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "; "))
	}
	o := replication.Options{Name: p.Name, Listen: p.Listen, Acks: p.Acks, AckTimeout: 500 * time.Millisecond}
	if !p.Leads {
		o.Master = p.address
	}
	n := &node{end: start(t, p.Dir, o), part: &p, tell: tell}
	if p.Sees {
		go n.sees()
	}
	if p.Leads {
		n.lead()
	}
	tell("S")
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		switch in.Text() {
		case "lead":
			n.lead()
		case "follow":
			n.quiet()
			must(t, n.node.Follow(context.Background(), p.address))
			tell("S")
		case "quiet":
			n.quiet()
			tell("Q %d", parts.Of(n.store).Ends().Written)
		case "status":
			text, err := json.Marshal(nodeStatus{n.node.Status(), n.node.Part().AcceptedFrom()})
			must(t, err)
			tell("T %s", text)
		case "end":
			n.quiet()
			n.stop()
			return
		}
	}
	os.Exit(1) // the parent has died
}

// node is the node in the child process.
type node struct {
	*end
	part  *part
	tell  func(string, ...any)
	ended atomic.Bool
	work  sync.WaitGroup
}

// lead makes the node the master, writes its address for the others, and appends.
func (n *node) lead() {
	err := n.node.Promote(context.Background(), false)
	if errors.Is(err, replication.ErrIncomplete) { // the test has chosen the slave that has all acknowledged messages
		err = n.node.Promote(context.Background(), true)
	}
	must(n.t, err)
	temp := fmt.Sprint(n.part.Master, ".", os.Getpid())
	must(n.t, os.WriteFile(temp, []byte(n.node.Address().String()), 0o644))
	must(n.t, os.Rename(temp, n.part.Master))
	n.ended.Store(false)
	n.work.Go(func() {
		if n.node.Ready(context.Background()) != nil {
			return
		}
		n.tell("L")
		for id := range int32(n.part.Queues) {
			n.work.Go(func() { n.produce(id) })
		}
	})
}

// sees reports each change of the high watermark.
func (n *node) sees() {
	to := int64(-1)
	hasMoved := func() bool { return parts.Of(n.store).Ends().Visible != to }
	for parts.Of(n.store).Await(context.Background(), hasMoved) == nil {
		to = parts.Of(n.store).Ends().Visible
		n.tell("V %d", to)
	}
}

func (n *node) quiet() {
	n.ended.Store(true)
	n.work.Wait()
}

// produce appends to a queue. All messages of all nodes have different ids.
func (n *node) produce(id int32) {
	for i := 0; !n.ended.Load(); i++ {
		name := fmt.Sprintf("%s.%d.%d.%d.%d", n.part.Name, os.Getpid(), time.Now().UnixNano(), id, i)
		m := &message.Message{Topic: "orders", QueueID: id, Body: append([]byte(name+" "), bytes.Repeat([]byte{'x'}, i*37%900)...)}
		r, err := n.store.Append(context.Background(), m)
		switch {
		case err == nil:
			n.tell("A %d %d %d %s", id, r.QueueOffset, r.PhysicalOffset, name)
			time.Sleep(time.Duration(n.part.Queues) * 200 * time.Microsecond) // leaves the machine time for the other nodes
		case errors.Is(err, replication.ErrNotHeld), errors.Is(err, replication.ErrTooFew), errors.Is(err, replication.ErrStarting):
			time.Sleep(time.Millisecond) // it waits for slaves
		default:
			n.tell("E append: %v", err)
			return
		}
	}
}

// process is a node, as the test sees it.
type process struct {
	t      *testing.T
	part   part
	cmd    *exec.Cmd
	in     io.WriteCloser
	output bytes.Buffer
	lines  chan string // reports except acknowledgements; closed when the process has ended
	log    *journal

	leading bool         // it has reported L, and has not become a slave since
	seen    atomic.Int64 // the last reported high watermark
}

// journal has the acknowledged messages of all nodes.
type journal struct {
	mu   sync.Mutex
	acks []acknowledged
}

type acknowledged struct {
	queue       int32
	off, pos    int64
	name, where string
}

// addresses counts the addresses of nodes. Unlike free ports, other programs hardly ever use them.
var addresses atomic.Int32

func ownAddress() string {
	n := addresses.Add(1)
	return fmt.Sprintf("127.%d.%d.%d:%d", 1+os.Getpid()>>8%250, os.Getpid()%256, 1+n%250, 11000+n/250)
}

// run starts a node.
func (j *journal) run(t *testing.T, p part) *process {
	t.Helper()
	if p.Listen == "" { // so that it is the same after a restart
		p.Listen = ownAddress()
	}
	b, err := json.Marshal(p)
	must(t, err)
	c := &process{t: t, part: p, cmd: exec.Command(os.Args[0], "-test.run=^TestNode$"), lines: make(chan string, 100), log: j}
	c.cmd.Env = append(os.Environ(), partVariable+"="+string(b), "GORACE=atexit_sleep_ms=0")
	c.cmd.Stdout, c.cmd.Stderr = &c.output, &c.output
	c.in, err = c.cmd.StdinPipe()
	must(t, err)
	r, w, err := os.Pipe()
	must(t, err)
	c.cmd.ExtraFiles = []*os.File{w}
	must(t, c.cmd.Start())
	w.Close()
	t.Cleanup(func() { _ = c.cmd.Process.Kill() })
	go func() {
		defer close(c.lines)
		defer r.Close()
		for in := bufio.NewScanner(r); in.Scan(); {
			c.line(in.Text())
		}
	}()
	return c
}

func (c *process) line(s string) {
	a := acknowledged{where: c.part.Name}
	if n, _ := fmt.Sscanf(s, "A %d %d %d %s", &a.queue, &a.off, &a.pos, &a.name); n == 4 {
		c.log.mu.Lock()
		c.log.acks = append(c.log.acks, a)
		c.log.mu.Unlock()
		return
	}
	var seen int64
	if n, _ := fmt.Sscanf(s, "V %d", &seen); n == 1 {
		c.seen.Store(seen)
		return
	}
	if strings.HasPrefix(s, "E") {
		c.t.Errorf("%s: %s", c.part.Name, s)
	}
	c.lines <- s
}

// order sends a command.
func (c *process) order(what string) {
	c.t.Helper()
	if _, err := fmt.Fprintln(c.in, what); err != nil {
		_ = c.cmd.Wait()
		c.t.Fatalf("%s is to %s: %v\n%s", c.part.Name, what, err, c.output.String())
	}
}

// quiet stops the appends of the node, and returns the end of its log.
func (c *process) quiet() (end int64) {
	c.t.Helper()
	_, err := fmt.Sscanf(c.say("quiet", "Q"), "Q %d", &end)
	must(c.t, err)
	return end
}

func (c *process) status() (s nodeStatus) {
	c.t.Helper()
	must(c.t, json.Unmarshal([]byte(strings.TrimPrefix(c.say("status", "T"), "T")), &s))
	return s
}

// until waits until the node follows a master in its present epoch, and has the log up to the beginning of that epoch
// and up to a physical offset.
//
// A master begins a later epoch if a slave joins with more records or a higher epoch, so it is asked each time. A
// higher epoch at the slave proves nothing: it can be that of a former master, with another log.
func (c *process) until(master *process, end int64) {
	c.t.Helper()
	what := fmt.Sprintf("%s follows %s up to %d", c.part.Name, master.part.Name, end)
	waitfor.State(c.t, what, func() (string, bool) {
		own, wanted := c.status(), master.status()
		follows := own.Master != nil && own.Master.Name == wanted.Name && own.State == "follows"
		hasLog := own.Epoch == wanted.Epoch && own.Written >= max(end, wanted.AcceptedFrom)
		return fmt.Sprintf("%+v; the master: %+v", own, wanted), wanted.Accepts && follows && hasLog
	})
}

// follow makes the node a slave.
func (c *process) follow() {
	c.t.Helper()
	c.say("follow", "S")
	c.leading, c.part.Leads = false, false // nor does it start as the master
}

// say sends a command, if there is one, and returns the next report that begins with answer.
func (c *process) say(what, answer string) string {
	c.t.Helper()
	if what != "" {
		c.order(what)
	}
	what = fmt.Sprintf("the report %q of %s", answer, c.part.Name)
	for s := waitfor.Receive(c.t, what, c.lines); s != ""; s = waitfor.Receive(c.t, what, c.lines) {
		if strings.HasPrefix(s, answer) {
			return s
		}
	}
	_ = c.cmd.Wait()
	c.t.Fatalf("%s has ended before it said %q:\n%.3000s", c.part.Name, answer, c.output.String())
	return ""
}

// leads waits until the node accepts messages.
func (c *process) leads() {
	c.t.Helper()
	if !c.leading {
		c.say("", "L")
		c.leading = true
	}
}

// kill sends SIGKILL, and waits for the last reports.
func (c *process) kill() {
	_ = c.cmd.Process.Kill()
	c.wait()
}

// finish closes the node and its store.
func (c *process) finish() {
	c.t.Helper()
	if _, err := fmt.Fprintln(c.in, "end"); err != nil {
		c.t.Errorf("%s has ended before: %v", c.part.Name, err)
	}
	if err := c.wait(); err != nil {
		c.t.Errorf("%s: %v\n%.3000s", c.part.Name, err, c.output.String())
	}
}

func (c *process) wait() error {
	waitfor.Return(c.t, "the end of "+c.part.Name, func() {
		for range c.lines {
		}
	})
	err := c.cmd.Wait()
	if out := c.output.String(); strings.Contains(out, "panic") || strings.Contains(out, "fatal error") || strings.Contains(out, "DATA RACE") || strings.Contains(out, "--- FAIL") {
		c.t.Errorf("%s:\n%.6000s", c.part.Name, out)
	}
	return err
}
