package model_test

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

var (
	timeFlag = flag.Duration("model.time", 0, "run random seeds for this time")
	seedFlag = flag.Uint64("model.seed", 0, "run this seed; with -model.time, repeat it")
	skipFlag = flag.String("model.skip", "", "omit these steps, such as 3,5,8")
	keepFlag = flag.String("model.keep", "", "save the histories of failed runs in this directory")
)

// fixedSeeds are the runs without flags. They include those of plantedBugs, and have three digits each.
var fixedSeeds = []uint64{106, 111, 114, 121, 156, 164, 222, 336, 496, 915}

// maxFailures is the number of failed runs that ends a series.
const maxFailures = 10

// Random configurations and steps never lose accepted work without a reported reason, and each full store drains.
func TestModelOfWork(t *testing.T) {
	var sum totals
	failures := 0
	runSeed := func(seed uint64) {
		if !t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { supervise(t, seed, &sum) }) {
			failures++
		}
	}
	began := time.Now()
	switch {
	case *timeFlag > 0:
		for time.Since(began) < *timeFlag && failures < maxFailures {
			seed := *seedFlag
			if seed == 0 {
				seed = 1 + rand.Uint64N(1e9)
			}
			runSeed(seed)
		}
	case *seedFlag > 0:
		runSeed(*seedFlag)
	case testing.Short():
		t.Skip("skipped by -short")
	default:
		for _, seed := range fixedSeeds {
			runSeed(seed)
		}
	}
	t.Logf("%v: %v, %d failed", time.Since(began).Round(time.Second), sum, failures)
}

// totals count what runs have done.
type totals struct {
	runs, steps, accepted, fullDisks, drains, segments, snapshots, kills, inMemory int
	trims, reports, duplicates, wrongClocks                                        int
}

func (s *totals) count(e *event) {
	switch e.Kind {
	case ended:
		s.runs++
	case stepBegins:
		s.steps++
	case accepted:
		s.accepted++
		s.duplicates += len(e.Originals)
	case trimmed:
		s.trims++
	case clockSet:
		if e.Skew != 0 {
			s.wrongClocks++
		}
	case filled:
		s.fullDisks++
	case drained:
		s.drains++
	case expired:
		if e.Expiry.Bytes > 0 {
			s.segments++
		} else {
			s.reports++
		}
	case copied:
		s.snapshots++
	case killed:
		s.kills++
	case acked:
		if e.InMemory {
			s.inMemory++
		}
	}
}

func (s totals) String() string {
	const format = "%d runs, %d steps, %d appends, %d full disks, %d drains, %d deleted segments, " +
		"%d snapshots, %d kills, %d acknowledgements in memory, %d trims, %d reports of expired messages, " +
		"%d duplicates, %d wrong times"
	return fmt.Sprintf(format,
		s.runs, s.steps, s.accepted, s.fullDisks, s.drains, s.segments, s.snapshots, s.kills, s.inMemory,
		s.trims, s.reports, s.duplicates, s.wrongClocks)
}

// task is the work of a child process. It is passed as JSON in an environment variable.
type task struct {
	Seed    uint64
	Skipped []string
	Dir     string
	Disk    string // see run.disk
	History string
}

const (
	taskVariable = "WARMLOG_MODEL_TASK"
	// timeoutVariable replaces the timeout of a child, which also limits its wait for a store that is stuck.
	timeoutVariable = "WARMLOG_MODEL_TIMEOUT"
)

// supervise starts child processes until one has completed the run of a seed.
func supervise(t *testing.T, seed uint64, sum *totals) {
	c, scratch := drawConfig(seed), t.TempDir()
	k := task{Seed: seed, Skipped: strings.Split(*skipFlag, ","), History: filepath.Join(scratch, "history")}
	k.Dir = filepath.Join(scratch, "store")
	if os.Geteuid() == 0 {
		k.Disk = c.FileSystem.New(t, c.Megabytes)
		k.Dir = filepath.Join(k.Disk, "store")
	}
	text, err := json.Marshal(k)
	storetest.Must(t, err)
	storetest.Must(t, os.WriteFile(k.History, nil, 0o600))
	timeout := cmp.Or(os.Getenv(timeoutVariable), "10m")
	var output []byte
	for isKilled := true; isKilled; {
		child := exec.Command(os.Args[0], "-test.run=^TestModelChild$", "-test.timeout="+timeout)
		child.Env = append(os.Environ(), taskVariable+"="+string(text), "TMPDIR="+scratch, "GOTMPDIR="+scratch)
		output, err = child.CombinedOutput()
		isKilled = err != nil && child.ProcessState != nil &&
			child.ProcessState.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL
	}
	events, readErr := readHistory(k.History)
	storetest.Must(t, readErr)
	var taken []string
	for i, e := range events {
		sum.count(&events[i])
		switch e.Kind {
		case stepBegins:
			taken = append(taken, fmt.Sprint(e.Step, " ", e.Text))
		case killed:
			taken = append(taken, "(killed)")
		}
	}
	if err == nil {
		return
	}
	t.Errorf("%v; repeat with -model.seed %d\n%+v\nsteps: %s\n%s", err, seed, *c, strings.Join(taken, ", "), output)
	if *keepFlag != "" {
		history, err := os.ReadFile(k.History)
		storetest.Must(t, err)
		storetest.Must(t, os.WriteFile(filepath.Join(*keepFlag, fmt.Sprint(seed, ".history")), history, 0o600))
	}
}

// TestModelChild is the child process.
func TestModelChild(t *testing.T) {
	var k task
	if err := json.Unmarshal([]byte(os.Getenv(taskVariable)), &k); err != nil {
		t.Skip("skipped by design: runs only as the child process of another test")
	}
	events, err := readHistory(k.History)
	storetest.Must(t, err)
	history, err := os.OpenFile(k.History, os.O_WRONLY|os.O_APPEND, 0)
	storetest.Must(t, err)
	r := newRun(t, drawConfig(k.Seed), k.Dir, events, history)
	r.disk = k.Disk
	defer r.killer.gate.Lock() // a kill would hide the result
	r.takeSteps(k.Seed, func(step int) bool { return slices.Contains(k.Skipped, strconv.Itoa(step)) })
}

// killer ends the process within a later step.
type killer struct {
	// gate is held by steps that the model could not follow if they were interrupted. It is locked before run.mu.
	gate sync.Mutex
	// The process is killed a delay after the last of a number of events. run.mu guards these fields.
	events int
	kind   eventKind // empty: events of all kinds count
	delay  time.Duration
}

func (r *run) planKill(d dice) {
	if d.percent(30) {
		r.kill()
	}
	kinds := []eventKind{"", "", expiring, opening, clockSet}
	if r.config.Trims {
		kinds = append(kinds, trimming)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.killer.kind = pick(d, kinds...)
	r.killer.events = 1
	if r.killer.kind == "" {
		r.killer.events += d.IntN(200)
	}
	r.killer.delay = time.Duration(d.IntN(500)) * time.Microsecond
}

// countDown is called for each event.
func (k *killer) countDown(kind eventKind, kill func()) {
	if k.events == 0 || k.kind != "" && k.kind != kind {
		return
	}
	k.events--
	if k.events == 0 {
		time.AfterFunc(k.delay, kill)
	}
}

// kill ends the process, unless the run has failed.
func (r *run) kill() {
	r.killer.gate.Lock()
	defer r.killer.gate.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	isRunning := !r.t.Failed() && r.violation.Load() == nil && r.model.totals.runs == 0
	if isRunning && r.addLocked(event{Kind: killed}) == nil {
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {}
	}
}

func (r *run) withoutKill(step func()) {
	r.killer.gate.Lock()
	defer r.killer.gate.Unlock()
	step()
}
