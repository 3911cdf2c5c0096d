package positions

import "testing"

func TestForkOfTwoHistories(t *testing.T) {
	first, second := Epoch{1, 0, "a"}, Epoch{2, 300, "b"}
	for name, row := range map[string]struct {
		own, other History
		want       Fork
	}{
		"the same epoch":         {History{first, second}, History{second}, NoFork},
		"a later epoch here":     {History{first, second}, History{first}, Fork{1, 300}},
		"a later epoch there":    {History{first}, History{first, second}, Fork{1, 300}},
		"one number twice":       {History{first, second}, History{first, {2, 300, "c"}}, Fork{1, 300}},
		"the other log is cut":   {History{first, second}, History{first, {2, 200, "c"}}, Fork{1, 200}},
		"a restored backup":      {History{{1, 500, "r"}}, History{first, second}, Fork{0, 500}},
		"an unrelated log":       {History{{1, 0, "u"}}, History{first}, Fork{0, 0}},
		"a log without an epoch": {nil, History{first}, NoFork},
	} {
		if got := row.own.ForkFrom(row.other); got != row.want {
			t.Errorf("%s: the fork is %v, want %v", name, got, row.want)
		}
	}
}
