package group_test

import (
	"errors"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/group"
)

// takeOver copies the log of a master, and exchanges the roles.
func (n *node) takeOver(master *node) {
	must(n.t, master.store.SetRole(ctx, getmessage.Slave))
	ends, buf := master.store.Stats(), make([]byte, master.store.SegmentSize())
	for at := max(n.store.Stats().Written, ends.Min); at < ends.Written; {
		size, err := master.store.Replica().ReadRaw(at, buf)
		must(n.t, errors.Join(err, n.store.Replica().AppendRaw(ctx, at, buf[:size])))
		at += int64(size)
	}
	must(n.t, n.store.SetRole(ctx, getmessage.Master))
}

// A node that joins after the records of a deleted topic have expired gets no tombstone. The first node still has it.
func TestOldTombstoneDeletesNoStateOfAnotherMaster(t *testing.T) {
	first := start(t, warmlog.Options{}, group.Options{})
	first.send(0, "deleted")
	must(t, errors.Join(first.store.DeleteTopic(ctx, "jobs"), first.fill(3, 40<<10)))
	first.expire()
	second := start(t, warmlog.Options{Role: getmessage.Slave}, group.Options{})
	second.takeOver(first)
	second.begin()
	first.takeOver(second)
	if first.passMinute(); first.end("jobs") != 3 {
		t.Error("the scheduled message is not delivered")
	}
	first.expect(group.Request{}, "a2")
	first.expect(group.Request{}, "c1")
}
