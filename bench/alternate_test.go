package bench

import (
	"slices"
	"testing"
	"time"
)

// alternate runs an operation of the engine and its floor in alternating rounds. It reports the median time of
// each per operation, and the median of their ratios. ns/op is the engine's.
func alternate(b *testing.B, perOp int, engine, floor func(n int)) {
	b.Helper()
	rounds := repeats(21)
	n := max(b.N/rounds, 1)
	var engines, floors, ratios []float64
	perOperation := func(f func(int)) float64 {
		began := time.Now()
		f(n)
		return float64(time.Since(began).Nanoseconds()) / float64(n)
	}
	engine(n) // warm up pages, branch predictors and the capacity of the batch
	floor(n)
	b.ResetTimer()
	for range rounds {
		f := perOperation(floor)
		e := perOperation(engine)
		engines, floors, ratios = append(engines, e), append(floors, f), append(ratios, e/f)
	}
	b.StopTimer()
	b.ReportMetric(median(engines), "ns/op")
	b.ReportMetric(median(floors), "floor-ns/op")
	b.ReportMetric(median(ratios), "x-floor")
	if perOp > 1 {
		b.ReportMetric(median(engines)/float64(perOp), "ns/msg")
	}
}

// namedFloor is a floor with the name of its metric.
type namedFloor struct {
	name string
	run  func(n int)
}

// compare is like alternate, but has several floors.
func compare(b *testing.B, engine func(n int), floors ...namedFloor) {
	b.Helper()
	rounds := repeats(11)
	n := max(b.N/rounds, 1)
	perOperation := func(f func(int)) float64 {
		began := time.Now()
		f(n)
		return float64(time.Since(began).Nanoseconds()) / float64(n)
	}
	var own []float64
	times, ratios := make([][]float64, len(floors)), make([][]float64, len(floors))
	b.ResetTimer()
	for range rounds {
		e := perOperation(engine)
		own = append(own, e)
		for i, f := range floors {
			t := perOperation(f.run)
			times[i], ratios[i] = append(times[i], t), append(ratios[i], e/t)
		}
	}
	b.StopTimer()
	b.ReportMetric(median(own), "ns/op")
	for i, f := range floors {
		b.ReportMetric(median(times[i]), f.name+"-ns/op")
		b.ReportMetric(median(ratios[i]), "x-"+f.name)
	}
}

func median(v []float64) float64 {
	slices.Sort(v)
	return v[len(v)/2]
}

// inTurns is like alternate for work that needs preparation. Both functions do ops operations, and return their time.
func inTurns(b *testing.B, ops int, engine, floor func() time.Duration) {
	rounds := repeats(11)
	var engines, floors, ratios []float64
	for range rounds {
		e, f := float64(engine())/float64(ops), float64(floor())/float64(ops)
		engines, floors, ratios = append(engines, e), append(floors, f), append(ratios, e/f)
	}
	b.ReportMetric(median(engines), "ns/op")
	b.ReportMetric(median(floors), "floor-ns/op")
	b.ReportMetric(median(ratios), "x-floor")
}

func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

// scaled returns a size, a count or a duration. With -short it is 16 times smaller.
func scaled[T int | ~int64](n T) T {
	if testing.Short() {
		return max(n/16, 1)
	}
	return n
}

// repeats returns a number of rounds. With -short, which only checks that the benchmarks run, it is 1.
func repeats(n int) int {
	if testing.Short() {
		return 1
	}
	return n
}
