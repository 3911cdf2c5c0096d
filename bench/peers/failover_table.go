package main

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"strconv"
	"syscall"
)

var faults = []fault{
	{"pause after a follower is killed", plainFollower, syscall.SIGKILL},
	{"pause after a follower hangs", plainFollower, syscall.SIGSTOP},
	{"pause after a coordinating follower is killed", coordinatingFollower, syscall.SIGKILL},
	{"pause after a coordinating follower hangs", coordinatingFollower, syscall.SIGSTOP},
	{"pause after the leader is killed", theLeader, syscall.SIGKILL},
	{"pause after the leader hangs", theLeader, syscall.SIGSTOP},
	{"pause after SIGTERM to the leader", theLeader, syscall.SIGTERM},
	{"the disk of the leader fails", theLeader, diskFailure},
}

// faultTable measures the selected faults, and prints a row for each of them and each subject.
func (b *bench) faultTable(out io.Writer) error {
	selected := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool {
		needsRoot := f.signal == diskFailure // so only -rows selects it
		return !selects(b.rows, f.name) || needsRoot && b.rows == nil
	})
	if !b.pauses || len(selected) == 0 {
		return nil
	}
	fmt.Fprintf(out, "\nLongest pause of each round, and appends of all rounds. %d processes, %d writers, ",
		replicas, manyWriters)
	fmt.Fprintf(out, "%d rounds, %d cores, %s.\n\n", b.rounds, runtime.GOMAXPROCS(0), runtime.Version())
	fmt.Fprintln(out, "| event | subject | median | maximum | failed | acknowledged | lost | leader coordinated |")
	fmt.Fprintln(out, "| --- | --- | ---: | ---: | ---: | ---: | ---: | ---: |")
	for _, f := range selected {
		results, err := alternate(b, subjects, b.outages(f))
		if err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		for i, rounds := range results {
			if len(rounds) > 0 {
				fmt.Fprintf(out, "| %s | %s | %s |\n", f.name, subjects[i].name, f.cells(rounds))
			}
		}
	}
	return nil
}

// cells sums up the rounds of one subject.
func (f fault) cells(rounds []outage) string {
	var pauses []float64
	var failed, acknowledged, lost, coordinated int
	for _, o := range rounds {
		pauses = append(pauses, float64(o.pause))
		failed += o.failed
		acknowledged += o.acknowledged
		lost += o.lost
		if o.leader == o.coordinator {
			coordinated++
		}
	}
	failures := strconv.Itoa(failed)
	if f.target == theLeader {
		failures = "–" // The writers end with the leader, so a count would omit their appends.
	}
	return fmt.Sprintf("%s | %s | %s | %d | %d | %d of %d", formatTime(quantile(pauses, 0.5)),
		formatTime(slices.Max(pauses)), failures, acknowledged, lost, coordinated, len(rounds))
}
