package tables

import (
	"maps"
	"testing"

	"pgregory.net/rapid"
)

// reloaded returns the table that a restart reads from the file of another one.
func reloaded(t rapid.TB, c *Consumers) *Consumers {
	t.Helper()
	offsets, err := ParseOffsets("consumerOffset.json", c.Offsets().Encode())
	if err != nil {
		t.Fatal(err)
	}
	return NewConsumers(offsets)
}

func TestOffsetsOfAnyNamesSurviveARestart(t *testing.T) {
	names := []string{
		"ann", "ann@example", "example@billing", "billing", "@", "a b+c", "100%", "%40", "/ann%40example", "/",
		"tab\tline\n", `"quoted\"`, "<&>", "größe", "\xff", "\xfe", "\ufffd", "\u2028",
	}
	want := map[consumer]int64{}
	c := NewConsumers(nil)
	for _, topic := range names {
		for _, group := range append(names, "") {
			want[consumer{topic, group}] = int64(len(want))
			c.Commit(topic, group, 3, want[consumer{topic, group}])
		}
	}
	again := reloaded(t, c)
	got := map[consumer]int64{}
	for k, offset := range again.All() {
		got[consumerIn(k)] = offset
	}
	if !maps.Equal(got, want) {
		t.Errorf("%d of %d offsets are read: %v", len(got), len(want), got)
	}
}

func TestDeletionsOfAnyNamesReachOtherBrokers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.Map(rapid.SliceOfN(rapid.SampledFrom([]byte("a@/%40\xff")), 1, 4), func(b []byte) string {
			return string(b)
		})
		topic, group := name.Draw(t, "topic"), name.Draw(t, "group")
		first := NewConsumers(nil)
		first.Commit(topic, "kept", 0, 1)
		first.Commit("kept", group, 0, 2)
		first.Commit("kept", "kept", 0, 3)
		second := reloaded(t, first)
		first.DeleteTopic(topic)
		first.DeleteGroup(group)
		second.Merge(reloaded(t, first).Offsets())
		if table := second.Offsets().Table; len(table) != 1 || table["kept@kept"][0] != 3 {
			t.Errorf("the other broker has %v", table)
		}
	})
}

func TestOrdinaryNamesKeepTheKeysOfRocketMQ(t *testing.T) {
	for key, names := range map[Key]consumer{
		"orders@billing":         {"orders", "billing"},
		"%RETRY%g@g":             {"%RETRY%g", "g"},
		"orders@a@b":             {"orders", "a@b"},
		"/ann%40example@billing": {"ann@example", "billing"},
	} {
		if topic, group := key.Names(); names.key() != key || names != (consumer{topic, group}) {
			t.Errorf("%q has the key %s, and %s has the names %q and %q", names, names.key(), key, topic, group)
		}
	}
}

func TestDeletionOfATopicKeepsTheGroupWithoutAName(t *testing.T) {
	c := NewConsumers(nil)
	c.Commit("orders", "", 0, 7)
	c.DeleteTopic("other")
	if offset, _ := c.Offset("orders", "", 0); offset != 7 {
		t.Errorf("offset %d, want 7", offset)
	}
}
