package main

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestTablesOfAServiceHaveAllRows(t *testing.T) {
	for table, rows := range map[string]int{"appends": 14, "jobs": len(jobRows), "tables": 22} {
		t.Run(table, func(t *testing.T) {
			b := bench{
				service: table, rounds: 1, period: time.Millisecond, jobs: 200, kills: 1, keys: 100, dir: t.TempDir(),
			}
			var out strings.Builder
			if err := b.measureService(&out); err != nil {
				t.Fatal(err)
			}
			withRatios := regexp.MustCompile(`(?m)\| \d+\.\d\d \| \d+\.\d\d \|$`)
			if got := len(withRatios.FindAllString(out.String(), -1)); got != rows {
				t.Errorf("got %d rows with figures, want %d:\n%s", got, rows, &out)
			}
		})
	}
}

func TestKillsCostNoCallAndNoRecord(t *testing.T) {
	b := bench{kills: 3, rest: defaultRest, dir: t.TempDir()}
	r, err := b.runKills()
	if err != nil {
		t.Fatal(err)
	}
	if err := r.check(); err != nil || r.acknowledged < b.kills*recoveredAfter {
		t.Errorf("the result is %+v, with the error %v", r, err)
	}
}

func TestKillsFailIfTheyCostMoreThanTime(t *testing.T) {
	for _, o := range []outage{{failed: 1}, {lost: 1}, {doubled: 1}} {
		if (killResult{outage: o}).check() == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
}

func TestEachJobMustRunOnce(t *testing.T) {
	if err := checkEachOnce([]int{2, 0, 1}, 3); err != nil {
		t.Error(err)
	}
	for _, numbers := range [][]int{nil, {0, 1}, {0, 2, 2}, {0, 1, 1, 2}, {0, 1, 3}, {-1, 1, 2}} {
		if checkEachOnce(numbers, 3) == nil {
			t.Errorf("%v counts as three jobs", numbers)
		}
	}
}

func TestGetsMustReturnTheValueOfTheirKey(t *testing.T) {
	values := numbered(newRecords(2, tableSize), 0)
	verify := func(value []byte) error {
		get := func(context.Context, string) ([]byte, int64, error) { return value, 1, nil }
		_, err := newTableDriver(nil, servicePlan{Keys: 1}).verify(t.Context(), get, 0)
		return err
	}
	if err := verify(values[0]); err != nil {
		t.Error(err)
	}
	values[0][tableSize-1]++
	for name, value := range map[string][]byte{"corrupt": values[0], "foreign": values[1], "empty": nil} {
		if verify(value) == nil {
			t.Errorf("the %s value is accepted", name)
		}
	}
}

func TestRatesAreComparedWithinTheirWork(t *testing.T) {
	own, other := rateRow{"a", ownName, "x"}, rateRow{"b", ownName, "x"}
	var out strings.Builder
	printRates(&out, []rate{
		{own, 9000}, {other, 50}, {own, 1000}, {own, 6000},
		{rateRow{"a", jetName, "x"}, 1500}, {rateRow{"a", jetName, "y"}, 3000},
	})
	const want = `| a | warmlog | x | 6,000 | 1,000–9,000 | 1.00 | 2.00 |
| a | JetStream | x | 1,500 | 1,500–1,500 | 0.25 | 0.50 |
| a | JetStream | y | 3,000 | 3,000–3,000 | 0.50 | 1.00 |
| b | warmlog | x | 50 | 50–50 | 1.00 | – |
`
	if !strings.HasSuffix(out.String(), want) {
		t.Errorf("got\n%swant the rows\n%s", &out, want)
	}
}
