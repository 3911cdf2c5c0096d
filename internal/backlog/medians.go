package backlog

import (
	"slices"
	"testing"
)

// Figures are the results of one run, by unit.
type Figures map[string]float64

// ReportMedians calls run five times, or once with -short, and reports the median of each figure instead of ns/op.
func ReportMedians(b *testing.B, run func() Figures) {
	runs := 5
	if testing.Short() {
		runs = 1
	}
	series := map[string][]float64{}
	for range runs {
		for unit, value := range run() {
			series[unit] = append(series[unit], value)
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, values := range series {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}
}
