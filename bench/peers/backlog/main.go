// Backlog compares warmlog, Kafka, JetStream and RocketMQ when a stopped group returns. It measures how fast the group
// reads its backlog from a cloud volume, and how long sends take at that time. ../README.md has the method.
//
// Each run has a process, a network namespace, a volume and a memory limit of its own, and removes them when it ends.
// The results of all systems are stored in the checkout, so that one system can be measured again without the others.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/warmlog/warmlog/internal/testing/fixtures"
)

// The files that show the stored results, from the root of the checkout.
const (
	resultsFile = "bench/peers/backlog/results.json"
	chartFile   = "bench/peers/backlog/chart.svg"
	pageFile    = "docs/performance.md"
)

// comparison is the work that the flags ask for.
type comparison struct {
	checkout  string
	systems   []system
	rows      []row
	runs      int
	save      bool
	writeback bool
	oneFill   bool
}

func main() {
	log.SetFlags(0)
	becomeChild()
	c := comparison{checkout: fixtures.Checkout()}
	systems := flag.String("systems", defaultSystems, "`names` of the systems to measure; others keep their results")
	rows := flag.String("rows", defaultRows, "`rows` to measure, each as LAGGING/TOPICS:BODY, with the body in bytes")
	flag.IntVar(&c.runs, "runs", keptRuns, "number of runs; each replaces the oldest stored one, and 0 only redraws")
	flag.BoolVar(&c.save, "save", true, "update "+resultsFile+", the chart and "+pageFile)
	flag.BoolVar(&c.writeback, "writeback", true, "start the writeback of Kafka's and JetStream's files every second")
	flag.BoolVar(&c.oneFill, "one-fill", false, "let the runs of a system share one log, which saves most of the time")
	flag.Parse()

	ctx, stop := interruptible()
	err := c.parse(*systems, *rows, flag.Args())
	if err == nil {
		err = c.run(ctx, os.Stdout)
	}
	stop()
	if err != nil {
		log.Fatal("backlog: ", err)
	}
}

// interruptible returns a context that ends with a signal, so that the process can clean up before it exits.
func interruptible() (context.Context, context.CancelFunc) {
	// Otherwise a log line would end the process at once if the reader of its output has exited.
	signal.Ignore(syscall.SIGPIPE)
	return signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
}

// parse sets the systems and rows, and checks the other flags.
func (c *comparison) parse(systems, rows string, arguments []string) (err error) {
	if c.systems, err = parseSystems(systems); err != nil {
		return fmt.Errorf("-systems: %w", err)
	}
	if c.rows, err = parseRows(rows); err != nil {
		return fmt.Errorf("-rows: %w", err)
	}
	switch {
	case len(arguments) > 0:
		return fmt.Errorf("unexpected argument %q: -h lists the flags", arguments[0])
	case c.runs < 0:
		return fmt.Errorf("-runs is %d, but must be at least 0", c.runs)
	case c.save && !c.writeback:
		return errors.New("-writeback=false needs -save=false, because all stored results must have the same method")
	}
	return nil
}

// run measures, and prints the table. After a failure, the runs that were complete remain stored.
func (c *comparison) run(ctx context.Context, out io.Writer) (err error) {
	var all results
	if c.save {
		if all, err = readResults(filepath.Join(c.checkout, resultsFile)); err != nil {
			return err
		}
	}
	if c.runs > 0 {
		err = c.measure(ctx, &all)
	} else {
		err = c.publish(all)
	}
	if err != nil {
		return err
	}
	_, err = io.WriteString(out, all.table())
	return err
}

// measure adds the runs to the results. The systems take turns, so that a change of the machine's speed affects all.
func (c *comparison) measure(ctx context.Context, all *results) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("the volume, the memory limit and the network namespace need root")
	}
	dir, err := os.MkdirTemp("", "warmlog-backlog-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	built, err := buildPrograms(ctx, c.checkout, dir, c.systems)
	if err != nil {
		return err
	}
	free, err := availableMemory()
	if err != nil {
		return err
	}
	fills, passes := c.runs, 1
	if c.oneFill {
		fills, passes = 1, c.runs
	}
	for range fills {
		for _, rows := range byFill(c.rows) {
			rows := slices.Repeat(rows, passes)
			for _, s := range c.systems {
				if need := s.driver().memoryNeed(rows[0].shape); need > free {
					log.Printf("%s: skipping %s, which need %d MB of memory, but only %d MB are free",
						s, rows[0].shape, need/1e6, free/1e6)
					continue
				}
				phases, err := runIsolated(ctx, job{s, rows, built, dir, c.writeback})
				if err != nil {
					return fmt.Errorf("%s with %s: %w", s, rows[0].shape, err)
				}
				for i, p := range phases {
					all.add(s, rows[i], p)
				}
				if err := c.publish(*all); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// publish stores the results, and updates the chart and the table in the manual.
func (c *comparison) publish(all results) error {
	if !c.save {
		return nil
	}
	return errors.Join(
		all.write(filepath.Join(c.checkout, resultsFile)),
		os.WriteFile(filepath.Join(c.checkout, chartFile), []byte(all.chart()), 0o644),
		updatePage(filepath.Join(c.checkout, pageFile), all.table()),
	)
}
