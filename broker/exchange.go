package broker

import (
	"context"
	"strings"
	"time"

	"github.com/warmlog/warmlog/progress"
	"github.com/warmlog/warmlog/replication"
)

// Documents with tables of a broker. All brokers with the same name send their topics, groups and progress, and merge those
// of the others: see [progress.Configs] and [progress.Consumers]. The progress of delayed messages is the leader's.
const (
	docTopics  = "topics"
	docGroups  = "groups"
	docDelays  = "delays"
	docOffsets = "offsets/" // the name of the broker's node follows
)

// offerTables lets the other brokers have topics and groups. The version of the documents is the time of the last change, so
// that a starting master whose tables are older, or were lost, has the newer ones before it accepts messages.
func (b *Broker) offerTables() {
	topics, groups, _ := b.tables.snapshot()
	version := func(v progress.DataVersion) int64 { return max(1, v.Timestamp*int64(time.Millisecond)) }
	b.node.SetDocument(replication.Document{Name: docTopics, Version: version(topics.Version), Data: topics.Encode()})
	b.node.SetDocument(replication.Document{Name: docGroups, Version: version(groups.Version), Data: groups.Encode()})
}

// documentsChanged sends the tables to the other brokers with this name.
func (b *Broker) documentsChanged() {
	b.sending.Lock()
	defer b.sending.Unlock()
	b.node.SetDocument(replication.Document{Name: docMembers + nodeName(b.o.ID), Data: b.clients.encodeMembers()})
	b.node.SetDocument(replication.Document{Name: docOffsets + nodeName(b.o.ID), Data: b.progress().Offsets().Encode()})
	unsent := b.tables.unsent.Swap(false) // before the snapshot: a later change sets it again
	topics, groups, delays := b.tables.snapshot()
	if unsent {
		b.node.SetDocument(replication.Document{Name: docTopics, Data: topics.Encode()})
		b.node.SetDocument(replication.Document{Name: docGroups, Data: groups.Encode()})
	}
	if b.node.IsMaster() {
		b.node.SetDocument(replication.Document{Name: docDelays, Data: delays.Encode()})
	}
}

// share makes the broker send its tables soon.
func (b *Broker) share() {
	select {
	case b.shares <- struct{}{}:
	default: // it will already
	}
}

// runShares sends the tables after calls of share, until ctx ends. Each time it encodes all of them. So that many changes
// cannot take more than half of a processor, it pauses for as long as it has worked.
func (b *Broker) runShares(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-b.shares:
		}
		began := time.Now()
		b.documentsChanged()
		pause(ctx, time.Since(began))
	}
}

// sharesOften reports whether the table of progress is small enough to be sent every half second. A large one is sent
// when it is saved.
func (b *Broker) sharesOften() bool {
	const small = 128 << 10 // bytes
	d, _ := b.node.Document(docOffsets + nodeName(b.o.ID))
	return len(d.Data) < small
}

// received merges a document of another broker.
func (b *Broker) received(d replication.Document) {
	select {
	case <-b.started: // node is set
	case <-b.ctx.Done():
		return
	}
	var err error
	if id, ok := strings.CutPrefix(d.Name, docAbout); ok {
		err = b.receiveInfo(id, d.Data)
	} else if strings.HasPrefix(d.Name, docOffsets) {
		err = b.mergeProgress(d)
	} else if strings.HasPrefix(d.Name, docLocks) {
		err = b.locks.merge(d, time.Now())
	} else if strings.HasPrefix(d.Name, docUsers) {
		err = b.mergeUsers(d.Data)
	} else {
		if d.Name == docLeader {
			b.roleChanged()
		}
		err = b.receiveTable(d, false)
	}
	if err != nil {
		b.o.Logger.Error("a table of another broker is ignored", "name", d.Name, "error", err)
	}
}

// receiveTable takes over what is newer in a table of another broker. The tables of a RocketMQ master have no stamps.
func (b *Broker) receiveTable(d replication.Document, fromRocketMQ bool) error {
	changed, newer := false, false
	switch t := b.tables; d.Name {
	case docTopics:
		topics, err := progress.ParseTopics(d.Name, d.Data)
		if err != nil {
			return err
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		if changed, newer = receive(&t.topics.Configs, topics.Configs, fromRocketMQ); changed {
			t.addSystemTopicsLocked()
		}
	case docGroups:
		groups, err := progress.ParseGroups(d.Name, d.Data)
		if err != nil {
			return err
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		changed, newer = receive(&t.groups.Configs, groups.Configs, fromRocketMQ)
	case docDelays:
		delays, err := progress.ParseDelayOffsets(d.Name, d.Data)
		if err != nil || b.node.IsMaster() || b.promoting.Load() {
			return err
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.delays = *delays
	}
	if changed {
		b.work.Go(b.saveTopics) // the caller receives the log, and must not wait for the disk
		b.names.Update()
	}
	if newer {
		b.tables.unsent.Store(true)
		b.share()
	}
	return nil
}

func receive[V any](own *progress.Configs[V], from progress.Configs[V], fromRocketMQ bool) (changed, newer bool) {
	if fromRocketMQ {
		return own.Follow(from), false
	}
	return own.Merge(from)
}
