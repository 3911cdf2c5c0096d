package consumequeue_test

import (
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

func TestTableListsTheQueuesOfOneTopic(t *testing.T) {
	var table consumequeue.Table
	options := &consumequeue.Options{Dir: t.TempDir(), FileSize: 2000, Log: new(commitLog)}
	add := func(topic string, id int32) *consumequeue.Queue {
		return table.Ensure(topic, id, func() *consumequeue.Queue { return consumequeue.NewQueue(topic, id, options) })
	}
	expect := func(topic string, want ...int32) {
		t.Helper()
		if got := table.IDs(topic); !slices.Equal(got, want) {
			t.Errorf("topic %s has the queues %v, want %v", topic, got, want)
		}
	}
	for _, id := range []int32{7, 0, 3} {
		add("a", id).SetExists()
	}
	add("b", 4).SetExists()
	vacant := add("a", 5)
	vacant.Begin(0)
	expect("a", 0, 3, 7)
	expect("b", 4)
	expect("c")
	if !table.Remove(vacant) {
		t.Fatal("the queue without messages stays")
	}
	add("a", 5).SetExists()
	expect("a", 0, 3, 5, 7)
}
