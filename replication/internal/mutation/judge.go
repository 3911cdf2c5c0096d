package main

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"time"

	"github.com/warmlog/warmlog/replication/internal/mutation/active"
	"github.com/warmlog/warmlog/replication/internal/sim"
)

// The jobs of a child process, which is this program with the mutants in its core.
const (
	probeJob = "probe"
	judgeJob = "judge"
)

// patience is the time after which a test or a history counts as an endless loop.
const patience = 10 * time.Second

// judge runs the tests of the core and the histories with one mutant at a time.
type judge struct {
	tests, program string     // paths
	seeds          [][]uint64 // of the histories that reach each mutant, by its number
}

// newJudge builds the programs in a directory, and runs them without a mutant.
func newJudge(dir string, sources map[string]string, mutants int) (*judge, error) {
	overlay, err := writeOverlay(dir, sources)
	if err != nil {
		return nil, err
	}
	j := &judge{tests: filepath.Join(dir, "core.test"), program: filepath.Join(dir, "mutation")}
	for _, c := range []*exec.Cmd{
		exec.Command("go", "test", "-c", "-vet=off", "-overlay", overlay, "-o", j.tests, "./"+coreDir),
		exec.Command("go", "build", "-overlay", overlay, "-o", j.program, "./"+ownDir),
		exec.Command(j.tests),
	} {
		if out, err := c.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("%s: %w: %s", c, err, out)
		}
	}
	c := exec.Command(j.program, "-child", probeJob, "-pool", strconv.Itoa(*pool),
		"-histories", strconv.Itoa(*histories), strconv.Itoa(mutants))
	c.Stderr = os.Stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("the histories without a mutant: %w", err)
	}
	return j, json.Unmarshal(out, &j.seeds)
}

// writeOverlay writes the sources and a file for go's -overlay, and returns the path of that file.
func writeOverlay(dir string, sources map[string]string) (string, error) {
	replace := map[string]string{}
	for path, text := range sources {
		replace[path] = filepath.Join(dir, filepath.Base(path))
		if err := os.WriteFile(replace[path], []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	text, err := json.Marshal(struct{ Replace map[string]string }{replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, text, 0o600)
}

// judge gives each mutant its result.
func (j *judge) judge(mutants []*mutant, known survivors) {
	work := make(chan *mutant)
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for m := range work {
				if m.result = j.try(m); m.result == unclassified {
					m.result = known.classOf(m)
				}
				if *verbose || m.result == unclassified {
					fmt.Printf("%s\t%v\t%d histories\n", m.result, m, len(j.seeds[m.number]))
				}
			}
		})
	}
	for _, m := range mutants {
		work <- m
	}
	close(work)
	workers.Wait()
}

func (j *judge) try(m *mutant) result {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	env := append(os.Environ(), "GOMAXPROCS=1", "GOGC=400", fmt.Sprintf("%s=%d", active.Variable, m.number))
	tests := exec.CommandContext(ctx, j.tests, "-test.failfast")
	if tests.Env = env; tests.Run() != nil {
		return byTest
	}
	seeds, _ := json.Marshal(j.seeds[m.number]) // numbers cannot fail
	program := exec.Command(j.program, "-child", judgeJob)
	if program.Env, program.Stdin = env, bytes.NewReader(seeds); program.Run() != nil {
		return byHistory
	}
	return unclassified
}

// probe prints the seeds of the first histories that reach each mutant. Its argument is the number of mutants.
func probe() error {
	mutants, err := strconv.Atoi(flag.Arg(0))
	if err != nil {
		return err
	}
	seeds := make([][]uint64, mutants+1)
	active.Reached = make([]bool, mutants+1)
	for seed := uint64(1); seed <= uint64(*pool); seed++ {
		clear(active.Reached)
		if _, err := sim.Run(seed, nil); err != nil {
			return fmt.Errorf("seed %d: %w", seed, err)
		}
		for number, reached := range active.Reached {
			if reached && len(seeds[number]) < *histories {
				seeds[number] = append(seeds[number], seed)
			}
		}
	}
	return json.NewEncoder(os.Stdout).Encode(seeds)
}

// runHistories runs the histories whose seeds it reads.
func runHistories() error {
	var seeds []uint64
	if err := json.NewDecoder(os.Stdin).Decode(&seeds); err != nil {
		return err
	}
	watchdog := time.AfterFunc(patience, func() { panic("a history does not end") })
	for _, seed := range seeds {
		watchdog.Reset(patience)
		if _, err := sim.Run(seed, nil); err != nil {
			return fmt.Errorf("seed %d: %w", seed, err)
		}
	}
	return nil
}
