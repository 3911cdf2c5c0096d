package main

import (
	"context"
	"encoding/xml"
	"strings"
	"testing"
	"time"
)

func TestEachSubjectCopiesAllDurableAppends(t *testing.T) {
	b := bench{rounds: 1, period: 10 * time.Millisecond, dir: t.TempDir()}
	if err := compile(&b.rows)("8 writers, 1 KiB|100 B"); err != nil {
		t.Fatal(err)
	}
	races, err := b.runRaces(storage{"local disk", b.onLocalDisk})
	if err != nil || len(races) != 2 {
		t.Fatalf("got %d races and the error %v, want 2", len(races), err)
	}
	for _, r := range races {
		if len(r.entries) != len(durableSubjects) {
			t.Errorf("%s has the entries %+v", r.name(), r.entries)
		}
		for _, e := range r.entries {
			if e.rate <= 0 || e.p50 <= 0 || e.p99 < e.p50 {
				t.Errorf("%s has the entry %+v", r.name(), e)
			}
		}
	}
}

func TestDelayHoldsUpEachAppendOfWarmlog(t *testing.T) {
	b := bench{rounds: 1, period: time.Millisecond, delay: 20 * time.Millisecond, dir: t.TempDir()}
	if err := compile(&b.rows)("1 writer"); err != nil {
		t.Fatal(err)
	}
	races, err := b.runRaces(storage{"local disk", b.onLocalDisk})
	if err != nil {
		t.Fatal(err)
	}
	if e := races[0].entries; len(e) != 1 || e[0].subject != ownName || e[0].p50 < float64(b.delay) {
		t.Errorf("with a round trip of %v, the entries are %+v", b.delay, e)
	}
}

// forgetfulLog acknowledges appends that no replica gets.
type forgetfulLog struct{ replicatedLog }

func (forgetfulLog) append([]byte) error            { return nil }
func (forgetfulLog) stored() ([replicas]int, error) { return [replicas]int{}, nil }

func TestDurableRoundFailsWithoutCopies(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	run := loadRun{replicatedLog: forgetfulLog{}}
	_, err := run.measureAll(ended, []race{{load: loads[0]}}, time.Millisecond)
	if err == nil || !strings.Contains(err.Error(), "the replicas have [0 0 0]") {
		t.Errorf("got %v, want an error about the missing records", err)
	}
}

func exampleRace() race {
	r := race{storage: "local disk", load: loads[1]}
	r.add(ownName, []sample{
		{r.load, 9000, 1e6, 9e6, 5e3}, {r.load, 1, 3e6, 4e6, 7e3}, {loads[0], 1, 1, 1, 1}, {r.load, 6000, 2e6, 1, 6e3},
	})
	r.add("slow", []sample{{load: r.load, rate: 1000}})
	r.add("absent", nil)
	r.add("fast", []sample{{load: r.load, rate: 2000}})
	r.add(floorName, []sample{{load: r.load, rate: 12000}})
	return r
}

func TestDurableRowHasMediansAndMultiples(t *testing.T) {
	var out strings.Builder
	exampleRace().print(&out)
	const want = "| local disk, 8 writers, 1 KiB | warmlog | 6,000 | 2 ms | 4 ms | 6 µs | 3.00 | 0.50 |\n"
	if got := out.String(); !strings.HasPrefix(got, want) || strings.Count(got, "\n") != 4 {
		t.Errorf("got\n%swant four rows that begin with\n%s", got, want)
	}
}

func TestDurableChartScalesBarsToTheFastestSubject(t *testing.T) {
	var picture struct {
		Bars []struct {
			Class string `xml:"class,attr"`
			Width string `xml:"width,attr"`
		} `xml:"rect"`
	}
	if err := xml.Unmarshal([]byte(durableChart([][]race{{exampleRace()}})), &picture); err != nil {
		t.Fatal(err)
	}
	// The first rectangle is the background.
	if b := picture.Bars; len(b) != 1+4 || b[1].Class != "own" || b[1].Width != "95.0" || b[4].Width != "190.0" {
		t.Errorf("the rectangles are %v", b)
	}
}
