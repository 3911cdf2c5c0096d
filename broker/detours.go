package broker

import (
	"slices"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/broker/routing"
	"github.com/warmlog/warmlog/getmessage"
)

// detours tracks consumers that were sent to a slave which could not serve them.
//
// After an error code, RocketMQ's Java and Go push consumers wait for 3 s and ask the same broker again. After "retry
// immediately" and "not found", they ask the suggested broker at once. So a slave returns such consumers with these
// codes, and reports them in its brokerInfo. Source: DefaultMQPushConsumerImpl.pullMessage, pushConsumer.pullMessage.
type detours struct {
	// At a slave.
	returned recentPulls // sent back to the master; a client that repeats one cannot reach the master
	reported refusals

	// At a master, for slaves that report no refusals.
	expected recentPulls // should arrive at such a slave; one that arrives here was not served there
	inferred refusals
}

// How long the master avoids a slave. The next attempt costs the consumer one round trip if the slave reports refusals,
// and otherwise retryDelay.
const (
	reportedFor = 10 * time.Second
	inferredFor = time.Minute
)

// expireRefusals lets consumers try their slaves again. The master also learns where this log begins after retention.
func (b *Broker) expireRefusals(now time.Time) {
	b.detours.reported.expire(now)
	b.detours.inferred.expire(now)
	b.sendInfo()
}

// reportRefusal makes the master keep the consumer of a pull away from this slave.
func (b *Broker) reportRefusal(id pullID) {
	if b.detours.reported.add(id, reportedFor) {
		b.sendInfo()
	}
}

// reportResult reports to the master whether this slave can serve the consumer of a pull. It returns true if the
// consumer should continue at the master at once, without a long poll or retryDelay.
func (b *Broker) reportResult(p *pullRequest, batch *getmessage.Batch, to routing.Answer) (leaves bool) {
	if b.o.Rules == routing.RocketMQ || b.store.Role() != getmessage.Slave || p.subscriptionChanged {
		return false
	}
	switch {
	case to.Code == remoting.Success:
		if b.detours.reported.remove(p.id) {
			b.sendInfo()
		}
	case to.Broker != routing.MasterID:
	case to.Code == remoting.PullNotFound && p.req.Offset != batch.MaxOffset: // this queue lacks entries
		b.reportRefusal(p.id)
		return b.detours.returned.add(p.id)
	case to.Code == remoting.PullRetryImmediately && batch.NextOffset == p.req.Offset: // outside of this log
		b.sendInfo()
		return b.detours.returned.add(p.id)
	}
	return false
}

// markRefusing marks the slaves of this master as not readable that have refused the consumer of a pull.
func (b *Broker) markRefusing(slaves []routing.Peer, id pullID) {
	if b.detours.expected.has(id) {
		b.detours.inferred.add(id, inferredFor)
	}
	key := id.consumer()
	for i, slave := range slaves {
		info := b.slaveInfo(slave.ID)
		_, reported := slices.BinarySearch(info.Refused, key)
		if reported || info.omitsRefusals() && b.detours.inferred.has(key) {
			slaves[i].Readable = false
		}
	}
}

// expectAt notes that this master sends the consumer of a pull to a slave, for the queue offset next.
func (b *Broker) expectAt(slave int64, id pullID, next int64) {
	if info := b.slaveInfo(slave); info.omitsRefusals() {
		id.offset = next
		b.detours.expected.add(id)
	}
}
