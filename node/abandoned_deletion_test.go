package node_test

import (
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

// readsAnew lets the group read five new messages after a deletion.
func (m *member) readsAnew() {
	m.t.Helper()
	m.put(0, "abandoned", 5)
	m.pull(0)
	m.commit(5)
	m.hasOffset(5)
}

func TestAbandonedDeletionLeavesOffsetsAndTimers(t *testing.T) {
	deleteTopic := func(m *member) { storetest.Must(m.t, m.DeleteTopic(m.t.Context(), topic)) }
	deleteQueue := func(m *member) { storetest.Must(m.t, m.Store().DeleteQueue(m.t.Context(), topic, 0)) }
	bubble.Each(t, map[string]func(*member){
		"a topic":                 deleteTopic,
		"a topic that is used":    func(m *member) { deleteTopic(m); m.readsAnew() },
		"a topic after a message": func(m *member) { m.put(0, "abandoned", 1); deleteTopic(m); m.readsAnew() },
		"a queue":                 deleteQueue,
		"a queue that is used":    func(m *member) { deleteQueue(m); m.readsAnew() },
	}, func(t *testing.T, abandon func(*member)) {
		a, b := openPair(t)
		a.put(0, "kept", 9)
		a.commit(2)
		scheduler, err := schedule.Open(a.Store(), schedule.Options{})
		storetest.Must(t, err)
		due := time.Now().Add(2 * time.Minute)
		_, err = scheduler.At(t.Context(), &message.Message{Topic: topic, Body: []byte("timer")}, due)
		storetest.Must(t, err)
		b.follows(a)
		b.hasOffset(2)
		b.close()
		abandon(a)
		storetest.Must(t, scheduler.Close())
		a.close()
		storetest.Must(t, b.open().Promote(t.Context(), true))
		a.rejoin(b)
		agree := func() {
			t.Helper()
			time.Sleep(2 * time.Second) // the nodes exchange their tables several times
			if atA, atB := a.offset(), b.offset(); atA != 2 || atB != 2 {
				t.Fatalf("the group is at %d at the former master, and at %d at the next one", atA, atB)
			}
		}
		agree()
		a.close()
		a.open().follows(b)
		storetest.Must(t, a.Promote(t.Context(), false))
		b.follows(a)
		agree()

		scheduler, err = schedule.Open(a.Store(), schedule.Options{})
		storetest.Must(t, err)
		defer scheduler.Close()
		time.Sleep(time.Until(due))
		waitfor.Equal(t, "the unread messages with that of the timer", 8, func() int { return len(a.pull(2).offsets) })
		a.commit(10)
		b.hasOffset(10)
	})
}
