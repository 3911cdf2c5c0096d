// Mutation shows which mistakes in package core its tests and the simulator miss. Run it in the root of the module:
//
//	go run ./replication/internal/mutation
//
// The tool gremlins lists the mutants of operators. This program adds those that drop a condition or a statement, or
// swap min and max. It builds the tests once, with all mutants behind a switch. A mutant is killed if a test of the
// core or a history fails. A history that does not reach the mutant is skipped.
//
// The file survivors.txt tells why the known survivors are harmless. The program prints the others, and then fails.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
)

const (
	coreDir = "replication/internal/core"
	ownDir  = "replication/internal/mutation"
)

var (
	pool      = flag.Int("pool", 12_500, "the number of histories from which those for a mutant are chosen")
	histories = flag.Int("histories", 500, "the most histories that run with one mutant")
	only      = flag.String("only", "", "judge only the mutants whose description matches this regular expression")
	unknown   = flag.Bool("unknown", false, "skip the mutants that survivors.txt lists")
	verbose   = flag.Bool("v", false, "print each mutant with its result")
	child     = flag.String("child", "", "for the program itself: "+probeJob+" or "+judgeJob)
)

func main() {
	flag.Parse()
	run := judgeAll
	switch *child {
	case probeJob:
		run = probe
	case judgeJob:
		run = runHistories
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func judgeAll() error {
	wanted, err := regexp.Compile(*only)
	if err != nil {
		return fmt.Errorf("-only: %w", err)
	}
	known, err := readSurvivors()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "mutation")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	listed, err := listWithGremlins(dir)
	if err != nil {
		return err
	}
	mutants, sources, err := mutate(listed)
	if err != nil {
		return err
	}
	fmt.Printf("gremlins lists %d mutants; %d of them do not compile, or change a named constant\n",
		listed.count, listed.count-listed.used)
	j, err := newJudge(dir, sources, len(mutants))
	if err != nil {
		return err
	}
	mutants = slices.DeleteFunc(mutants, func(m *mutant) bool {
		return !wanted.MatchString(m.String()) || *unknown && known.classOf(m) != unclassified
	})
	j.judge(mutants, known)
	if report(mutants) > 0 {
		return errors.New("kill each unclassified survivor with a test, or add it to " + ownDir + "/survivors.txt")
	}
	return nil
}

// report prints the counts, and returns the number of unclassified survivors.
func report(mutants []*mutant) int {
	type count struct{ gremlins, added int }
	counts := map[result]count{}
	for _, m := range mutants {
		c := counts[m.result]
		if m.listed {
			c.gremlins++
		} else {
			c.added++
		}
		counts[m.result] = c
	}
	fmt.Printf("%8s %8s\n", "gremlins", "added")
	for _, r := range slices.Concat([]result{byTest, byHistory}, classes, []result{unclassified}) {
		fmt.Printf("%8d %8d  %s\n", counts[r].gremlins, counts[r].added, r)
	}
	return counts[unclassified].gremlins + counts[unclassified].added
}
