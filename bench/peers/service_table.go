package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"runtime"
	"slices"

	"github.com/warmlog/warmlog/bench/peers/internal/svg"
)

const (
	handWiredName = "warmlog, wired by hand"
	clearTextName = "warmlog without a secret"
	jetName       = "JetStream"
)

var serviceSubjects = []subject{
	{name: ownName, openService: openWarmlogService, openTable: openWarmlogTable},
	{name: clearTextName, openService: openWarmlogService},
	{name: handWiredName, openService: openHandWiredService},
	{name: jetName, openService: openJetService, openTable: openJetTable},
}

// measureService prints the table that -service names.
func (b *bench) measureService(out io.Writer) error {
	if b.period <= 0 || b.jobs < 1 || b.kills < 1 || b.keys < 1 {
		return errors.New("-period, -jobs, -kills and -keys must be positive")
	}
	switch b.service {
	case "appends":
		return b.rateTable(out, fmt.Sprintf("Appends of 1 KiB, for %v in each round", b.period), b.appendRates)
	case "jobs":
		return b.rateTable(out, "Jobs of 1 KiB, with workers in all processes", b.jobRates)
	case "tables":
		return b.rateTable(out, fmt.Sprintf("A table of %d keys with values of 1 KiB", b.keys), b.tableRates)
	case "kills":
		return b.killTable(out)
	default:
		return fmt.Errorf("-service is %q, must be appends, jobs, tables or kills", b.service)
	}
}

// withService calls measure with a new cluster that is whole, and with its leader. If another process leads afterwards,
// the figures are not those of the roles that they name. Then withService starts again.
func (b *bench) withService(s subject, plan servicePlan, measure func(g *processGroup, leader int) error) error {
	for attempt := 1; ; attempt++ {
		err := b.onLocalDisk(func(d disks) error {
			g := newProcessGroup(clusterLimit)
			defer g.close()
			if err := g.start(replicaPlace{Subject: s.name, Service: &plan}, d); err != nil {
				return err
			}
			before, err := g.awaitRoles()
			if err != nil {
				return err
			}
			failure := measure(g, before.leader)
			after, err := g.awaitRoles()
			if err == nil && after.leader != before.leader {
				err = errRolesChanged
			}
			return errors.Join(failure, err)
		})
		if !errors.Is(err, errRolesChanged) || attempt == maxAttempts {
			return err
		}
		log.Printf("%s: %v; starting another cluster", s.name, err)
	}
}

// awaitRecords waits until each replica has exactly a number of records.
func (g *processGroup) awaitRecords(records int) error {
	return retry(g.ctx, func() error {
		for i := range replicas {
			a, err := g.ask(i, countRecords)
			if err != nil {
				return err
			}
			if a.Count != records {
				return fmt.Errorf("replica %d has %d of %d records", i, a.Count, records)
			}
		}
		return nil
	})
}

// A rateRow names a row of a table of rates. The rows of one work compete.
type rateRow struct{ work, subject, how string }

// A rate is the figure of a row in one round.
type rate struct {
	rateRow
	perSecond float64
}

func (b *bench) rateTable(out io.Writer, title string, round func(subject) ([]rate, error)) error {
	bySubject, err := alternate(b, serviceSubjects, round)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%s. %d processes, medians of %d rounds, %d cores, %s.\n\n",
		title, replicas, b.rounds, runtime.GOMAXPROCS(0), runtime.Version())
	printRates(out, slices.Concat(bySubject...))
	return nil
}

// printRates prints the median and the range of each row. It divides the median by that of the first row of the same
// work, and by the best one of JetStream.
func printRates(out io.Writer, rates []rate) {
	var works []string
	rows, rounds := map[string][]rateRow{}, map[rateRow][]float64{}
	for _, r := range rates {
		if rows[r.work] == nil {
			works = append(works, r.work)
		}
		if rounds[r.rateRow] == nil {
			rows[r.work] = append(rows[r.work], r.rateRow)
		}
		rounds[r.rateRow] = append(rounds[r.rateRow], r.perSecond)
	}
	median := func(row rateRow) float64 { return quantile(rounds[row], 0.5) }
	fmt.Fprintln(out, "| work | subject | how | a second | range | of the first row | of JetStream's best |")
	fmt.Fprintln(out, "| --- | --- | --- | ---: | ---: | ---: | ---: |")
	for _, work := range works {
		var peer float64
		for _, row := range rows[work] {
			if row.subject == jetName {
				peer = max(peer, median(row))
			}
		}
		for _, row := range rows[work] {
			fmt.Fprintf(out, "| %s | %s | %s | %s | %s–%s | %s | %s |\n", work, row.subject, row.how,
				svg.Thousands(median(row)),
				svg.Thousands(slices.Min(rounds[row])), svg.Thousands(slices.Max(rounds[row])),
				multiple(median(row), median(rows[work][0])), multiple(median(row), peer))
		}
	}
}
