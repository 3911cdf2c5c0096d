package sources

import (
	"testing"
	"time"
)

const (
	gib = 1 << 30
	day = 24 * time.Hour
)

var terabyte = scale{end: 1000 * gib, segment: gib}

// logOf describes a node with limits whose log has a length in GiB.
func logOf(length int64, limits Limits) *Description {
	return &Description{Start: terabyte.end - length*gib, Limits: limits, HasLimits: true}
}

func TestOnlyANodeThatKeepsMuchMoreIsASource(t *testing.T) {
	small, broker := Limits{Bytes: 100 * gib}, Limits{Bytes: 100 * gib, Age: 3 * day}
	old := func(length int64) *Description { return &Description{Start: terabyte.end - length*gib} }
	for name, c := range map[string]struct {
		node, other *Description
		want        bool
	}{
		"the recipe, before any deletion": {logOf(1, Limits{Bytes: 900 * gib, Age: 30 * day}), logOf(1, small), true},
		"no limits":                       {logOf(1, Limits{}), logOf(1, small), true},
		"a longer age":                    {logOf(9, Limits{100 * gib, 30 * day}), logOf(9, broker), true},
		"a larger disk that counts":       {logOf(90, Limits{900 * gib, 3 * day}), logOf(90, broker), true},
		"a larger disk, but the same age": {logOf(12, Limits{900 * gib, 3 * day}), logOf(9, broker), false},
		"a longer age, but the same disk": {logOf(102, Limits{100 * gib, 30 * day}), logOf(100, broker), false},
		"the same limits, applied late":   {logOf(500, small), logOf(100, small), false},
		"half as much again":              {logOf(150, Limits{Bytes: 150 * gib}), logOf(100, small), false},
		"two more segments":               {logOf(4, Limits{Bytes: 4 * gib}), logOf(2, Limits{Bytes: 2 * gib}), false},
		"neither has limits":              {logOf(900, Limits{}), logOf(1, Limits{}), false},
		"no limits, and a long log":       {old(300), logOf(100, small), true},
		"no limits, and a similar log":    {old(103), logOf(100, small), false},
	} {
		if got := terabyte.keepsMore(c.node, c.other); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestSourceStaysWhileItHasOlderMessages(t *testing.T) {
	limits := Limits{Bytes: 100 * gib}
	master := Node{Description: *logOf(100, limits)}
	master.Name = "master"
	for length, want := range map[int64]Standing{101: Source, 100: Ordinary} {
		node := Node{Description: *logOf(length, limits), Standing: Source}
		if got := terabyte.standingOf(&node, true, []Node{master, node}); got != want {
			t.Errorf("with lowered limits and a log of %d GiB, it is %q", length, got)
		}
	}
}

func TestDeadSlaveWithUnknownLimitsBecomesNoSource(t *testing.T) {
	master := Node{Description: *logOf(100, Limits{Bytes: 100 * gib})}
	slave := Node{Description: Description{Name: "slave"}}
	for isConnected, want := range map[bool]Standing{true: Source, false: Ordinary} {
		if got := terabyte.standingOf(&slave, isConnected, []Node{master, slave}); got != want {
			t.Errorf("connected: %v, it is %q", isConnected, got)
		}
	}
}
