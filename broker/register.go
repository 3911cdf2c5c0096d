package broker

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/nameservice"
	"github.com/warmlog/warmlog/broker/routing"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/replication"
)

// docLeader is the document with the configured id of the leader. Its version is the leader's epoch.
const docLeader = "leader"

// spareID is the id of a follower whose configured id is 0, until it knows the leader. No other broker has it.
const spareID = 1 << 20

// brokerID returns the id of this broker for clients and name servers: 0 for the leader, and the configured id for a
// follower. A follower whose configured id is 0 has the configured id of the leader instead.
func (b *Broker) brokerID() int64 {
	if b.node.IsMaster() {
		return routing.MasterID
	}
	if b.o.ID != routing.MasterID {
		return b.o.ID
	}
	leader, _ := b.node.Document(docLeader)
	if id, err := strconv.ParseInt(string(leader.Data), 10, 64); err == nil && id != routing.MasterID {
		return id
	}
	return spareID
}

// roleChanged registers the broker in its present role at once.
func (b *Broker) roleChanged() {
	queues := slices.DeleteFunc(b.store.Queues(), func(q consumequeue.Named) bool { return q.Topic == warmlog.JournalTopic })
	if restored := b.tables.RestoreTopics(queues); len(restored) > 0 {
		b.o.Logger.Warn("restored topics that have messages, but no configuration", "topics", restored)
	}
	if b.node.IsMaster() && b.store.Role() == getmessage.Master { // it accepts messages
		b.node.SetDocument(replication.Document{Name: docLeader, Version: b.node.Epoch(), Data: strconv.AppendInt(nil, b.o.ID, 10)})
		b.tables.MarkUnsent()
		b.share()
	}
	b.names.Update()
}

// registration returns the registration of this broker as it is now, or nil before its replication has started.
func (b *Broker) registration() *nameservice.Registration {
	select {
	case <-b.started:
	default:
		return nil
	}
	r := &nameservice.Registration{Cluster: b.o.Cluster, Name: b.o.Name, ID: b.brokerID(), Address: b.address, ActingMaster: !b.o.NoSlaveRead}
	if at := b.node.Address(); at != nil {
		r.HA = reachable(at)
	}
	topics := b.tables.Snapshot().Topics
	r.Version = topics.Version
	r.Version.StateVersion = b.node.Epoch() // a master of an older epoch does not replace this one
	if r.ID == routing.MasterID {
		r.Topics = topics.Table
	}
	return r
}

// topicsChanged saves the topics and groups, and sends them to the name servers and the other brokers.
func (b *Broker) topicsChanged() {
	b.saveTopics()
	b.names.Update()
	b.share()
}

func (b *Broker) saveTopics() {
	if err := b.tables.SaveConfigs(); err != nil {
		b.o.Logger.Error("topics and groups are not saved", "error", err)
	}
}

const (
	// connectionCheck is how soon a slave registers again when its master disconnects or returns.
	connectionCheck = 200 * time.Millisecond
	// searchInterval is the time between registrations of a slave without a master.
	searchInterval = time.Second
)

// findMaster lets a slave without a master register more often, until ctx ends: the answer has the master's address.
func (b *Broker) findMaster(ctx context.Context) {
	connected, last := false, time.Now()
	for pause(ctx, connectionCheck) {
		was := connected
		connected = b.node.IsMaster() || b.hasMaster()
		if connected != was || !connected && time.Since(last) >= searchInterval {
			last = time.Now()
			b.names.Update()
		}
	}
}

// hasMaster reports whether this slave is connected with its master.
func (b *Broker) hasMaster() bool {
	return !b.node.IsMaster() && slices.ContainsFunc(b.node.Others(nil), func(one replication.Other) bool { return one.Connected })
}

// masterFound stores the master's address that a name server has returned.
func (b *Broker) masterFound(r nameservice.Registered) {
	if r.MasterHA != "" {
		b.master.Store(&r)
	}
}

// masterHA returns the master's address for slaves, or an empty string while it is unknown.
func (b *Broker) masterHA() string {
	if b.o.Master != nil {
		return b.o.Master()
	}
	if master := b.master.Load(); master != nil {
		return master.MasterHA
	}
	return ""
}
