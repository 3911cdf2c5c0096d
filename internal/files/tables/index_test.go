package tables

import (
	"fmt"
	"slices"
	"testing"
)

func TestGroupsAndTopicsAreFoundUntilTheirDeletion(t *testing.T) {
	c := NewConsumers(nil)
	for _, k := range []consumer{{"A", "x"}, {"A", "y"}, {"B", "x"}, {"B", "z"}} {
		c.Commit(k.topic, k.group, 0, 1)
	}
	c = NewConsumers(c.Offsets())
	c.DeleteGroup("y")
	c.DeleteTopic("B")
	c.Commit("A", "z", 1, 2)
	got := fmt.Sprint(c.Groups("A", 0), slices.Sorted(slices.Values(c.GroupNames("A"))), c.Topics("x"), c.Topics("y"))
	if got != "map[x:1] [x z] [A] []" || len(c.byTopic) != 1 || len(c.byGroup) != 2 {
		t.Errorf("%s with the indexes %v and %v", got, c.byTopic, c.byGroup)
	}
}
