//go:build linux

package sim_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/tests/sim/internal/overlay"
	"github.com/warmlog/warmlog/tests/sim/internal/simrt"
)

var (
	firstSeed = flag.Uint64("sim.seed", 0, "run only this seed, or begin with it")
	seedCount = flag.Int("sim.seeds", 0, "the number of seeds")
	order     = flag.Int("sim.order", 0, "selects another order of goroutines, with the same options and faults")
	onlyDrill = flag.String("sim.drill", "", "the drill of all rounds, for the seeds whose options allow it")
)

const (
	fixedSeeds = 64
	// fullSeeds is the number of seeds in which a planted bug must be found.
	fullSeeds = 2000
	// seedLimit is the real time after which a seed counts as hanging.
	seedLimit = 10 * time.Minute
)

// TestOneSeed is the body of the process of a seed. Only the first bubble of a process is repeatable.
func TestOneSeed(t *testing.T) {
	if !simrt.IsPresent {
		t.Skip("skipped by design: runs in the processes that the other tests start")
	}
	// Paths are keys of maps, so they are the same in each run. No other process sees this mount.
	check(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	check(unix.Mount("tmpfs", os.TempDir(), "tmpfs", 0, "huge=never"))
	cryptotest.SetGlobalRandom(t, *firstSeed)
	simrt.Seed(*firstSeed)
	synctest.Test(t, func(*testing.T) {
		for range *order {
			chance(2) // shifts all later random numbers, except for those of the plan
		}
		r := newRun(*firstSeed)
		r.simulate()
		r.finish("")
	})
}

// simulator is the program of the simulation.
type simulator struct {
	program string
	env     []string
}

// newSimulator builds the program, with some changed sources.
func newSimulator(t *testing.T, changed map[string]string) simulator {
	t.Helper()
	long.WithoutRace(t)
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("needs go in PATH")
	}
	probe := exec.Command("go", "version")
	probe.SysProcAttr = ownMounts()
	if err := probe.Run(); err != nil {
		t.Skip("needs root or user namespaces:", err)
	}
	program, err := overlay.Build(fixtures.Checkout(), t.TempDir(), changed, coverFlags()...)
	if errors.Is(err, overlay.ErrOtherGo) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return simulator{program: program}
}

// ownMounts lets a process mount file systems that end with it. It also gets an empty network, so that a node which
// lacks the one in memory by mistake reaches no real host.
func ownMounts() *syscall.SysProcAttr {
	a := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() != 0 {
		a.Cloneflags |= syscall.CLONE_NEWUSER
		a.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		a.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	return a
}

// result is what the process of a seed has done.
type result struct {
	outcome
	seed      uint64
	report    string // its configuration and the end of its history, or its panic
	processor time.Duration
	profile   []byte // of its coverage, with -sim.cover
}

// run simulates a seed in a process of its own.
func (s simulator) run(ctx context.Context, seed uint64) result {
	ctx, cancel := context.WithTimeout(ctx, seedLimit)
	defer cancel()
	c := exec.CommandContext(ctx, s.program, "-test.run=^TestOneSeed$", fmt.Sprint("-sim.seed=", seed),
		"-sim.without="+*without, "-sim.drill="+*onlyDrill, fmt.Sprint("-sim.order=", *order),
		fmt.Sprint("-sim.trace=", *trace))
	// The collector would change the order of goroutines, and so would a signal that preempts one.
	c.Env = append([]string{"GOMAXPROCS=1", "GOGC=off", "GODEBUG=asyncpreemptoff=1", "TZ=UTC"}, s.env...)
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGQUIT) } // it prints its stacks
	c.SysProcAttr = ownMounts()
	out, profile, err := runWithProfile(c)
	r := result{seed: seed, report: string(out), profile: profile}
	if c.ProcessState != nil {
		r.processor = c.ProcessState.UserTime() + c.ProcessState.SystemTime()
	}
	last := bytes.LastIndexByte(bytes.TrimSpace(out), '\n') + 1
	if err != nil || json.Unmarshal(out[last:], &r.outcome) != nil {
		r.Broken, r.report = "no-crash", fmt.Sprintf("%v\n%s", err, out[:min(len(out), 6000)])
		return r
	}
	r.report = string(out[:last])
	return r
}

// runAll simulates seeds on all processors until take returns false. Calls of take come one by one.
func (s simulator) runAll(ctx context.Context, seeds []uint64, take func(result) bool) {
	var begun atomic.Int64
	var workers sync.WaitGroup
	var mu sync.Mutex
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for i := begun.Add(1) - 1; i < int64(len(seeds)); i = begun.Add(1) - 1 {
				r := s.run(ctx, seeds[i])
				mu.Lock()
				if !take(r) {
					begun.Store(int64(len(seeds)))
				}
				mu.Unlock()
			}
		})
	}
	workers.Wait()
}

func (r result) failure() string {
	command := fmt.Sprint("go test ./tests/sim -run TestSeeds$ -sim.seed ", r.seed)
	if *without != "" {
		command += " -sim.without " + *without
	}
	if *onlyDrill != "" {
		command += " -sim.drill " + *onlyDrill
	}
	if *order != 0 {
		command += fmt.Sprint(" -sim.order ", *order)
	}
	return fmt.Sprintf("seed %d breaks the rule %q. To repeat it: %s\nAdd -sim.trace for all requests and logs.\n%s",
		r.seed, r.Broken, command, r.report)
}

// chooseSeeds returns the seeds of the flags, or else the fixed ones.
func chooseSeeds(t *testing.T) []uint64 {
	t.Helper()
	if *firstSeed == 0 && *seedCount == 0 {
		long.Test(t)
		var general []uint64
		if long.IsFull(t) {
			general = seedRange(1, fixedSeeds)
		}
		return slices.Concat(general, aimedSeeds(""), forwardingSeeds, tableSeeds)
	}
	return seedRange(max(*firstSeed, 1), max(*seedCount, 1))
}

func seedRange(first uint64, count int) []uint64 {
	seeds := make([]uint64, count)
	for i := range seeds {
		seeds[i] = first + uint64(i)
	}
	return seeds
}

// TestSeeds simulates the fixed seeds, or those of the flags.
func TestSeeds(t *testing.T) {
	seeds := chooseSeeds(t)
	var simulated, processor time.Duration
	checks, reached := tally{}, coverage{}
	var caches cacheTally
	newSimulator(t, nil).runAll(t.Context(), seeds, func(r result) bool {
		simulated, processor = simulated+r.Simulated, processor+r.processor
		reached.add(r.profile)
		caches.add(r)
		for rule, c := range r.Checks {
			checks.add(rule, c)
		}
		if r.Broken != "" {
			t.Error(r.failure())
		} else if *trace {
			t.Log(r.report)
		}
		return true
	})
	t.Logf("%d seeds from %d on have simulated %v in %v of processor time",
		len(seeds), seeds[0], simulated.Round(time.Second), processor.Round(time.Second))
	t.Logf("the checks of all seeds:\n%v", checks)
	caches.report(t)
	if *coverFile != "" {
		if err := os.WriteFile(*coverFile, reached.profile(), 0o600); err != nil {
			t.Error(err)
		}
	}
}

// TestSeedsRepeat runs seeds several times at once, so that the runs also disturb each other.
func TestSeedsRepeat(t *testing.T) {
	long.Test(t)
	s := newSimulator(t, nil)
	digests := map[string]uint64{}
	for i := range uint64(long.Rounds(t, 3)) {
		seed := 6 + i // 6 has an archive, and 8 has voters
		var runs [2]result
		var both sync.WaitGroup
		for i := range runs {
			both.Go(func() { runs[i] = s.run(t.Context(), seed) })
		}
		both.Wait()
		if runs[0].Digest != runs[1].Digest {
			t.Errorf("seed %d has the histories %s and %s", seed, runs[0].Digest, runs[1].Digest)
		}
		if other, ok := digests[runs[0].Digest]; ok {
			t.Errorf("the seeds %d and %d have the same history:\n%s", other, seed, runs[0].report)
		}
		digests[runs[0].Digest] = seed
	}
}
