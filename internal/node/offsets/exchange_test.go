package offsets

import "testing"

// Other nodes pass on the last document of a master whose deletion of a topic was abandoned with its epoch.
func TestDeletionCountsOnlyFromThePresentEpoch(t *testing.T) {
	oldLog := &fakeLog{epochStarts: []int64{0}, visible: 20}
	old, next := load(t, t.TempDir(), oldLog), load(t, t.TempDir(), &fakeLog{epochStarts: []int64{0, 20}, visible: 20})
	next.Current().Passed(billing, 7)
	next.Current().Commit(billing.Topic, billing.Group, billing.Queue, 7)
	must(t, old.Merge("next", next.Encode()))
	old.Current().DeleteTopic(billing.Topic)
	resume(old, 0)
	old.Current().Passed(billing, 9)
	old.Current().Commit(billing.Topic, billing.Group, billing.Queue, 9) // in a new topic of that name

	must(t, next.Merge("old", old.Encode()))
	offsetIs(t, next, 7)

	oldLog.epochStarts = []int64{0, 20} // the deletion was not taken back
	must(t, next.Merge("old", old.Encode()))
	offsetIs(t, next, 9)
}

func TestOnlyTheFirstOffsetOfAGroupIsSentAtOnce(t *testing.T) {
	table, sent := load(t, t.TempDir(), &fakeLog{epochStarts: []int64{0}, visible: 20}), 0
	table.options.Urgent = func() { sent++ }
	for p := billing; p.Queue < billing.Queue+3; p.Queue++ {
		must(t, table.Begin(p, 0))
	}
	if sent != 1 {
		t.Errorf("the table is sent %d times", sent)
	}
}
