package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestRowsOfOneLogShareAFillWithTheSmallestBacklogFirst(t *testing.T) {
	rows, err := parseRows("1/20:1024,10/10:4096,1/10:4096,1/10:4096")
	must(t, err)
	want := "[[0/10:4096 1/10:4096 10/10:4096] [0/20:1024 1/20:1024]]"
	if got := fmt.Sprint(byFill(rows)); got != want {
		t.Errorf("got the fills %s, want %s", got, want)
	}
}

func TestSystemsAreSelectedOnceInAnyCase(t *testing.T) {
	got, err := parseSystems("kafka,warmlog,Kafka")
	must(t, err)
	if want := []system{kafka, warmlog}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestInvalidFlagsNameTheField(t *testing.T) {
	for _, c := range []struct {
		flags               comparison
		systems, rows, want string
	}{
		{comparison{}, "pulsar", defaultRows, `-systems: unknown system "pulsar"`},
		{comparison{}, "kafka", "", `-rows: row "" is not LAGGING/TOPICS:BODY`},
		{comparison{}, "kafka", "1/10:4k", `-rows: row "1/10:4k" is not LAGGING/TOPICS:BODY`},
		{comparison{}, "kafka", "-1/10:4096", "is not LAGGING/TOPICS:BODY"},
		{comparison{}, "kafka", "11/10:4096", "LAGGING must not exceed"},
		{comparison{}, "kafka", "0/0:4096", "TOPICS must be between"},
		{comparison{}, "kafka", "1/41:4096", "TOPICS must be between"},
		{comparison{}, "kafka", "1/10:0", "BODY must be between"},
		{comparison{runs: -1}, "kafka", defaultRows, "-runs is -1"},
		{comparison{save: true}, "kafka", defaultRows, "-writeback=false needs -save=false"},
	} {
		if err := c.flags.parse(c.systems, c.rows, nil); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("-systems %q -rows %q: got %v, want %q", c.systems, c.rows, err, c.want)
		}
	}
}
