package sim_test

import (
	"bytes"
	"flag"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/replication/internal/sim"
)

// defaultHistories take about three seconds of processor time.
const defaultHistories = 2500

var (
	histories = flag.Uint64("sim.histories", defaultHistories, "the number of histories of TestHistories")
	first     = flag.Uint64("sim.seed", 1, "the seed of the first history")
	trace     = flag.Bool("sim.trace", false, "run only that history, and print its steps")
	failures  = flag.Int64("sim.failures", 1, "stop after this number of failed histories")
)

// Each history keeps the rules of package sim.
func TestHistories(t *testing.T) {
	if *trace {
		if _, err := sim.Run(*first, os.Stdout); err != nil {
			t.Fatal(err)
		}
		return
	}
	if testing.Short() {
		runHistories(t, *first, *histories/10)
		return
	}
	runHistories(t, *first, *histories)
}

// manyHistories is enough to break a rule without any one of the guards. See TestPlantedBugs.
const manyHistories = 10_000

// The histories after those of TestHistories keep the rules, too.
func TestManyHistories(t *testing.T) {
	long.Full(t)
	runHistories(t, *first+*histories, manyHistories)
}

// runHistories runs the histories of count consecutive seeds.
func runHistories(t *testing.T, seed, count uint64) {
	var next atomic.Uint64
	var failed atomic.Int64
	var mu sync.Mutex
	var all sim.Totals
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for i := next.Add(1) - 1; i < count && failed.Load() < *failures; i = next.Add(1) - 1 {
				totals, err := sim.Run(seed+i, nil)
				if err != nil {
					failed.Add(1)
					t.Errorf("-sim.trace -sim.seed %d: %v", seed+i, err)
				}
				mu.Lock()
				all.Add(totals)
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	t.Logf("%+v", all)
	if t.Failed() {
		return
	}
	if all.Confirmed < all.Histories || all.Unaided < all.Histories/2 {
		t.Error("the histories are too poor to show anything")
	}
	for _, state := range sim.RareStates {
		if all.Reached[state] < all.Histories/500 {
			t.Errorf("only %d histories reach the state %q", all.Reached[state], state)
		}
	}
}

func TestSeedRepeatsHistory(t *testing.T) {
	for seed := range uint64(10) {
		var one, other bytes.Buffer
		_, _ = sim.Run(seed, &one)
		_, _ = sim.Run(seed, &other)
		if one.Len() == 0 || !bytes.Equal(one.Bytes(), other.Bytes()) {
			t.Errorf("seed %d: traces of %d and %d bytes differ", seed, one.Len(), other.Len())
		}
	}
}
