package broker

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/cluster"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/settings"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/progress"
)

// maxName limits the name of a deleted topic or group, which stays in the table of progress even if it never existed.
const maxName = 255 // bytes

// updateTopic handles UPDATE_AND_CREATE_TOPIC.
func (b *Broker) updateTopic(r *remoting.Request, _ *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	name := h.String("topic")
	topic := progress.Topic{
		ReadQueues:  h.Int32("readQueueNums"),
		WriteQueues: h.Int32("writeQueueNums"),
		Perm:        h.Int32("perm"),
		FilterType:  h.OptionalString("topicFilterType"),
		Order:       h.OptionalString("order") == "true",
		SysFlag:     int32(h.OptionalInt("topicSysFlag", 0)),
	}
	switch {
	case h.Err != nil:
		return h.Err
	case !b.replication.IsMaster():
		return b.requireMaster()
	case !protocol.ValidTopic(name):
		return protocol.Refuse(remoting.InvalidParameter, "invalid topic name %q", name)
	case protocol.IsSystemTopic(name):
		return protocol.Refuse(remoting.InvalidParameter, "topic %s is reserved for the broker", name)
	case topic.FilterType != "" && topic.FilterType != "SINGLE_TAG" && topic.FilterType != "MULTI_TAG":
		return protocol.Refuse(remoting.InvalidParameter, "invalid filter type %.20q", topic.FilterType)
	case topic.ReadQueues < 0 || topic.WriteQueues < 0 || topic.Perm < 0:
		return protocol.Refuse(remoting.InvalidParameter,
			"%d read queues, %d write queues and permission %d must not be negative",
			topic.ReadQueues, topic.WriteQueues, topic.Perm)
	case max(topic.ReadQueues, topic.WriteQueues) > protocol.MaxQueues:
		return protocol.Refuse(remoting.InvalidParameter, "%d read queues or %d write queues exceed the limit of %d",
			topic.ReadQueues, topic.WriteQueues, protocol.MaxQueues)
	}
	if topic.FilterType == "" {
		topic.FilterType = "SINGLE_TAG"
	}
	err := b.cluster.Settings().Change(b.ctx, topicKey(name), func(tables *metadata.Tables) (err error) {
		old, exists := tables.Topic(name)
		topic.Rest = old.Rest
		if exists && old.Attributes == nil { // RocketMQ 4.9 has no attributes
			old.Attributes = map[string]string{}
		}
		topic.Attributes, err = metadata.ChangeAttributes(old.Attributes, h.OptionalString("attributes"))
		if err != nil {
			return err
		}
		return tables.SetTopic(name, topic)
	})
	if err == nil {
		b.cluster.Names().Wait(b.ctx)
	}
	return err
}

func topicKey(name string) settings.Key { return settings.Key{Table: settings.Topics, Name: name} }
func groupKey(name string) settings.Key { return settings.Key{Table: settings.Groups, Name: name} }

// changeGroup changes a group as [metadata.Tables.UpdateGroup] does, and waits until that is confirmed.
func (b *Broker) changeGroup(name string, update func(*progress.Group, bool) bool) error {
	return b.cluster.Settings().Change(b.ctx, groupKey(name), func(tables *metadata.Tables) error {
		return tables.UpdateGroup(name, update)
	})
}

// systemTopics handles GET_SYSTEM_TOPIC_LIST_FROM_BROKER. The dashboard hides these topics.
func (b *Broker) systemTopics(_ *remoting.Request, answer *remoting.Command) (err error) {
	topics := b.tables.Snapshot().Topics
	list := []string{b.o.Cluster + protocol.ReplySuffix}
	for name := range topics.Table {
		if protocol.IsSystemTopic(name) {
			list = append(list, name)
		}
	}
	answer.Body, err = json.Marshal(map[string]any{"topicList": list})
	return err
}

// topicConfig handles GET_TOPIC_CONFIG.
func (b *Broker) topicConfig(r *remoting.Request, answer *remoting.Command) error {
	name, _ := r.Fields.Get("topic")
	topic, ok := b.tables.Topic(name)
	if !ok {
		return protocol.Refuse(remoting.TopicNotExist, "No topic in this broker. topic: %s", name)
	}
	answer.Body = topic.Encode(name)
	return nil
}

// deleteTopic handles DELETE_TOPIC_IN_BROKER. It deletes a topic with its messages and the progress of its consumers.
func (b *Broker) deleteTopic(r *remoting.Request, _ *remoting.Command) error {
	name, _ := r.Fields.Get("topic")
	if name == "" || len(name) > maxName || protocol.IsSystemTopic(name) {
		return protocol.Refuse(remoting.InvalidParameter, "topic %q cannot be deleted", name)
	}
	if !b.replication.IsMaster() {
		return b.deleteAtMaster(r)
	}
	return b.cluster.Settings().Delete(b.ctx, topicKey(name), true)
}

// deleteAtMaster passes a deletion on to the master. mqadmin sends it to each broker, in no fixed order, and stops at
// the first error.
func (b *Broker) deleteAtMaster(r *remoting.Request) error {
	if err := b.cluster.AskMaster(r); !errors.Is(err, cluster.ErrNoMaster) {
		return err
	}
	return protocol.Refuse(remoting.ServiceNotAvailable, "this broker is a slave: send the request to its master")
}

// purge deletes what belongs to a deleted topic or group: see [settings.Options].
func (b *Broker) purge(ctx context.Context, key settings.Key) (err error) {
	defer b.shareTables()
	if key.Table == settings.Groups {
		// The leases come first. Without the progress, retention would take them for those of an existing group.
		if err = b.pops.DeleteLeases(ctx, key.Name); err == nil {
			b.offsets.Progress().DeleteGroup(key.Name)
		}
		return err
	}
	b.pops.WithTopic(key.Name, func() {
		b.offsets.Progress().DeleteTopic(key.Name)
		err = b.store.DeleteTopic(ctx, key.Name)
	})
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		return nil
	}
	return err
}

// updateGroup handles UPDATE_AND_CREATE_SUBSCRIPTIONGROUP. The body has a group as in subscriptionGroup.json.
func (b *Broker) updateGroup(r *remoting.Request, _ *remoting.Command) error {
	if err := b.requireMaster(); err != nil {
		return err
	}
	var body struct {
		GroupName string `json:"groupName"`
	}
	if err := protocol.Unmarshal(r.Body, &body); err != nil {
		return err
	}
	name, _ := json.Marshal(body.GroupName) // encoding a string never fails
	text := append(append(append([]byte(`{"subscriptionGroupTable":{`), name...), ':'), r.Body...)
	groups, err := progress.ParseGroups("request", append(text, "}}"...))
	if err != nil {
		return protocol.Refuse(remoting.InvalidParameter, "%v", err)
	}
	g := groups.Table[body.GroupName]
	if g.RetryQueues > protocol.MaxQueues {
		return protocol.Refuse(remoting.InvalidParameter, "%d retry queues exceed the limit of %d",
			g.RetryQueues, protocol.MaxQueues)
	}
	return b.changeGroup(body.GroupName, func(stored *progress.Group, _ bool) bool {
		g.PopTopics = stored.PopTopics // setMode changes them
		*stored = g
		return true
	})
}

// groupConfig handles GET_SUBSCRIPTIONGROUP_CONFIG. It creates an unknown group, which RocketMQ's proxy relies on.
func (b *Broker) groupConfig(r *remoting.Request, answer *remoting.Command) error {
	name, _ := r.Fields.Get("group")
	g, err := b.tables.EnsureGroup(name)
	answer.Body = g.Encode(name)
	return err
}

// deleteGroup handles DELETE_SUBSCRIPTIONGROUP. It deletes a group, and its progress if the request says so.
func (b *Broker) deleteGroup(r *remoting.Request, _ *remoting.Command) error {
	name, _ := r.Fields.Get("groupName")
	if len(name) > maxName {
		return protocol.Refuse(remoting.InvalidParameter, "field groupName has %d bytes, the limit is %d",
			len(name), maxName)
	}
	if !b.replication.IsMaster() {
		return b.deleteAtMaster(r)
	}
	clean, _ := r.Fields.Get("cleanOffset")
	if err := b.cluster.Settings().Delete(b.ctx, groupKey(name), clean == "true"); err != nil || clean == "true" {
		return err
	}
	return b.pops.RetireDeletedGroups(b.ctx)
}

// RocketMQ's slaves copy the tables with the following requests.

func (b *Broker) allTopics(_ *remoting.Request, answer *remoting.Command) error {
	topics := b.tables.Snapshot().Topics
	answer.Body = topics.Encode()
	return nil
}

func (b *Broker) allGroups(_ *remoting.Request, answer *remoting.Command) error {
	groups := b.tables.Snapshot().Groups
	answer.Body = groups.Encode()
	return nil
}

func (b *Broker) allOffsets(_ *remoting.Request, answer *remoting.Command) error {
	answer.Body = b.offsets.Progress().Offsets().Encode()
	return nil
}

func (b *Broker) allDelays(_ *remoting.Request, answer *remoting.Command) error {
	delays := b.tables.Snapshot().Delays
	answer.Body = delays.Encode()
	return nil
}
