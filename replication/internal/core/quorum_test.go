package core

import "testing"

func TestElectedQuorumNeedsAllButTheSpareMembers(t *testing.T) {
	slaves := []Slave{{Member: member("b"), Held: 70}, {Member: member("c"), Held: 50}, {Member: member("d"), Held: 10}}
	for name, row := range map[string]struct {
		quorum Quorum
		want   int64
	}{
		"the slowest member":  {Quorum{Acks: 2, Members: 2, Sets: all(members("b c"))}, 50},
		"a missing one":       {Quorum{Acks: 1, Members: 2, Sets: all(members("b e"))}, -1},
		"one with a new disk": {Quorum{Members: 1, Sets: all([]Member{{ID: "old", Name: "b"}})}, -1},
		"a copy of its store": {Quorum{Members: 1, Sets: all([]Member{{ID: "idb", Name: "e"}})}, -1},
		"too few are stored":  {Quorum{Acks: 2, Members: 1, Sets: all(members("b c"))}, -1},
		"a leader alone":      {Quorum{Sets: all(nil)}, Never},
		"no set":              {Quorum{}, -1},
		"two of three":        {Quorum{Acks: 1, Members: 2, Sets: []Set{{members("b e"), 1}}}, 70},
		"… with Acks 2":       {Quorum{Acks: 2, Members: 2, Sets: []Set{{members("b c"), 1}}}, 50},
		"three of five":       {Quorum{Members: 4, Sets: []Set{{members("b c d e"), 2}}}, 50},
		"each possible set":   {Quorum{Members: 2, Sets: []Set{{members("b c"), 1}, {members("d e"), 1}}}, 10},
	} {
		row.quorum.Elected = true
		check(t, name, row.quorum.Confirmed(slaves), row.want)
	}
}

func TestLeaderIsValidUntilTheFirstPromiseEnds(t *testing.T) {
	slaves := []Slave{
		{Member: member("b"), Promised: 70}, {Member: member("c"), Promised: 50}, {Member: member("d"), Promised: 10},
	}
	for needed, want := range map[string]Time{"": 20, "b": 70, "b c": 50, "c b": 50, "b d": 20, "b e": 20} {
		q := Quorum{Elected: true, Sets: all(members(needed)), Until: 20}
		check(t, "with the members "+needed, q.ValidUntil(slaves), want)
	}
}
