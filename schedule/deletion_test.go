package schedule_test

import (
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/schedule"
)

func (n *node) atQueue(due int64, topic string, id int32) error {
	_, err := n.At(ctx, &message.Message{Topic: topic, QueueID: id}, second(due))
	return err
}

func TestDeletionOfATopicThatHasOnlyWaitingMessages(t *testing.T) {
	o := warmlog.Options{SegmentSize: 32 << 10, Retention: warmlog.Retention{MaxBytes: 64 << 10}}
	storetest.Each(t, map[string]func(n *node) *node{
		"running": func(n *node) *node { return n },
		"restarted": func(n *node) *node {
			n.restart()
			return n
		},
		"promoted": func(master *node) *node {
			slaveOptions := o
			slaveOptions.Role = getmessage.Slave
			n := start(master.t, slaveOptions)
			must(n.t, parts.Of(n.store).ApplyDeletions(master.store.Deletions()))
			n.copyFrom(master)
			must(n.t, n.store.SetRole(ctx, getmessage.Master))
			return n
		},
		"tombstone expired": func(n *node) *node {
			for range 3 {
				n.fill(10)
				n.retain()
			}
			n.restart()
			if left := n.store.Deletions(); len(left) > 0 {
				n.t.Errorf("tombstones: %v", left)
			}
			return n
		},
	}, func(t *testing.T, then func(*node) *node) {
		storetest.Each(t, map[string]bool{"scheduler": true, "no scheduler": false}, func(t *testing.T, isOpen bool) {
			n := start(t, o)
			n.at(5, "deleted timer")
			n.delay("deleted level")
			must(t, n.atQueue(5, "out", 7))
			must(t, n.atQueue(5, "other", 0))
			if !isOpen {
				must(t, n.Close())
			}
			is(t, n.store.DeleteTopic(ctx, "unknown"), warmlog.ErrUnknownQueue)
			must(t, n.store.DeleteTopic(ctx, "out"))
			is(t, n.store.DeleteTopic(ctx, "out"), warmlog.ErrUnknownQueue)
			if !isOpen {
				n.open(schedule.Options{})
			}
			n.at(5, "new")
			n = then(n)
			n.expect(10, 0, "new")
			for _, q := range n.store.Queues() {
				if q.Topic == "out" && q.ID != 0 {
					t.Errorf("the deleted queue %d is back", q.ID)
				}
			}
			if end, err := n.store.QueueEnd(ctx, "other", 0); end != 1 {
				t.Errorf("the other topic has %d messages: %v", end, err)
			}
			n.wantCondition(warmlog.WorkLost, false)
		})
	})
}

func TestDeletedTimersFreeTheirPlacesAndDiskSpaceAtOnce(t *testing.T) {
	var events []warmlog.Deletion
	record := func(d warmlog.Deletion) { events = append(events, d) }
	n := start(t, warmlog.Options{Events: warmlog.Events{Deleted: record}})
	must(t, n.Close())
	n.open(schedule.Options{MaxWaiting: 3})
	for _, id := range []int32{0, 1, 17} { // the last two have the same hash
		must(t, n.atQueue(5, "out", id))
	}
	headroom := &parts.Of(n.store).Appender.Headroom
	before := headroom.Load()
	must(t, n.store.DeleteQueue(ctx, "out", 1))
	if headroom.Load() >= before {
		t.Errorf("the headroom has %d bytes, and had %d", headroom.Load(), before)
	}
	must(t, n.atQueue(5, "other", 0))
	is(t, n.atQueue(5, "other", 0), schedule.ErrFull)

	must(t, n.store.DeleteTopic(ctx, "out"))
	must(t, n.store.Close())
	n.store = storetest.Create(t, n.store.Dir(), n.o)
	n.open(schedule.Options{MaxWaiting: 3})
	must(t, n.atQueue(5, "other", 0))
	must(t, n.atQueue(5, "other", 0))
	is(t, n.atQueue(5, "other", 0), schedule.ErrFull)
	if len(events) != 1 || events[0].QueueID != 1 {
		t.Errorf("events: %v, want one for queue 1", events)
	}
}

func TestJournalCannotBeDeletedUnderItsScheduler(t *testing.T) {
	n := start(t, warmlog.Options{})
	n.at(1, "kept")
	n.at(5, "discarded")
	is(t, n.store.DeleteTopic(ctx, warmlog.JournalTopic), warmlog.ErrInvalid)
	is(t, n.store.DeleteQueue(ctx, warmlog.JournalTopic, 0), warmlog.ErrInvalid)
	n.expect(1, 0, "kept")
	must(t, n.Close())
	must(t, n.store.DeleteTopic(ctx, warmlog.JournalTopic))
	n.open(schedule.Options{})
	n.expect(5, 0, "kept")
}
