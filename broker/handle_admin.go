package broker

import (
	"encoding/json"
	"errors"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/protocol"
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
	old, exists := b.tables.Topic(name)
	topic.Rest = old.Rest
	if exists && old.Attributes == nil { // RocketMQ 4.9 has no attributes
		old.Attributes = map[string]string{}
	}
	var err error
	if topic.Attributes, err = metadata.ChangeAttributes(old.Attributes, h.OptionalString("attributes")); err != nil {
		return err
	}
	if err := b.tables.SetTopic(name, topic); err != nil {
		return err
	}
	b.cluster.Names().Wait(b.ctx)
	return nil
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
	if err := b.requireMaster(); err != nil {
		return err
	}
	var err error
	b.pops.WithTopic(name, func() {
		b.tables.DeleteTopic(name)
		b.offsets.Progress().DeleteTopic(name)
		err = b.store.DeleteTopic(b.ctx, name)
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
	return b.tables.UpdateGroup(body.GroupName, func(stored *progress.Group, _ bool) bool {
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
	if err := b.requireMaster(); err != nil {
		return err
	}
	name, _ := r.Fields.Get("groupName")
	if len(name) > maxName {
		return protocol.Refuse(remoting.InvalidParameter, "field groupName has %d bytes, the limit is %d",
			len(name), maxName)
	}
	b.tables.DeleteGroup(name)
	defer b.shareTables()
	if clean, _ := r.Fields.Get("cleanOffset"); clean != "true" {
		return b.pops.RetireDeletedGroups(b.ctx)
	}
	// The leases come first. Without the progress, retention would take them for those of a group that still exists.
	if err := b.pops.DeleteLeases(b.ctx, name); err != nil {
		return err
	}
	b.offsets.Progress().DeleteGroup(name)
	return nil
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
