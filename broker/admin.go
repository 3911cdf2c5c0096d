package broker

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/progress"
)

// maxQueues limits the queues of a topic. An answer about all of them must fit into a frame.
const maxQueues = 1 << 16

// maxName limits the name of a deleted topic or group, which stays in the table of progress even if it never existed.
const maxName = 255 // bytes

// updateTopic handles UPDATE_AND_CREATE_TOPIC.
func (b *Broker) updateTopic(r *remoting.Request, _ *remoting.Command) error {
	h := header{fields: r.Fields}
	name := h.string("topic")
	topic := progress.Topic{
		ReadQueues: h.int32("readQueueNums"), WriteQueues: h.int32("writeQueueNums"), Perm: h.int32("perm"),
		FilterType: h.optionalString("topicFilterType"), Order: h.optionalString("order") == "true", SysFlag: int32(h.optionalInt("topicSysFlag", 0)),
	}
	switch {
	case h.err != nil:
		return h.err
	case !b.node.IsMaster():
		return b.requireMaster()
	case !validTopic(name):
		return refuse(remoting.InvalidParameter, "invalid topic name %q", name)
	case isSystemTopic(name):
		return refuse(remoting.InvalidParameter, "topic %s is reserved for the broker", name)
	case topic.FilterType != "" && topic.FilterType != "SINGLE_TAG" && topic.FilterType != "MULTI_TAG":
		return refuse(remoting.InvalidParameter, "invalid filter type %.20q", topic.FilterType)
	case topic.ReadQueues < 0 || topic.WriteQueues < 0 || topic.Perm < 0:
		return refuse(remoting.InvalidParameter, "%d read queues, %d write queues and permission %d must not be negative", topic.ReadQueues, topic.WriteQueues, topic.Perm)
	case max(topic.ReadQueues, topic.WriteQueues) > maxQueues:
		return refuse(remoting.InvalidParameter, "%d read queues or %d write queues exceed the limit of %d", topic.ReadQueues, topic.WriteQueues, maxQueues)
	}
	if topic.FilterType == "" {
		topic.FilterType = "SINGLE_TAG"
	}
	old, exists := b.tables.topic(name)
	topic.Rest = old.Rest
	if exists && old.Attributes == nil { // RocketMQ 4.9 has no attributes
		old.Attributes = map[string]string{}
	}
	var err error
	if topic.Attributes, err = changeAttributes(old.Attributes, h.optionalString("attributes")); err != nil {
		return err
	}
	if err := b.tables.setTopic(name, &topic); err != nil {
		return err
	}
	b.names.Wait(b.ctx)
	return nil
}

// isInternalTopic reports whether clients must not send to a topic. Source: TopicValidator.
func isInternalTopic(topic string) bool {
	switch topic {
	case warmlog.JournalTopic, message.ScheduleTopic, halfTopic, markTopic, abandonedTopic, wheelTopic, "SELF_TEST_TOPIC", "OFFSET_MOVED_EVENT":
		return true
	}
	return false
}

// isSystemTopic reports whether clients must not change or delete a topic. Source: TopicValidator.
func isSystemTopic(topic string) bool {
	switch topic {
	case templateTopic, "BenchmarkTest", traceTopic, "CHECKPOINT_TOPIC":
		return true
	}
	return isInternalTopic(topic) || strings.HasPrefix(topic, "rmq_sys_")
}

// systemTopics handles GET_SYSTEM_TOPIC_LIST_FROM_BROKER. The dashboard hides these topics.
func (b *Broker) systemTopics(_ *remoting.Request, answer *remoting.Command) (err error) {
	topics, _, _ := b.tables.snapshot()
	list := []string{b.o.Cluster + replySuffix}
	for name := range topics.Table {
		if isSystemTopic(name) {
			list = append(list, name)
		}
	}
	answer.Body, err = json.Marshal(map[string]any{"topicList": list})
	return err
}

// topicConfig handles GET_TOPIC_CONFIG.
func (b *Broker) topicConfig(r *remoting.Request, answer *remoting.Command) error {
	name, _ := r.Fields.Get("topic")
	topic, ok := b.tables.topic(name)
	if !ok {
		return refuse(remoting.TopicNotExist, "No topic in this broker. topic: %s", name)
	}
	answer.Body = topic.Encode(name)
	return nil
}

// deleteTopic handles DELETE_TOPIC_IN_BROKER. It deletes a topic with its messages and the progress of its consumers.
func (b *Broker) deleteTopic(r *remoting.Request, _ *remoting.Command) error {
	name, _ := r.Fields.Get("topic")
	if name == "" || len(name) > maxName || isSystemTopic(name) {
		return refuse(remoting.InvalidParameter, "topic %q cannot be deleted", name)
	}
	if err := b.requireMaster(); err != nil {
		return err
	}
	b.pops.topic(name).Lock()
	defer b.pops.topic(name).Unlock()
	_ = b.tables.setTopic(name, nil) // fails only if the table grows
	b.progress().DeleteTopic(name)
	if err := b.store.DeleteTopic(b.ctx, name); err != nil && !errors.Is(err, warmlog.ErrUnknownQueue) {
		return err
	}
	return nil
}

// updateGroup handles UPDATE_AND_CREATE_SUBSCRIPTIONGROUP. The body has a group as in subscriptionGroup.json.
func (b *Broker) updateGroup(r *remoting.Request, _ *remoting.Command) error {
	if err := b.requireMaster(); err != nil {
		return err
	}
	var body struct {
		GroupName string `json:"groupName"`
	}
	if err := unmarshal(r.Body, &body); err != nil {
		return err
	}
	name, _ := json.Marshal(body.GroupName) // encoding a string never fails
	text := append(append(append([]byte(`{"subscriptionGroupTable":{`), name...), ':'), r.Body...)
	groups, err := progress.ParseGroups("request", append(text, "}}"...))
	if err != nil {
		return refuse(remoting.InvalidParameter, "%v", err)
	}
	g := groups.Table[body.GroupName]
	if g.RetryQueues > maxQueues {
		return refuse(remoting.InvalidParameter, "%d retry queues exceed the limit of %d", g.RetryQueues, maxQueues)
	}
	return b.tables.change(func() (bool, error) {
		g.PopTopics = b.tables.groups.Table[body.GroupName].PopTopics // setMode changes them
		return true, b.tables.setGroupLocked(body.GroupName, &g)
	})
}

// groupConfig handles GET_SUBSCRIPTIONGROUP_CONFIG. It creates an unknown group, which RocketMQ's proxy relies on.
func (b *Broker) groupConfig(r *remoting.Request, answer *remoting.Command) error {
	name, _ := r.Fields.Get("group")
	g, err := b.tables.group(name)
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
		return refuse(remoting.InvalidParameter, "field groupName has %d bytes, the limit is %d", len(name), maxName)
	}
	_ = b.tables.setGroup(name, nil) // fails only if the table grows
	defer b.share()
	if clean, _ := r.Fields.Get("cleanOffset"); clean == "true" {
		b.progress().DeleteGroup(name)
		return b.deleteLeases(name)
	}
	return nil
}

// RocketMQ's slaves copy the tables with the following requests.

func (b *Broker) allTopics(_ *remoting.Request, answer *remoting.Command) error {
	topics, _, _ := b.tables.snapshot()
	answer.Body = topics.Encode()
	return nil
}

func (b *Broker) allGroups(_ *remoting.Request, answer *remoting.Command) error {
	_, groups, _ := b.tables.snapshot()
	answer.Body = groups.Encode()
	return nil
}

func (b *Broker) allOffsets(_ *remoting.Request, answer *remoting.Command) error {
	answer.Body = b.tables.consumers.Offsets().Encode()
	return nil
}

func (b *Broker) allDelays(_ *remoting.Request, answer *remoting.Command) error {
	_, _, delays := b.tables.snapshot()
	answer.Body = delays.Encode()
	return nil
}
