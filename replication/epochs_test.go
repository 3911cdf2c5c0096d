package replication_test

import (
	"testing"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/replication"
)

// Consumers are set back to the end of the epoch that they have read. Epochs without records leave gaps in the numbers.
func TestEpochEndsWhereTheNextOneWithRecordsBegins(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 3, acks: 1})
		master := g.members[0]
		first, want := master.node.Epoch(), master.node.Status().Written
		master.setAcks(2)
		master.setAcks(1)
		g.confirm(1)
		for epoch := first; epoch <= first+2; epoch++ {
			end, ended := master.node.Part().EpochEnd(epoch)
			if isLast := epoch == first+2; ended == isLast || (ended && end != want) {
				t.Errorf("epoch %d has ended: %v, at %d; the last one begins at %d", epoch, ended, end, want)
			}
		}
	})
}

// outgrowWithout is outgrow while a member is down.
func (g *group) outgrowWithout(down *machine) {
	g.t.Helper()
	all := g.members
	defer func() { g.members = all }()
	g.members = g.except(down)
	g.outgrow()
}

// The new master's log has expired beyond the end of the former master's.
func TestAbandonedRecordsReachQuarantineBeforeALogStartsOver(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := startGroup(t, groupOptions{size: 2})
		a, b := g.members[0], g.members[1]
		a.cut(b)
		storetest.Append(t, a.store, "abandoned", 0, 0, 1)
		a.stop()
		must(t, b.promote(true))
		a.connect() // only now, because the network still has the record
		g.outgrowWithout(a)
		a.start()
		g.converge(a, b)
		if !isInQuarantine(t, a.dir, "abandoned") {
			t.Error("the record of the abandoned epoch is deleted")
		}
	})
}

// Both logs were written before their first epochs, so nothing shows that one is a part of the other.
func TestLogFromBeforeTheFirstEpochIsNotTakenForAnExpiredOne(t *testing.T) {
	t.Parallel()
	for name, isBackup := range map[string]bool{"a store without replication": false, "a backup": true} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := newGroup(t, groupOptions{size: 2})
			master, other := g.members[0], g.members[1]
			master.options.Replicas = nil
			for m, count := range map[*machine]int{master: 20, other: 10} {
				o := m.storeOptions()
				o.Role = getmessage.Master
				store := openWith(t, m.dir, o)
				storetest.Append(t, store, "topic-of-"+m.name, 0, 0, count)
				must(t, store.Close())
			}
			if isBackup { // its epoch has no record
				source := startOn(t, other.dir, openWith(t, other.dir, other.storeOptions()), replication.Options{})
				awaitReady(t, source)
				other.dir = backUp(t, source.store)
			}
			master.start()
			g.outgrowWithout(other)
			other.start()
			g.converge(master, other)
			if !isInQuarantine(t, other.dir, "topic-of-b") {
				t.Error("the records of the other log are deleted")
			}
		}))
	}
}
