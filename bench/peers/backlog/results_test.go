package main

import (
	"encoding/xml"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/fixtures"
)

var oneOfTen = row{shape{topics: 10, body: 4096}, 1}

// example has a complete series of warmlog, one of Kafka with a short phase, and a single run of RocketMQ.
func example() (all results) {
	all.add(rocketMQ, oneOfTen, phase{Length: 10, Backlog: 9.5, SendP99: 3300})
	for _, p := range []phase{
		{Length: 1, Backlog: 1, SendP99: 1}, // the next three replace it
		{Length: 4, Backlog: 130, SendP99: 10},
		{Length: 4, Backlog: 20, SendP99: 900},
		{Length: 4, Backlog: 100, SendP99: 2},
	} {
		all.add(warmlog, oneOfTen, p)
		all.add(warmlog, oneOfTen.idle(), phase{Length: 10, SendP99: 1})
		all.add(kafka, oneOfTen, phase{Length: seconds(p.Backlog / 10), Backlog: 50, SendP99: 100})
	}
	return all
}

func readText(t *testing.T, dir, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name))
	must(t, err)
	return string(text)
}

func TestTableHasMediansOfTheNewestRunsAndMarksWeakOnes(t *testing.T) {
	want := `| the group returns to | figure | warmlog | warmlog, 3 nodes | Kafka | JetStream | RocketMQ |
| --- | --- | ---: | ---: | ---: | ---: | ---: |
| | sends wait for a sync | yes | yes | no | no | no |
| 1 of 10 topics, 4 KiB | backlog, MB/s | 100 | – | 50† | – | 9.5† |
|  | p99 of sends, ms | 10 | – | 100† | – | 3,300† |
|  | the same without a backlog | 1.0 | – | – | – | – |

` + provisionalNote + "\n"
	if got := example().table(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestChartDrawsRatesLinearlyAndTimesByDecades(t *testing.T) {
	type element struct {
		Class string  `xml:"class,attr"`
		Width string  `xml:"width,attr"`
		X     float64 `xml:"cx,attr"`
	}
	var svg struct {
		Bars []element `xml:"rect"`
		Dots []element `xml:"circle"`
	}
	must(t, xml.Unmarshal([]byte(example().chart()), &svg))
	// The first rectangle is the background, and the first two dots are the legend.
	if len(svg.Bars) != 1+3 || len(svg.Dots) != 2+4 {
		t.Fatalf("got the rectangles %v and the dots %v", svg.Bars, svg.Dots)
	}
	// The left axis has 260 pixels for 131 MB/s.
	if own, peer := svg.Bars[1], svg.Bars[2]; own.Class != "own" || own.Width != "198.4" || peer.Width != "99.2" {
		t.Errorf("the bars of 100 and 50 MB/s are %v and %v", own, peer)
	}
	// The right axis needs four decades for 3.3 s.
	for i, decades := range []float64{0, 1, 2, math.Log10(3300)} {
		if got, want := svg.Dots[2+i].X, timeLeft+timeWidth*decades/4; math.Abs(got-want) > 0.1 {
			t.Errorf("dot %d is at %g, want %g", i, got, want)
		}
	}
}

func TestNewRunsOfOneSystemKeepTheOthersAndThePage(t *testing.T) {
	c := comparison{checkout: t.TempDir(), save: true}
	for _, file := range []string{resultsFile, pageFile} {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(c.checkout, file)), 0o755))
	}
	must(t, os.WriteFile(filepath.Join(c.checkout, pageFile), []byte("above\n"+tableBegin+tableEnd+"below\n"), 0o644))
	must(t, c.publish(example()))

	stored, err := readResults(filepath.Join(c.checkout, resultsFile))
	must(t, err)
	for range keptRuns {
		stored.add(warmlog, oneOfTen, phase{Length: 3, Backlog: 77})
	}
	must(t, stored.write(filepath.Join(c.checkout, resultsFile)))
	must(t, c.run(t.Context(), io.Discard))

	page := readText(t, c.checkout, pageFile)
	if page != "above\n"+tableBegin+stored.table()+tableEnd+"below\n" || !strings.Contains(page, "| 77 | – | 50† |") {
		t.Errorf("the page is\n%s", page)
	}
	if chart := readText(t, c.checkout, chartFile); !strings.Contains(chart, ">77<") {
		t.Errorf("the chart lacks the new rate:\n%s", chart)
	}
}

func TestInvalidResultsAreRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "results.json")
	for text, want := range map[string]string{
		`[{"system": "Pulsar"}]`:                    `unknown system "Pulsar"`,
		`[{"row": "2/1:4096"}]`:                     "LAGGING",
		`[{"runs": [{"p99": 1}]}]`:                  `unknown field "p99"`,
		`[{"system": "Kafka", "row": "1/10:4096"}]`: `entry 0 needs "system", "row" and "runs"`,
	} {
		must(t, os.WriteFile(path, []byte(text), 0o644))
		if _, err := readResults(path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestManualAndChartShowTheStoredResults(t *testing.T) {
	const remedy = "run go -C bench/peers run ./backlog -runs 0"
	checkout := fixtures.Checkout()
	stored, err := readResults(filepath.Join(checkout, resultsFile))
	must(t, err)
	if !strings.Contains(readText(t, checkout, pageFile), tableBegin+stored.table()+tableEnd) {
		t.Errorf("%s differs from %s: %s", pageFile, resultsFile, remedy)
	}
	if readText(t, checkout, chartFile) != stored.chart() {
		t.Errorf("%s differs from %s: %s", chartFile, resultsFile, remedy)
	}
}
