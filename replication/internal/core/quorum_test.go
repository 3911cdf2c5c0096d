package core

import "testing"

func TestElectedQuorumNeedsEachMember(t *testing.T) {
	slaves := []Slave{{Member: member("b"), Held: 70}, {Member: member("c"), Held: 50}, {Member: member("d"), Held: 10}}
	for name, row := range map[string]struct {
		quorum Quorum
		want   int64
	}{
		"the slowest member":  {Quorum{Acks: 2, Members: 2, Needed: members("b c")}, 50},
		"a missing one":       {Quorum{Acks: 1, Members: 2, Needed: members("b e")}, -1},
		"one with a new disk": {Quorum{Members: 1, Needed: []Member{{ID: "old", Name: "b"}}}, -1},
		"a copy of its store": {Quorum{Members: 1, Needed: []Member{{ID: "idb", Name: "e"}}}, -1},
		"too few are stored":  {Quorum{Acks: 2, Members: 1, Needed: members("b c")}, -1},
		"a leader alone":      {Quorum{}, Never},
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
		q := Quorum{Elected: true, Needed: members(needed), Until: 20}
		check(t, "with the members "+needed, q.ValidUntil(slaves), want)
	}
}
