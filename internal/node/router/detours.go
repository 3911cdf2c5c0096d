package router

import (
	"slices"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/routing"
)

// detours tracks consumers that were sent to a slave which could not serve them.
//
// After an error code, RocketMQ's Java and Go push consumers wait for 3 s and ask the same broker again. After "retry
// immediately" and "not found", they ask the suggested broker at once. So a slave returns such consumers with these
// codes, and reports them in its Info. Source: DefaultMQPushConsumerImpl.pullMessage, pushConsumer.pullMessage.
type detours struct {
	returned recentPulls // sent back to the master, or to a keeper; a client that repeats one cannot reach that node

	// At a slave.
	reported refusals
}

// reportedFor is how long the master avoids a slave. The next attempt costs the consumer one round trip.
const reportedFor = 10 * time.Second

// reportRefusal makes the master keep the consumer of a pull away from this slave.
func (r *Router) reportRefusal(id PullID) {
	if r.detours.reported.add(id, reportedFor) {
		r.announce()
	}
}

// reportResult reports to the master whether this slave can serve the consumer of a pull. It returns true if the
// consumer should continue at the master at once, without a long poll or RetryDelay.
func (r *Router) reportResult(p *Pull, batch *getmessage.Batch, answer routing.Answer) (leaves bool) {
	if r.options.Rules == routing.RocketMQ || r.store.Role() != getmessage.Slave || p.Outdated {
		return false
	}
	repeats := answer.Code == routing.PullRetryImmediately && batch.NextOffset == p.Request.Offset
	switch {
	case answer.Code == routing.Success:
		if r.detours.reported.remove(p.ID) {
			r.announce()
		}
	case answer.Broker != routing.MasterID:
	case (repeats || answer.Code == routing.PullNotFound) && r.lacksEntries(p, batch):
		r.reportRefusal(p.ID)
		return r.detours.returned.add(p.ID)
	case repeats: // outside of this log
		r.announce()
		return r.detours.returned.add(p.ID)
	}
	return false
}

// lacksEntries reports whether the queue of a pull without messages is behind the log of this slave, or behind the
// consumer. The master knows only where that log begins and ends, so it would send the consumer back.
func (r *Router) lacksEntries(p *Pull, batch *getmessage.Batch) bool {
	if p.Request.Offset != batch.MaxOffset {
		return batch.Status != getmessage.OffsetTooSmall
	}
	ends := parts.Of(r.store).Ends()
	return ends.Failed != nil || ends.Written-ends.Visible > 2*returnBelow(batch)
}

// markRefusing marks the slaves of this master as not readable that have refused the consumer of a pull.
func (r *Router) markRefusing(slaves []routing.Peer, id PullID) {
	key := id.consumer()
	for i, slave := range slaves {
		if _, reported := slices.BinarySearch(r.Slave(slave.ID).Refused, key); reported {
			slaves[i].Readable = false
		}
	}
}
