package progress_test

import (
	"testing"

	"github.com/warmlog/warmlog/progress"
)

// Only the stamps let a lower offset win, and they are in no exported field.
func TestLowerCommitReachesAnotherTableThroughItsText(t *testing.T) {
	master, slave := progress.NewConsumers(nil), progress.NewConsumers(nil)
	for _, offset := range []int64{9, 4} {
		master.Commit("ann@example", "billing", 1, offset)
		sent, err := progress.ParseOffsets("master", master.Offsets().Encode())
		if err != nil {
			t.Fatal(err)
		}
		slave.Merge(sent)
	}
	if groups := slave.Groups("ann@example", 1); len(groups) != 1 || groups["billing"] != 4 {
		t.Errorf("the groups of the slave are %v", groups)
	}
	table := slave.Offsets().Table
	if len(table) != 1 {
		t.Fatalf("the slave has %v", table)
	}
	for key, queues := range table {
		if topic, group := key.Names(); topic != "ann@example" || group != "billing" || queues[1] != 4 {
			t.Errorf("the slave has %v for group %q in topic %q", queues, group, topic)
		}
	}
}
