package etcdlease

import "testing"

func TestChoiceAmongClusters(t *testing.T) {
	const none, old, other = 0, 1, 2
	empty := func(member int, cluster uint64) finding { return finding{member, cluster, false} }
	keyed := func(member int, cluster uint64) finding { return finding{member, cluster, true} }
	for name, c := range map[string]struct {
		chosen   uint64
		last     []uint64 // by member, before the survey
		found    []finding
		complete bool
		want     uint64
	}{
		"new cluster":          {none, []uint64{0, 0, 0}, []finding{empty(0, old), empty(1, old)}, false, old},
		"only a stray":         {none, []uint64{0, 0, 0}, []finding{empty(0, other)}, false, none},
		"the others are down":  {none, []uint64{0, 0, 0}, []finding{empty(0, old)}, true, old},
		"the others hang":      {none, []uint64{0, 0, 0}, []finding{keyed(0, old)}, false, old},
		"stray answers first":  {none, []uint64{0, 0}, []finding{empty(0, other), keyed(1, old)}, true, old},
		"outage":               {old, []uint64{old, old, old}, []finding{keyed(0, other)}, true, old},
		"outage of one in two": {old, []uint64{old, old}, []finding{keyed(0, other)}, true, old},
		"restored stray":       {old, []uint64{old, old}, []finding{keyed(0, other), keyed(1, old)}, true, old},
		"replaced": {
			old, []uint64{old, old, old}, []finding{keyed(0, old), empty(1, other), empty(2, other)}, true, other,
		},
	} {
		votes := make([]vote, len(c.last))
		for i, cluster := range c.last {
			votes[i].cluster = cluster
		}
		for _, f := range c.found {
			votes[f.member].cluster = f.cluster
		}
		if got := choose(c.chosen, votes, c.found, c.complete); got != c.want {
			t.Errorf("%s: cluster %d, want %d", name, got, c.want)
		}
	}
}
