package main

import (
	"fmt"
	"io"
	"runtime"

	"github.com/warmlog/warmlog/bench/peers/internal/svg"
)

// A race is one load on one storage, with the medians of each subject that has run it.
type race struct {
	storage string
	load    load
	entries []entry
}

type entry struct {
	subject string
	sample
}

func (r race) name() string { return fmt.Sprintf("%s, %s", r.storage, r.load) }

// add enters a subject with the median of each figure, if one of its samples is of this load.
func (r *race) add(subject string, samples []sample) {
	var rate, p50, p99, processor []float64
	for _, s := range samples {
		if s.load == r.load {
			rate, processor = append(rate, s.rate), append(processor, s.processor)
			p50, p99 = append(p50, s.p50), append(p99, s.p99)
		}
	}
	if len(rate) > 0 {
		medians := sample{r.load, quantile(rate, 0.5), quantile(p50, 0.5), quantile(p99, 0.5), quantile(processor, 0.5)}
		r.entries = append(r.entries, entry{subject, medians})
	}
}

// fastest returns the highest rate of the subjects that match, or 0.
func (r race) fastest(matches func(subject string) bool) (rate float64) {
	for _, e := range r.entries {
		if matches(e.subject) {
			rate = max(rate, e.rate)
		}
	}
	return rate
}

func isPeer(subject string) bool  { return subject != ownName && subject != floorName }
func isFloor(subject string) bool { return subject == floorName }

func (b *bench) printDurableHead(out io.Writer) {
	fmt.Fprintf(out, "Appends that two of three replicas have synced. Medians of %d rounds of %v, %d cores, %s.",
		b.rounds, b.period, runtime.GOMAXPROCS(0), runtime.Version())
	if b.delay > 0 {
		fmt.Fprintf(out, " A round trip between the nodes takes %v more.", b.delay)
	}
	fmt.Fprint(out, "\n\n| load | subject | appends a second | p50 | p99 | processor time |")
	fmt.Fprintln(out, " of the best peer | of the floor |\n| --- | --- | ---: | ---: | ---: | ---: | ---: | ---: |")
}

func (r race) print(out io.Writer) {
	for _, e := range r.entries {
		fmt.Fprintf(out, "| %s | %s | %s | %s | %s | %s | %s | %s |\n", r.name(), e.subject, svg.Thousands(e.rate),
			formatTime(e.p50), formatTime(e.p99), formatTime(e.processor),
			multiple(e.rate, r.fastest(isPeer)), multiple(e.rate, r.fastest(isFloor)))
	}
}

func multiple(rate, other float64) string {
	if other == 0 {
		return "–"
	}
	return fmt.Sprintf("%.2f", rate/other)
}
