package router

import (
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/routing"
)

// A loop of node.Node.Consume, or a program that calls Store.Get for a group, reads the store without a pull of the
// router. These readers get verdicts, too. Otherwise the status pages would show them as stopped.

// NoteRead notes that such a reader has got a batch.
func (r *Router) NoteRead(name remote.Name, batch *getmessage.Batch) {
	if batch.Status == getmessage.OffsetFoundNull { // it waits for a fetch, which leaves a verdict of its own
		return
	}
	reason := Direct
	if r.replication.IsMaster() {
		reason = reasonOfStaying(&batch.Decision)
	}
	r.verdicts.put(keyOf(name.Group, name.Topic, name.QueueID), routing.MasterID, reason, time.Time{})
}

// reasonOfStaying explains a read of a consumer that cannot leave the master.
func reasonOfStaying(d *getmessage.Decision) Reason {
	switch {
	case d.Fetched:
		return Fetched
	case d.SuggestSlave:
		return OwnDisk
	}
	return reasonOfNearness(d)
}

// noteLoops renews the verdicts of the loops at a master. A loop reads nothing while it waits for a message, or while
// its function works, and either can take hours.
func (r *Router) noteLoops() {
	if !r.Leads() {
		return
	}
	for _, p := range r.options.Offsets.Loops() {
		r.verdicts.put(keyOf(p.Group, p.Topic, loopQueue), routing.MasterID, Consumes, time.Time{})
	}
}
