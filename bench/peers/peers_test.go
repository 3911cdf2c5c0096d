package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestTinyRunWritesTableAndPlots(t *testing.T) {
	b := bench{logMiB: 1, rounds: 2, appendTime: 5 * time.Millisecond, dir: t.TempDir(), plots: t.TempDir(), format: "svg"}
	b.memory = warm
	var out strings.Builder
	if err := b.run(&out); err != nil {
		t.Fatal(err)
	}
	// raft-wal has a dash in two rows of appends, and wlog in four rows of random reads. Six subjects have no
	// replication, and so a dash in two more rows.
	if table := out.String(); strings.Count(table, "| **") != 13 || strings.Count(table, " – ") != 18 {
		t.Errorf("want 13 winners and 18 dashes:\n%s", table)
	}
	for _, name := range []string{"append.svg", "read.svg", "replay.svg"} {
		if svg, err := os.ReadFile(filepath.Join(b.plots, name)); !strings.Contains(string(svg), "warmlog") {
			t.Errorf("%s has no line for warmlog (error: %v)", name, err)
		}
	}
}

func TestFastestPeerWinsByMedian(t *testing.T) {
	got := strings.Join(result{{1, 30, 40}, {10, 20, 90}, {2500}, nil, nil, nil, nil, {5}}.cells(), ",")
	if want := "30 ns,**20 ns**,2.5 µs,–,–,–,–,5 ns,tidwall/wal"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestRatioComparesEachRoundWithTheBestPeer(t *testing.T) {
	for want, r := range map[string]result{
		"1.50 (0.50–4.00)": {{40, 30, 45}, {5, 50, 60}, {10, 20, 90}, nil, nil, nil, nil, {1, 1, 1}},
		"–":                {{40}, nil, nil, nil, nil, nil, nil, {1}},
	} {
		if got := r.ratio(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestColdMemoryTakesTheSmallBlocks(t *testing.T) {
	const zones = "Node 0, zone DMA32 3 1 0 0 0 0 0 0 0 7 9\nNode 0, zone Normal 0 0 1 0 0 0 0 0 2 7 9\n"
	if pages, err := smallFreePages(zones); pages != 3+2+4+512 || err != nil {
		t.Errorf("%d pages, error %v", pages, err)
	}
	if _, err := smallFreePages("Node 0, zone Normal x"); err == nil {
		t.Error("a count that is no number is accepted")
	}
	if new(memory).Set("hot") == nil {
		t.Error("an unknown state is accepted")
	}
}

func TestWrongRecordsAreDetected(t *testing.T) {
	r := numbered(newRecords(3, 16), 0)
	setNumber(r[2], 1)
	r[2][15]++
	for name, records := range map[string][][]byte{
		"missing": {r[0]}, "repeated": {r[0], r[0]}, "short": {r[0], r[1][:4]}, "corrupt": {r[0], r[2]},
	} {
		read := func(_, _ int, visit func([]byte)) error {
			for _, record := range records {
				visit(record)
			}
			return nil
		}
		if consumer(read, 16, true)(0, 2) == nil || verify(read, usage{size: 16, stored: 2}) == nil {
			t.Errorf("a %s record is accepted", name)
		}
	}
}
