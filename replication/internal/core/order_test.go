package core

import (
	"fmt"
	"testing"
)

func TestOrderOfEpochs(t *testing.T) {
	for _, pair := range [][2]Epoch{
		{{Term: 1, Number: 9, ID: "z"}, {Term: 2, Number: 2}},
		{{Term: 2, Number: 2, ID: "z"}, {Term: 2, Number: 3}},
		{{Term: 2, Number: 2}, {Number: 3}}, // a saved epoch may lack its term
		{{Number: 1}, {Term: 2, Number: 2}},
		{{Number: 2, ID: "a"}, {Number: 2, ID: "b"}},
	} {
		if earlier, later := pair[0], pair[1]; !later.After(earlier) || earlier.After(later) || later.After(later) {
			t.Errorf("%+v is not before %+v", earlier, later)
		}
	}
	e := Epoch{Number: 1, Start: 5, ID: "a"}
	for _, other := range []Epoch{{Number: 2, Start: 5, ID: "a"}, {Number: 1, ID: "a"}, {Number: 1, Start: 5}} {
		check(t, fmt.Sprintf("is %+v", other), e.Is(other), false)
	}
}

func TestForceSeparatesLogs(t *testing.T) {
	for _, row := range []struct {
		one, other string
		want       bool
	}{
		{"1a@0 2b!@100", "1a@0", true},
		{"1a@0 2b@100 3b!@200", "1a@0", true},
		{"1a@0 2b@100", "1a@0", false},
		{"1a@0 2b!@99", "1a@0", false},
		{"1a@0 2b!@100", "1a@0 2b!@100", false},
	} {
		check(t, row.one+" and "+row.other, epochs(row.one).forcedApart(epochs(row.other), 100), row.want)
		check(t, row.other+" and "+row.one, epochs(row.other).forcedApart(epochs(row.one), 100), row.want)
	}
	next := Epoch{Start: 100, ID: "c"}
	check(t, "force outlasts an empty epoch", epochs("1a@0 2b!@100").begin(next).Last().Forced, true)
	check(t, "but not one with records", epochs("1a@0 2b!@50").begin(next).Last().Forced, false)
	check(t, "epochs after the end", len(epochs("1a@200").begin(next)), 1)
}

// span returns a log with the records between two physical offsets.
func span(text string, from, to, confirmed int64) History {
	return History{Epochs: epochs(text), Min: from, End: to, Confirmed: confirmed}
}

func TestBetterLog(t *testing.T) {
	for name, pair := range map[string][2]History{
		"the longer one":              {logOf("1a@0", 100), logOf("1a@0", 101)},
		"… also with an empty epoch":  {logOf("1a@0 2b@100", 100), logOf("1a@0", 200)},
		"the later epoch":             {logOf("1a@0", 300), logOf("1a@0 2b@100", 200)},
		"confirmed records":           {logOf("1a@0 2b@100", 200), span("1a@0", 0, 150, 101)},
		"… unless they are in both":   {span("1a@0", 0, 300, 100), logOf("1a@0 2b@100", 200)},
		"… or force has given them":   {span("1a@0", 0, 300, 300), logOf("1a@0 2b!@100", 200)},
		"… or they have expired":      {span("1a@0", 300, 300, 300), logOf("1a@0 2b@100", 200)},
		"an expired log, not none":    {logOf("2b@0", 0), span("1a@0", 50, 50, 0)},
		"a longer log, not a backup":  {logOf("", 100), logOf("1a@0", 101)},
		"the longer backup":           {logOf("", 100), logOf("", 101)},
		"another log, not no records": {span("1a@0", 500, 500, 0), logOf("2b@0", 100)},
	} {
		if worse, better := &pair[0], &pair[1]; !worse.isBehind(better) || better.isBehind(worse) {
			t.Errorf("%s: the wrong log is the better one", name)
		}
	}
	for name, pair := range map[string][2]History{
		"equal logs":             {logOf("1a@0", 100), logOf("1a@0 2b@100", 100)},
		"blank logs":             {logOf("1a@0", 0), logOf("2b@0", 0)},
		"logs of two groups":     {logOf("1a@0", 100), logOf("2b@0", 200)},
		"expired logs of two":    {span("1a@0", 100, 100, 0), span("2b@0", 200, 200, 0)},
		"a log and its backup":   {logOf("1a@0", 100), logOf("", 100)},
		"… when it has expired":  {span("1a@0", 100, 100, 0), logOf("", 100)},
		"… when it is longer":    {logOf("1a@0", 100), logOf("", 200)},
		"a log that is the same": {logOf("1a@0 2b@50", 100), logOf("1a@0 2b@50", 100)},
	} {
		if pair[0].isBehind(&pair[1]) || pair[1].isBehind(&pair[0]) {
			t.Errorf("%s: one replaces the other", name)
		}
	}
}

func TestBackupGetsEpochsOnlyIfItsBytesCanBeCompared(t *testing.T) {
	ours := span("1a@0", 100, 200, 0)
	for name, row := range map[string]struct {
		other               History
		gets, cannotCompare bool
	}{
		"an overlap":     {span("", 0, 101, 0), true, false},
		"below":          {span("", 0, 100, 0), false, true},
		"above":          {span("", 200, 300, 0), false, false},
		"empty":          {span("", 50, 50, 0), false, false},
		"its own epochs": {span("2b@50", 50, 150, 0), false, false},
	} {
		check(t, name, ours.EpochsOf(&row.other).contains(ours.Epochs[0]), row.gets)
		check(t, name+", cannot compare", ours.CannotCompare(&row.other), row.cannotCompare)
	}
	older, backup := span("1a@150", 100, 200, 0), span("", 150, 180, 0)
	check(t, "a backup that begins at the first epoch", len(older.EpochsOf(&backup)), 0)
}

func TestExpiredLogContinuesOnlyWithinTheOther(t *testing.T) {
	ours := span("1a@0 2a@300", 100, 400, 0)
	for _, row := range []struct {
		epochs     string
		at         int64
		startsOver bool
	}{
		{"1a@0", 99, true}, {"1a@0", 100, false}, {"1a@0", 301, true},
		{"1a@0 2a@300", 400, false}, {"1a@0 2a@300", 401, true},
	} {
		theirs := span(row.epochs, row.at, row.at, 0)
		if _, startsOver, err := ours.Place(&theirs); err != nil || startsOver != row.startsOver {
			t.Errorf("%+v: starts over: %v, %v", row, startsOver, err)
		}
	}
}

func TestNodeKnowsAsConfirmedWhatItsMasterHasShownLater(t *testing.T) {
	for name, row := range map[string]struct {
		policy Policy
		seen   Observed
		want   int64
	}{
		"shown later":         {Policy{Confirms: true, Shown: 50}, Observed{Whole: 100, Visible: 51}, 51},
		"shown from before":   {Policy{Confirms: true, Shown: 50}, Observed{Whole: 100, Visible: 50}, 30},
		"without slaves":      {Policy{}, Observed{Whole: 100, Visible: 100}, 30},
		"less than was saved": {Policy{Confirms: true}, Observed{Whole: 100, Visible: 10}, 30},
		"a lost tail":         {Policy{}, Observed{End: 25, Whole: 20}, 20},
	} {
		c := &Core{state: State{Confirmed: 30, Policy: row.policy}, seen: row.seen}
		check(t, name, c.Report().Log.Confirmed, row.want)
	}
}
