package crash_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// acknowledged is one acknowledged append.
type acknowledged struct {
	id       int32
	off, pos int64
	flushed  bool
}

// journal collects the reports of children.
type journal struct {
	mu   sync.Mutex
	acks []acknowledged
	// The rest belongs to the current child.
	progress   func(done, total int64)
	errors     []string
	notes      []string
	violations []string // see TestCrashChild
	opened     chan struct{}
	closing    chan struct{}
	finished   bool
	ended      chan struct{} // closed when the child has closed its pipe
}

func (j *journal) line(s string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case s == "O":
		close(j.opened)
	case s == "C":
		close(j.closing)
	case s == "D":
		j.finished = true
	case strings.HasPrefix(s, "N "):
		j.notes = append(j.notes, s[2:])
	case strings.HasPrefix(s, "E "):
		j.errors = append(j.errors, s[2:])
	case strings.HasPrefix(s, "P "):
		var done, total int64
		if n, _ := fmt.Sscanf(s, "P %d %d", &done, &total); n == 2 && j.progress != nil {
			j.progress(done, total)
		}
	case strings.HasPrefix(s, "A "):
		var a acknowledged
		var flushed int
		if n, _ := fmt.Sscanf(s, "A %d %d %d %d", &a.id, &a.off, &a.pos, &flushed); n == 4 {
			a.flushed = flushed == 1
			j.acks = append(j.acks, a)
			return
		}
		fallthrough
	default:
		j.violations = append(j.violations, s)
	}
}

// acked returns the acknowledged appends, or those that were Flushed.
func (j *journal) acked(flushedOnly bool) []acknowledged {
	j.mu.Lock()
	defer j.mu.Unlock()
	var as []acknowledged
	for _, a := range j.acks {
		if a.flushed || !flushedOnly {
			as = append(as, a)
		}
	}
	return as
}

// child is a running child process.
type child struct {
	*exec.Cmd
	t      *testing.T
	output strings.Builder
}

// start starts a child with a plan. below is an optional command to run it under.
func (j *journal) start(t *testing.T, p plan, below ...string) *child {
	t.Helper()
	return j.startWith(t, p, nil, below...)
}

func (j *journal) startWith(t *testing.T, p plan, attr *syscall.SysProcAttr, below ...string) *child {
	t.Helper()
	j.errors, j.notes, j.violations, j.finished = nil, nil, nil, false
	j.opened, j.closing, j.ended = make(chan struct{}), make(chan struct{}), make(chan struct{})
	b, err := json.Marshal(p)
	must(t, err)
	args := append(below, os.Args[0], "-test.run=^TestCrashChild$")
	c := &child{Cmd: exec.Command(args[0], args[1:]...), t: t}
	c.Env = append(os.Environ(), planVariable+"="+string(b), "GOTRACEBACK=all")
	c.Stdout, c.Stderr = &c.output, &c.output
	c.SysProcAttr = attr
	r, w, err := os.Pipe()
	must(t, err)
	c.ExtraFiles = []*os.File{w}
	must(t, c.Start())
	w.Close()
	t.Cleanup(func() { _ = c.Process.Kill() })
	go func() {
		defer close(j.ended)
		defer r.Close()
		for in := bufio.NewScanner(r); in.Scan(); {
			j.line(in.Text())
		}
	}()
	return c
}

// mustRun ends the test if the child has ended.
func (j *journal) mustRun(c *child) {
	c.t.Helper()
	select {
	case <-j.ended:
		c.t.Fatal("the child has ended: ", j.errors, j.violations, c.output.String())
	default:
	}
}

// awaitAcks waits until a running child has acknowledged n Flushed appends.
func (j *journal) awaitAcks(c *child, n int) {
	c.t.Helper()
	waitfor.AtLeast(c.t, "acknowledgements", n, func() int {
		j.mustRun(c)
		return len(j.acked(true))
	})
}

// awaitLog waits until a running child has acknowledged an append after a physical offset.
func (j *journal) awaitLog(c *child, after int64, flushedOnly bool) {
	c.t.Helper()
	waitfor.AtLeast(c.t, "the last acknowledged offset", after+1, func() (last int64) {
		j.mustRun(c)
		for _, a := range j.acked(flushedOnly) {
			last = max(last, a.pos)
		}
		return last
	})
}

// awaitStage waits until the child has reached a stage, or has ended.
func (j *journal) awaitStage(c *child, what string, stage <-chan struct{}) {
	c.t.Helper()
	waitfor.Call(c.t, what, func(ctx context.Context) error {
		select {
		case <-stage:
		case <-j.ended:
		case <-ctx.Done():
		}
		return ctx.Err()
	})
}

// kill sends SIGKILL, unless the child has ended, and waits until all reports are read.
func (j *journal) kill(c *child) {
	_ = c.Process.Kill()
	_ = c.Wait()
	waitfor.Receive(c.t, "the last report of the child", j.ended)
	c.complain(j)
}

// complain fails the test if the child reported a violation or crashed.
func (c *child) complain(j *journal) {
	c.t.Helper()
	for _, s := range j.violations {
		c.t.Errorf("the child: %s", s)
	}
	if out := c.output.String(); strings.Contains(out, "panic") || strings.Contains(out, "fatal error") || strings.Contains(out, "--- FAIL") {
		c.t.Errorf("the child:\n%.6000s", out)
	}
}

// finish waits for the end of the child. At the limit of the wait it makes the child print its stacks.
func (j *journal) finish(c *child) (err error) {
	c.t.Helper()
	waitfor.Call(c.t, "the end of the child", func(ctx context.Context) error {
		stop := context.AfterFunc(ctx, func() { _ = c.Process.Signal(syscall.SIGQUIT) })
		err = c.Wait()
		if !stop() {
			return errors.New(c.output.String())
		}
		return nil
	})
	waitfor.Receive(c.t, "the last report of the child", j.ended)
	c.complain(j)
	return err
}

// doomedTopic is the topic that tests delete.
const doomedTopic = "doomed"

// otherTopics are checked by the tests that write them.
var otherTopics = []string{doomedTopic, timerTopic, warmlog.JournalTopic, idleTopic, goneTopic}

// checkStore checks that a store has all acknowledged messages that retention has not deleted, no gap in a queue,
// and no foreign record.
func checkStore(t *testing.T, s *warmlog.Store, acks []acknowledged) {
	t.Helper()
	t.Logf("%d acknowledged", len(acks))
	begin, _ := s.Bounds()
	place := map[queueOffset]int64{}
	for v, err := range s.Records(context.Background(), 0) {
		if err != nil {
			t.Errorf("a record: %v", err)
			continue
		}
		if slices.Contains(otherTopics, string(v.Topic())) {
			continue
		}
		id, off := v.QueueID(), v.QueueOffset()
		if err := storetest.Check(v, crashTopic, id, off); err != nil {
			t.Errorf("a foreign or torn record at %d: %v", v.PhysicalOffset(), err)
		}
		if len(v.Body()) != crashBody(id, off) {
			t.Errorf("a record at %d: %d bytes in the body", v.PhysicalOffset(), len(v.Body()))
		}
		if at, ok := place[queueOffset{id, off}]; ok {
			t.Errorf("%d/%d is at %d and at %d", id, off, at, v.PhysicalOffset())
		}
		place[queueOffset{id, off}] = v.PhysicalOffset()
	}
	lost := 0
	for _, a := range acks {
		if at, ok := place[queueOffset{a.id, a.off}]; a.pos >= begin && (!ok || at != a.pos) {
			if lost++; lost <= 5 {
				t.Errorf("acknowledged and lost: %+v; at %d, %v", a, at, ok)
			}
		}
	}
	if lost > 5 {
		t.Errorf("%d acknowledged messages are lost", lost)
	}
	n := 0
	for _, q := range s.Queues() {
		if slices.Contains(otherTopics, q.Topic) {
			continue
		}
		offsets, errs := storetest.Messages(t, s, q.Topic, q.ID)
		for i, off := range offsets {
			if off != int64(i) && (begin == 0 || off != offsets[0]+int64(i)) {
				t.Errorf("queue %d: offset %d follows %d others", q.ID, off, i)
				break
			}
		}
		if len(errs) > 0 {
			t.Errorf("queue %d: %v", q.ID, errs)
		}
		n += len(offsets)
	}
	if n != len(place) {
		t.Errorf("%d messages in queues, %d records", n, len(place))
	}
}

type queueOffset struct {
	id  int32
	off int64
}

// openCrashed opens a store read-only, as the child left it.
func openCrashed(p plan) (*warmlog.Store, error) {
	o := p.options()
	o.ReadOnly = true
	return warmlog.Open(p.Dir, o)
}

// reopen opens a store for writing, checks it with checkStore and further, and closes it.
func reopen(t *testing.T, p plan, acks []acknowledged, further ...func(*warmlog.Store)) {
	t.Helper()
	s, err := warmlog.Open(p.Dir, p.options())
	must(t, err)
	checkStore(t, s, acks)
	storetest.Sound(t, s)
	for _, check := range further {
		check(s)
	}
	must(t, s.Close())
	if _, corruption := storetest.Verify(t, p.Dir); len(corruption) > 0 {
		t.Error("after it was closed:", corruption)
	}
}
