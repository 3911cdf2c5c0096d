package endtoend

import (
	"flag"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/backlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

var (
	roundsFlag = flag.Uint("traffic.rounds", 0, "turns of each broker in a row; 0: three, or one with -short")
	phaseFlag  = flag.Duration("traffic.phase", 0, "measured time of a turn; 0: 2.5s, or 20ms with -short")
)

func rounds() int {
	switch {
	case *roundsFlag > 0:
		return int(*roundsFlag)
	case testing.Short():
		return 1
	}
	return 3
}

func phase() time.Duration {
	switch {
	case *phaseFlag > 0:
		return *phaseFlag
	case testing.Short():
		return 20 * time.Millisecond
	}
	return 2500 * time.Millisecond
}

// row is a load, and the settings of the brokers that get it.
type row struct {
	name string
	load
	flushed bool
	pair    bool // the master waits for a slave
}

var rows = []row{
	{name: "sends", load: load{queues: 8, sendsOnly: true}},
	{name: "queues=8", load: load{queues: 8}},
	{name: "queues=1000", load: load{queues: 1000}},
	{name: "Flushed", load: load{queues: 8}, flushed: true},
	{name: "pair", load: load{queues: 8}, pair: true},
	{name: "rate=5000", load: load{queues: 8, rate: 5000}},
}

// Compare runs each row as a sub-benchmark, in which warmlog serve, the floor and the peers take turns.
func Compare(b *testing.B, peers ...Contender) {
	// The brokers must not register with the user's cluster. Setenv restores the variable afterwards.
	b.Setenv("NAMESRV_ADDR", "")
	storetest.Must(b, os.Unsetenv("NAMESRV_ADDR"))
	contenders := slices.Concat([]Contender{warmlog(b), floor(b)}, peers)
	for _, r := range rows {
		b.Run(r.name, func(b *testing.B) { r.compare(b, contenders) })
	}
}

// compare reports figures of all turns together. A median would hide work that only some turns have, such as
// checkpoints.
func (r row) compare(b *testing.B, contenders []Contender) {
	servers := make([]*server, len(contenders))
	for i, c := range contenders {
		servers[i] = startServer(b, c, r)
	}
	totals := make([]sample, len(servers))
	for round := range rounds() {
		costs := make([]float64, len(servers))
		for i, s := range servers {
			turn := s.turn(b, s.load, phase()/5, phase())
			totals[i].add(turn)
			costs[i] = turn.cost()
		}
		if testing.Verbose() {
			b.Logf("round %d: cpu-us/msg of warmlog, the floor and the peers: %.1f", round+1, costs)
		}
	}
	b.ReportMetric(0, "ns/op")
	totals[0].report(b, "")
	for i := 1; i < len(totals); i++ {
		totals[i].report(b, contenders[i].Name+"-")
		b.ReportMetric(totals[0].cost()/totals[i].cost(), "x-"+contenders[i].Name)
	}
}

// cost returns the processor time for each message, in µs.
func (s sample) cost() float64 { return s.processor.Seconds() * 1e6 / float64(s.messages) }

func (s sample) report(b *testing.B, prefix string) {
	b.ReportMetric(float64(s.messages)/s.elapsed.Seconds(), prefix+"msg/s")
	b.ReportMetric(s.cost(), prefix+"cpu-us/msg")
	for unit, times := range map[string][]time.Duration{"send-p99-ms": s.sends, "deliver-p99-ms": s.deliveries} {
		if len(times) > 0 {
			slices.Sort(times)
			b.ReportMetric(backlog.P99(times), prefix+unit)
		}
	}
}
