package routing

import "testing"

func TestFind(t *testing.T) {
	both, far := map[int64]string{0: "m", 2: "s"}, map[int64]string{5: "x", 3: "y"}
	for _, row := range []struct {
		addresses map[int64]string
		id        int64
		only      bool
		want      Choice
		ok        bool
	}{
		{both, 0, false, Choice{0, "m"}, true},
		{both, 2, false, Choice{2, "s"}, true},
		{both, 1, false, Choice{2, "s"}, true}, // the next id
		{both, 1, true, Choice{2, "s"}, true},
		{both, 5, false, Choice{0, "m"}, true},
		{both, 5, true, Choice{}, false},
		{map[int64]string{1: "s"}, 0, true, Choice{}, false}, // a slave does not replace the master
		{far, 0, false, Choice{3, "y"}, true},                // the master is not in the route
		{far, 0, true, Choice{}, false},
		{map[int64]string{0: "", 4: "s"}, 0, false, Choice{4, "s"}, true},
		{nil, 0, false, Choice{}, false},
	} {
		if got, ok := Find(row.addresses, row.id, row.only); got != row.want || ok != row.ok {
			t.Errorf("%v, %d, %v: %v %v", row.addresses, row.id, row.only, got, ok)
		}
	}
	if (Choice{ID: MasterID}).Slave() || !(Choice{ID: 3}).Slave() {
		t.Error("Slave is wrong")
	}
}

func TestTable(t *testing.T) {
	var table Table
	q, other := Queue{"orders", "a", 3}, Queue{"orders", "b", 3}
	expect := func(after string, want int64) {
		t.Helper()
		if got := table.Target(q, -1); got != want {
			t.Errorf("after %s: target %d, want %d", after, got, want)
		}
	}
	expect("nothing", MasterID)
	for i, code := range []int32{ok, none, retry, moved} {
		table.Answered(q, Answer{code, int64(i + 1)})
		expect("an answer", int64(i+1))
	}
	const noPermission, topicNotExist, subscriptionNotExist = 16, 17, 24
	for _, code := range []int32{busy, SystemError, noPermission, topicNotExist, subscriptionNotExist} {
		table.Answered(q, Answer{code, MasterID})
		expect("an error", 4)
	}
	if table.Target(other, -1) != MasterID {
		t.Error("another queue has changed, too")
	}
	if table.Target(q, 1) != 1 || table.Target(q, MasterID) != MasterID {
		t.Error("the choice of the user is ignored")
	}
	table.Failed(q, 1)
	expect("a late error of another broker", 4)
	table.Failed(q, 4)
	expect("an error of the slave", MasterID)
	table.Answered(q, Answer{ok, 2})
	table.Forget(q)
	expect("Forget", MasterID)
}
