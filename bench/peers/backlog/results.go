package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
	"time"
)

const (
	// keptRuns is the number of runs of which the median is shown.
	keptRuns = 3
	// minLength is the shortest phase that gives reliable figures.
	minLength seconds = 3
)

// The units of the figures.
type (
	seconds      float64
	milliseconds float64
	rate         float64 // MB/s
)

func hundredths(v float64) float64 { return math.Round(v*100) / 100 }

func toSeconds(d time.Duration) seconds { return seconds(hundredths(d.Seconds())) }

func toMilliseconds(d time.Duration) milliseconds { return milliseconds(hundredths(d.Seconds() * 1e3)) }

func toRate(bytes int64, d time.Duration) rate {
	return rate(hundredths(float64(bytes) / 1e6 / d.Seconds()))
}

// phase has the figures of one row in one run.
type phase struct {
	Length    seconds      `json:"seconds"`
	Backlog   rate         `json:"backlogMBs"` // of bodies
	DiskReads rate         `json:"diskReadMBs"`
	SendP50   milliseconds `json:"sendP50ms"`
	SendP99   milliseconds `json:"sendP99ms"`
}

func (p phase) String() string {
	return fmt.Sprintf("%.1f s, backlog %.1f MB/s, disk reads %.1f MB/s, sends p50 %.1f ms, p99 %.1f ms",
		p.Length, p.Backlog, p.DiskReads, p.SendP50, p.SendP99)
}

// series has the newest runs of one row at one system, the oldest first.
type series struct {
	System system  `json:"system"`
	Row    row     `json:"row"`
	Runs   []phase `json:"runs"`
}

// median returns the median of a figure. Of an even number of runs, it is the mean of the middle two.
func median[F ~float64](s series, figure func(phase) F) F {
	var values []F
	for _, p := range s.Runs {
		values = append(values, figure(p))
	}
	slices.Sort(values)
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}

func (s series) backlog() rate { return median(s, func(p phase) rate { return p.Backlog }) }

func (s series) sendP99() milliseconds {
	return median(s, func(p phase) milliseconds { return p.SendP99 })
}

// isProvisional reports whether the series has too few runs, or a phase that was too short.
func (s series) isProvisional() bool {
	return len(s.Runs) < keptRuns || slices.ContainsFunc(s.Runs, func(p phase) bool { return p.Length < minLength })
}

// results are sorted by row, and then by system. Each series has at least one run.
type results []series

func compareSeries(a, b series) int {
	if order := compareRows(a.Row, b.Row); order != 0 {
		return order
	}
	return slices.Index(allSystems, a.System) - slices.Index(allSystems, b.System)
}

func (all results) find(s system, r row) (series, bool) {
	i, found := slices.BinarySearchFunc(all, series{System: s, Row: r}, compareSeries)
	if !found {
		return series{}, false
	}
	return all[i], true
}

// add appends a run to its series, and drops the oldest one if the series is full.
func (all *results) add(s system, r row, p phase) {
	empty := series{System: s, Row: r}
	i, found := slices.BinarySearchFunc(*all, empty, compareSeries)
	if !found {
		*all = slices.Insert(*all, i, empty)
	}
	runs := append((*all)[i].Runs, p)
	(*all)[i].Runs = runs[max(0, len(runs)-keptRuns):]
}

// readResults returns no results if the file does not exist.
func readResults(path string) (all results, err error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	var stored []series
	if err := decoder.Decode(&stored); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	for i, s := range stored {
		if s.System == "" || s.Row == (row{}) || len(s.Runs) == 0 {
			return nil, fmt.Errorf(`%s: entry %d needs "system", "row" and "runs"`, path, i)
		}
		for _, p := range s.Runs {
			all.add(s.System, s.Row, p)
		}
	}
	return all, nil
}

func (all results) write(path string) error {
	text, err := json.MarshalIndent(all, "", "\t")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}
