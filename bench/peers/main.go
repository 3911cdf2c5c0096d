// Command peers runs the same work on warmlog and on other Go stores. It prints a table and writes plots.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"regexp"
	"runtime"
	"slices"
	"time"
)

const tableSize = 1 << 10 // bytes of a record in the table

type bench struct {
	logMiB, rounds     int
	appendTime         time.Duration
	dir, plots, format string
	memory             memory
	pauses             bool           // the table of faults follows the first one
	settle, watch      time.Duration  // for which the writers work before a fault, and after that of a follower
	rest               time.Duration  // of a writer between two appends at most, in the rounds of faults
	load               time.Duration  // of the check with full load
	durable            bool           // compare durable appends with three replicas, instead of all other work
	period, delay      time.Duration  // of each load in that comparison, and of a round trip between warmlog's nodes
	service            string         // the only table to measure, if it is not empty
	jobs, kills, keys  int            // in the tables of a service
	rows, stores       *regexp.Regexp // nil: all

	fixtures      map[fixtureKey]*fixture
	volumeProgram string // empty until it is built
}

func main() {
	becomeReplica()
	b := bench{memory: warm}
	flag.IntVar(&b.logMiB, "log", 64, "size of each log in `MiB`")
	flag.IntVar(&b.rounds, "rounds", 5, "number of rounds")
	flag.DurationVar(&b.appendTime, "append-time", 150*time.Millisecond, "limit for a subject's appends in a round")
	flag.StringVar(&b.dir, "dir", os.TempDir(), "`directory` for the stores, on a disk")
	flag.StringVar(&b.plots, "plots", ".", "`directory` for the plots; empty: the table only")
	flag.StringVar(&b.format, "format", "svg", "format of the plots: svg or png")
	flag.Var(&b.memory, "memory", "`state` of the free memory before appends: warm, idle or cold")
	flag.BoolVar(&b.pauses, "pauses", true, "measure the pauses after faults, which takes two minutes for each round")
	flag.DurationVar(&b.settle, "settle", defaultSettle, "shortest time for which the writers work before a fault")
	flag.DurationVar(&b.rest, "rest", defaultRest, "longest rest of a writer between two appends, around a fault")
	flag.DurationVar(&b.load, "load", 10*time.Minute, "duration of the row \"check: full load\"")
	flag.DurationVar(&b.watch, "watch", defaultWatch, "shortest time for which appends go on after a follower's fault")
	flag.BoolVar(&b.durable, "durable", false, "compare only appends that two of three replicas have synced")
	flag.DurationVar(&b.period, "period", time.Second, "with -durable or -service: time for each load in a round")
	flag.DurationVar(&b.delay, "delay", 0, "with -durable: measure only warmlog, with this round trip between nodes")
	flag.StringVar(&b.service, "service", "", "only this `work` of three processes: appends, jobs, tables or kills")
	flag.IntVar(&b.jobs, "jobs", 20_000, "with -service jobs: number of jobs in a round; a fifth if ordered")
	flag.IntVar(&b.kills, "kills", 100, "with -service kills: number of kills")
	flag.IntVar(&b.keys, "keys", 10_000, "with -service tables: number of keys")
	flag.Func("rows", "measure only the rows that match a `regexp`, and draw no plots", compile(&b.rows))
	flag.Func("stores", "measure only the subjects that match a `regexp`, and draw no plots", compile(&b.stores))
	flag.Parse()
	if err := b.run(os.Stdout); err != nil {
		log.Fatal(err)
	}
}

// compile returns the function of a flag that sets a regular expression.
func compile(to **regexp.Regexp) func(string) error {
	return func(text string) (err error) {
		*to, err = regexp.Compile(text)
		return err
	}
}

func selects(r *regexp.Regexp, name string) bool { return r == nil || r.MatchString(name) }

func (b *bench) run(out io.Writer) (err error) {
	if b.logMiB < 1 || b.rounds < 1 {
		return errors.New("-log and -rounds must be at least 1")
	}
	if b.delay != 0 && !b.durable {
		return errors.New("-delay needs -durable")
	}
	if b.dir, err = os.MkdirTemp(b.dir, "peers"); err != nil {
		return err
	}
	defer os.RemoveAll(b.dir)
	if b.durable {
		return b.compareDurable(out)
	}
	if b.service != "" {
		return b.measureService(out)
	}
	b.fixtures = map[fixtureKey]*fixture{}
	rows, err := b.table(out)
	if err == nil {
		err = b.faultTable(out)
	}
	if err == nil {
		err = b.checkTable(out)
	}
	if err != nil || !b.draws() {
		return err
	}
	return b.draw(rows)
}

// draws reports whether the run writes plots. Those of a selection would replace the complete ones.
func (b *bench) draws() bool { return b.plots != "" && b.rows == nil && b.stores == nil }

// records returns the length of a log, in whole batches. To bound the run time, small records do not make it longer.
func (b *bench) records(size int) int {
	return max(1, b.logMiB<<20/max(size, tableSize)/batchSize) * batchSize
}

// work runs one round of a subject. It returns times in ns, or none if the subject cannot do the work.
type work func(subject) ([]float64, error)

func per(d time.Duration, n int) []float64 { return []float64{float64(d) / float64(n)} }

// A result has the times of all rounds in their order, for each of the subjects.
type result [][]float64

func quantile(values []float64, q float64) float64 {
	return slices.Sorted(slices.Values(values))[int(q*float64(len(values)))]
}

func (b *bench) measure(w work) (result, error) { return alternate(b, subjects, w) }

// alternate lets the subjects take turns, so that a change of the machine's speed affects all of them.
func alternate[T float64 | outage | sample | rate](
	b *bench, subjects []subject, w func(subject) ([]T, error),
) ([][]T, error) {
	r := make([][]T, len(subjects))
	for round := range b.rounds {
		for turn := range subjects {
			i := (round + turn) % len(subjects)
			if !selects(b.stores, subjects[i].name) {
				continue
			}
			runtime.GC()
			values, err := w(subjects[i])
			if err != nil {
				return nil, fmt.Errorf("%s: %w", subjects[i].name, err)
			}
			r[i] = append(r[i], values...)
		}
	}
	return r, nil
}
