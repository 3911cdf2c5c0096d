package broker

import (
	"context"
	"strings"
	"time"

	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/progress"
	"github.com/warmlog/warmlog/replication"
)

// Documents with tables of a broker. All brokers with the same name send their topics, groups and progress, and merge those
// of the others: see [progress.Configs] and [progress.Consumers]. The progress of delayed messages is the leader's.
const (
	docTopics  = metadata.TopicsTable
	docGroups  = metadata.GroupsTable
	docDelays  = metadata.DelaysTable
	docOffsets = "offsets/" // the name of the broker's node follows
)

// offerTables lets the other brokers have topics and groups. The version of the documents is the time of the last change, so
// that a starting master whose tables are older, or were lost, has the newer ones before it accepts messages.
func (b *Broker) offerTables() {
	tables := b.tables.Snapshot()
	topics, groups := tables.Topics, tables.Groups
	version := func(v progress.DataVersion) int64 { return max(1, v.Timestamp*int64(time.Millisecond)) }
	b.node.SetDocument(replication.Document{Name: docTopics, Version: version(topics.Version), Data: topics.Encode()})
	b.node.SetDocument(replication.Document{Name: docGroups, Version: version(groups.Version), Data: groups.Encode()})
}

// documentsChanged sends the tables to the other brokers with this name.
func (b *Broker) documentsChanged() {
	b.sending.Lock()
	defer b.sending.Unlock()
	b.node.SetDocument(replication.Document{Name: docMembers + nodeName(b.o.ID), Data: b.consumers.EncodeMembers()})
	b.node.SetDocument(replication.Document{Name: docOffsets + nodeName(b.o.ID), Data: b.progress().Offsets().Encode()})
	unsent := b.tables.TakeUnsent() // before the snapshot: a later change sets it again
	tables := b.tables.Snapshot()
	if unsent {
		b.node.SetDocument(replication.Document{Name: docTopics, Data: tables.Topics.Encode()})
		b.node.SetDocument(replication.Document{Name: docGroups, Data: tables.Groups.Encode()})
	}
	if b.node.IsMaster() {
		b.node.SetDocument(replication.Document{Name: docDelays, Data: tables.Delays.Encode()})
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
		err = b.locks.Merge(d.Name, d.Data, time.Now())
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
	merged, err := b.tables.Merge(d.Name, d.Data, fromRocketMQ)
	if merged.Changed {
		b.work.Go(b.saveTopics) // the caller receives the log, and must not wait for the disk
		b.names.Update()
	}
	if merged.Newer {
		b.share()
	}
	return err
}

// ownsDelays reports whether this broker delivers the delayed messages, or is about to.
func (b *Broker) ownsDelays() bool { return b.node.IsMaster() || b.promoting.Load() }

// docLocks is the document with the queue locks that a broker has granted. The name of its node follows.
const docLocks = "locks/"

// shareLocks sends the locks to the other brokers with this name, if they have changed.
func (b *Broker) shareLocks() {
	if b.locks.TakeUnsent() {
		b.node.SetDocument(replication.Document{Name: docLocks + nodeName(b.o.ID), Data: b.locks.Encode()})
	}
}

// docUsers is the document with the users that a broker has. The name of its node follows.
const docUsers = "users/"

// shareUsers sends the users to the other brokers with this name.
func (b *Broker) shareUsers() {
	if b.o.Users != nil {
		b.sending.Lock()
		defer b.sending.Unlock()
		b.node.SetDocument(replication.Document{Name: docUsers + nodeName(b.o.ID), Data: b.o.Users.Export()})
	}
}

// mergeUsers merges the users of another broker.
func (b *Broker) mergeUsers(exported []byte) error {
	if b.o.Users == nil {
		return errNoUsers
	}
	differed, err := b.o.Users.Merge(exported)
	if differed {
		b.work.Go(func() { // the caller receives the log, and must not wait for the disk
			b.shareUsers()
			_ = b.saveUsers() // Broker.save retries, and logs the error
		})
	}
	return err
}

func (b *Broker) saveUsers() error {
	if b.o.Users == nil {
		return nil
	}
	return b.o.Users.Save()
}
