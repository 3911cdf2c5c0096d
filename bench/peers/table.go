package main

import (
	"cmp"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
)

// The plots repeat these rows with other record sizes.
const (
	appendRow = "append, one writer"
	readRow   = "read 32 in order, first read, all bytes"
)

func (b *bench) singleAppends(size int) work {
	return b.appending(appends{size: size, batch: 1, writers: 1})
}

func (b *bench) wholeReads(size int) work {
	return b.filled(size, reads{n: pullSize, allBytes: true}.resident)
}

// table measures and prints the rows, and returns their results by name.
func (b *bench) table(out io.Writer) (map[string]result, error) {
	resident := func(r reads) work { return b.filled(tableSize, r.resident) }
	type row struct {
		name string
		work work
	}
	rows := []row{
		{appendRow, b.singleAppends(tableSize)},
		{"append, batches of 64", b.appending(appends{size: tableSize, batch: batchSize, writers: 1})},
		{"append durably, 64 writers", b.appending(appends{size: tableSize, batch: 1, writers: 64, durable: true})},
		{"read 32 in order, first read", resident(reads{n: pullSize})},
		{readRow, b.wholeReads(tableSize)},
		{"read 32 at random, first read", resident(reads{n: pullSize, random: true})},
		{"read 32 at random, second read", resident(reads{n: pullSize, random: true, second: true})},
		{"read 1 at random, first read", resident(reads{n: 1, random: true})},
		{"read 1 at random, second read", resident(reads{n: 1, random: true, second: true})},
		{"open a closed store", b.filled(tableSize, opening)},
		{"read 32 in order from disk", b.filled(tableSize, fromDisk)},
		{"3 replicas: consume a stream", b.replicated(b.records(tableSize)/2, clusterRun.stream)},
		{"3 replicas: take and acknowledge a job, 8 workers", b.replicated(b.records(tableSize)/16, clusterRun.jobs)},
	}
	rows = slices.DeleteFunc(rows, func(r row) bool { return !selects(b.rows, r.name) })
	results := map[string]result{}
	if len(rows) == 0 {
		return results, nil
	}
	fmt.Fprintf(out, "Time per record, job, read or open. Records of 1 KiB, logs of %d MiB, %s memory, ",
		b.logMiB, b.memory)
	fmt.Fprintf(out, "medians of %d rounds, %d cores, %s.\n\n", b.rounds, runtime.GOMAXPROCS(0), runtime.Version())
	fmt.Fprint(out, "| work |")
	for _, s := range subjects {
		fmt.Fprintf(out, " %s |", s.name)
	}
	fmt.Fprintf(out, " winner | warmlog / best peer |\n| --- |%s --- | ---: |\n",
		strings.Repeat(" ---: |", len(subjects)))
	for _, row := range rows {
		r, err := b.measure(row.work)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", row.name, err)
		}
		results[row.name] = r
		fmt.Fprintf(out, "| %s | %s | %s |\n", row.name, strings.Join(r.cells(), " | "), r.ratio())
	}
	return results, nil
}

// cells returns the median of each subject, and then the name of the winner. The floor does not compete.
func (r result) cells() []string {
	cells := slices.Repeat([]string{"–"}, len(r))
	var competitors []int
	for i, times := range r {
		if len(times) == 0 {
			continue
		}
		cells[i] = formatTime(quantile(times, 0.5))
		if subjects[i].name != floorName {
			competitors = append(competitors, i)
		}
	}
	if len(competitors) == 0 {
		return append(cells, "–")
	}
	winner := slices.MinFunc(competitors, func(i, j int) int { return cmp.Compare(quantile(r[i], 0.5), quantile(r[j], 0.5)) })
	cells[winner] = "**" + cells[winner] + "**"
	return append(cells, subjects[winner].name)
}

// ratio divides the time of warmlog by that of the peer with the lowest median, in each round. It returns the median
// and the range of these ratios.
func (r result) ratio() string {
	var own, peer []float64
	for i, times := range r {
		switch {
		case len(times) == 0 || subjects[i].name == floorName:
		case subjects[i].name == ownName:
			own = times
		case peer == nil || quantile(times, 0.5) < quantile(peer, 0.5):
			peer = times
		}
	}
	if own == nil || peer == nil {
		return "–"
	}
	ratios := make([]float64, len(own))
	for round := range ratios {
		ratios[round] = own[round] / peer[round]
	}
	return fmt.Sprintf("%.2f (%.2f–%.2f)", quantile(ratios, 0.5), slices.Min(ratios), slices.Max(ratios))
}

func formatTime(t float64) string {
	for _, unit := range []string{"ns", "µs", "ms"} {
		if t < 999.5 {
			return fmt.Sprintf("%.3g %s", t, unit)
		}
		t /= 1000
	}
	return fmt.Sprintf("%.3g s", t)
}
