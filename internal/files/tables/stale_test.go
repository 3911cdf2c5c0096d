package tables

import (
	"maps"
	"testing"
	"time"
)

func TestTimeMakesNoStaleCommitValid(t *testing.T) {
	c, clock := NewConsumers(nil), time.Now()
	c.now = func() time.Time { return clock }
	c.Commit("orders", "g", 0, 10)
	c.enterEpoch(1, func(string, int32, int64) (int64, bool) { return 10, true })
	for i, step := range []time.Duration{0, 3 * time.Minute, 10_000 * time.Hour, -20_000 * time.Hour} {
		clock = clock.Add(step)
		if isQuiet := c.Commit("orders", "g", 0, 15); isQuiet != (i == 0) {
			t.Errorf("commit %d of a consumer that does not pull returns %t", i, isQuiet)
		}
		listed := maps.Collect(c.All())[consumer{"orders", "g"}.in(0)]
		if at := c.Groups("orders", 0)["g"]; at != 10 || listed != 10 {
			t.Errorf("the group is at %d, and listed at %d", at, listed)
		}
	}
}

func TestFormerGroupsAreSavedSentAndLimited(t *testing.T) {
	master := NewConsumers(nil)
	for _, group := range []string{"g", "gone"} {
		master.Commit("orders", group, 0, 100)
	}
	master.DeleteTopic("orders")
	master.DeleteGroup("gone")
	slave := NewConsumers(nil)
	slave.Merge(master.Offsets())
	for name, c := range map[string]*Consumers{"restarted": NewConsumers(master.Offsets()), "slave": slave} {
		for group, want := range map[string]int64{"g": 0, "gone": 100, "new": 100} {
			if got := c.Resume("orders", group, 3, 100); got != want {
				t.Errorf("%s: group %s continues at %d, want %d", name, group, got, want)
			}
		}
	}
	for i := range 2 * maxDeleted {
		topic := time.Duration(i).String()
		master.Commit(topic, "g", 0, 0)
		master.DeleteTopic(topic)
		master.now = func() time.Time { return time.Now().Add(time.Duration(i) * time.Millisecond) }
	}
	if max(len(master.former), len(master.unrecordedDeletions)) > maxDeleted*5/4 || len(master.unrecorded) > 0 {
		t.Errorf("%d former groups, %d deletions and %d positions are left", len(master.former),
			len(master.unrecordedDeletions), len(master.unrecorded))
	}
}

// The consumer follows a reset at a broker that is still in the former epoch, whose end is below the new offset.
func TestConsumerGoesOnAfterAResetThatItFollowedInAnEarlierEpoch(t *testing.T) {
	ends := func(string, int32, int64) (int64, bool) { return 10, true }
	master, behind := NewConsumers(&Offsets{}), NewConsumers(&Offsets{})
	master.enterEpoch(2, ends)
	behind.enterEpoch(1, ends)
	master.Reset("orders", "billing", 0, 15)
	behind.Merge(master.Offsets())
	next := behind.Resume("orders", "billing", 0, 3)
	master.Merge(behind.Offsets())
	if again := master.Resume("orders", "billing", 0, next); next != 15 || again != 15 {
		t.Fatalf("the consumer is moved to %d and then to %d", next, again)
	}
	master.Commit("orders", "billing", 0, 20)
	if got, _ := master.Offset("orders", "billing", 0); got != 20 {
		t.Errorf("the offset is %d after a commit of 20", got)
	}
}
