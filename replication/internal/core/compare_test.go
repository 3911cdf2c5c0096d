package core

import (
	"strings"
	"testing"
)

func TestOnlyEpochsWithRecordsAreShared(t *testing.T) {
	check(t, "a log that ends at the common epoch", line("8a@500").Shared(line("1a@0 8a@500"), 500), -1)
	check(t, "a blank log of the group", line("1a@0").Shared(line("1a@0"), 0), 0)
}

func TestForeignLogsHaveEpochsButNoCommonOne(t *testing.T) {
	for other, want := range map[string]bool{"1b@0": true, "": false, "1a@0": false, "1a@0 2b@0": false} {
		ours, theirs := logOf("1a@0", 100), logOf(other, 100)
		check(t, "to "+other, ours.isForeignTo(&theirs), want)
		check(t, "from "+other, theirs.isForeignTo(&ours), want)
	}
}

func TestLogHasReachedTheLaterOfItsOwnAndItsRememberedEpoch(t *testing.T) {
	for name, row := range map[string]struct{ epochs, remembered, want string }{
		"it ends at its start": {"1a@0", "3c@200", "3c"},
		"it ends before":       {"1a@0", "3c@201", "1a"},
		"it has a later one":   {"1a@0 4d@200", "3c@100", "4d"},
	} {
		log := logOf(row.epochs, 200)
		log.Reached = epochs(row.remembered).Last()
		check(t, name, log.reached().ID, row.want)
	}
}

func TestLaterEpochDecidesBetweenLogsThatDiffer(t *testing.T) {
	reaching := func(log History) History {
		log.Reached = epochs("5e@100").Last()
		return log
	}
	for name, pair := range map[string][2]History{
		"from their first record on": {logOf("1a@0", 300), logOf("1a@0 2b@0", 100)},
		"after the same reached one": {reaching(logOf("1a@0", 300)), reaching(logOf("1a@0 2b@100", 200))},
	} {
		if worse, better := &pair[0], &pair[1]; !worse.isBehind(better) || better.isBehind(worse) {
			t.Errorf("%s: the wrong log is the better one", name)
		}
	}
}

func TestPlaceOfLogsThatShareNoRecord(t *testing.T) {
	for name, row := range map[string]struct {
		ours, theirs History
		startsOver   bool
		refusal      string
	}{
		"a blank log":            {logOf("1a@0", 100), logOf("1a@0", 0), true, ""},
		"an expired one":         {span("1a@0", 100, 200, 0), span("1a@0", 50, 50, 0), true, ""},
		"… of a newer epoch":     {logOf("1a@0", 100), span("1a@0 2b@50", 80, 80, 0), true, ""},
		"an abandoned one":       {logOf("1a@0 2a@0", 100), logOf("1a@0", 100), false, ""},
		"… at an empty master":   {logOf("1a@0 2a@0", 0), logOf("1a@0", 100), false, ""},
		"one of another group":   {logOf("2a@0", 100), logOf("1b@0", 100), false, KeepBoth},
		"… and the master empty": {logOf("2a@0", 0), logOf("1b@0", 100), false, "which is empty"},
	} {
		shared, startsOver, err := row.ours.Place(&row.theirs)
		if (err != nil) != (row.refusal != "") || err != nil && !strings.Contains(err.Error(), row.refusal) {
			t.Errorf("%s: %v", name, err)
		}
		check(t, name+": the shared end", shared, 0)
		check(t, name+": it starts over", startsOver, row.startsOver)
	}
}

func TestPartOfTheLogFollowsWhateverItsTermIs(t *testing.T) {
	ours, part := logOf("3b@0 4a@100", 200), logOf("3b@0", 100)
	ours.Epochs[1].Term = 2
	if shared, _, err := ours.Place(&part); shared != 100 || err != nil {
		t.Errorf("it continues at %d: %v", shared, err)
	}
}
