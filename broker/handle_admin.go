package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/internal/cluster"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/settings"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
)

// maxName limits the name of a deleted topic or group, which stays in the table of progress even if it never existed.
const maxName = 255 // bytes

// topicChange creates or changes a topic.
type topicChange struct {
	name       string
	topic      tables.Topic // without attributes
	attributes string       // see metadata.ChangeAttributes
}

// check returns an error if a change is invalid, whatever the tables contain.
func (c *topicChange) check() error {
	switch topic := &c.topic; {
	case !protocol.ValidTopic(c.name):
		return protocol.Refuse(remoting.InvalidParameter, "invalid topic name %q", c.name)
	case protocol.IsSystemTopic(c.name):
		return protocol.Refuse(remoting.InvalidParameter, "topic %s is reserved for the broker", c.name)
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
	return nil
}

func (c *topicChange) apply(tables *metadata.Tables) (err error) {
	old, exists := tables.Topic(c.name)
	if exists && old.Attributes == nil { // RocketMQ 4.9 has no attributes
		old.Attributes = map[string]string{}
	}
	topic := c.topic
	topic.FilterType, topic.Rest = cmp.Or(topic.FilterType, "SINGLE_TAG"), old.Rest
	if topic.Attributes, err = metadata.ChangeAttributes(old.Attributes, c.attributes); err != nil {
		return err
	}
	metadata.ActivateAge(&topic, c.attributes)
	return tables.SetTopic(c.name, topic)
}

// updateTopic handles UPDATE_AND_CREATE_TOPIC.
func (b *Broker) updateTopic(r *remoting.Request, _ *remoting.Command) error {
	h := protocol.Header{Fields: r.Fields}
	change := topicChange{
		name: h.String("topic"),
		topic: tables.Topic{
			ReadQueues:  h.Int32("readQueueNums"),
			WriteQueues: h.Int32("writeQueueNums"),
			Perm:        h.Int32("perm"),
			FilterType:  h.OptionalString("topicFilterType"),
			Order:       h.Bool("order", false),
			SysFlag:     int32(h.OptionalInt("topicSysFlag", 0)),
		},
		attributes: h.OptionalString("attributes"),
	}
	if err := cmp.Or(h.Err, b.requireMaster(), change.check()); err != nil {
		return err
	}
	b.noteAdministrator(r, metadata.TopicsTable, change.name)
	if err := b.cluster.Settings().Change(b.ctx, topicKey(change.name), change.apply); err != nil {
		return err
	}
	b.finishTopicChanges(metadata.ChangesAge(change.attributes))
	return nil
}

// finishTopicChanges returns when changed topics have their ages, and the name servers know them.
func (b *Broker) finishTopicChanges(changesAge bool) {
	if changesAge { // reading the ages takes the whole table
		b.updateAges()
	}
	b.cluster.Names().Wait(b.ctx)
}

func topicKey(name string) settings.Key { return settings.Key{Table: settings.Topics, Name: name} }
func groupKey(name string) settings.Key { return settings.Key{Table: settings.Groups, Name: name} }

// changeGroup changes a group as [metadata.Tables.UpdateGroup] does, and waits until that is confirmed.
func (b *Broker) changeGroup(name string, update func(*tables.Group, bool) bool) error {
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
	defer b.cluster.Names().Wait(b.ctx) // a send by the old route would create the topic again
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

// submitDeletion is that of [settings.Options].
func (b *Broker) submitDeletion(ctx context.Context, d settings.Deletion) (s settings.Submitted, err error) {
	if d.Table == settings.Groups {
		s.End, s.Wait, err = b.pops.SubmitDeletion(ctx, d.Name, d.Class, d.Term, d.Records)
		return s, err
	}
	b.pops.WithTopic(d.Name, func() {
		topic := work.Deletion{Topic: d.Name, Term: d.Term, With: d.Records}
		s.End, s.Wait, err = parts.Of(b.store).SubmitDeletion(ctx, topic)
	})
	return s, err
}

// purge is that of [settings.Options].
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

// groupChange creates or changes a group.
type groupChange struct {
	name  string
	group tables.Group
}

// groupName is the member of a group's JSON that both access control and the handlers read.
type groupName struct {
	GroupName string `json:"groupName"`
}

// parseGroupChange decodes a group as in subscriptionGroup.json.
func parseGroupChange(text []byte) (c groupChange, err error) {
	var named groupName
	if err := protocol.Unmarshal(text, &named); err != nil {
		return c, err
	}
	c.name = named.GroupName
	quoted, _ := json.Marshal(c.name) // encoding a string never fails
	groups, err := tables.ParseGroups("request", fmt.Appendf(nil, `{"subscriptionGroupTable":{%s:%s}}`, quoted, text))
	if err != nil {
		return c, protocol.Refuse(remoting.InvalidParameter, "%v", err)
	}
	if c.group = groups.Table[c.name]; c.group.RetryQueues > protocol.MaxQueues {
		return c, protocol.Refuse(remoting.InvalidParameter, "%d retry queues exceed the limit of %d",
			c.group.RetryQueues, protocol.MaxQueues)
	}
	return c, nil
}

// update is the argument of [metadata.Tables.UpdateGroup].
func (c *groupChange) update(stored *tables.Group, _ bool) bool {
	group := c.group
	group.PopTopics, group.PullTopics = stored.PopTopics, stored.PullTopics // setMode changes them
	*stored = group
	return true
}

// updateGroup handles UPDATE_AND_CREATE_SUBSCRIPTIONGROUP.
func (b *Broker) updateGroup(r *remoting.Request, _ *remoting.Command) error {
	if err := b.requireMaster(); err != nil {
		return err
	}
	change, err := parseGroupChange(r.Body)
	if err != nil {
		return err
	}
	b.noteAdministrator(r, metadata.GroupsTable, change.name)
	return b.changeGroup(change.name, change.update)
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
	h := protocol.Header{Fields: r.Fields}
	name := h.OptionalString("groupName")
	if len(name) > maxName {
		return protocol.Refuse(remoting.InvalidParameter, "field groupName has %d bytes, the limit is %d",
			len(name), maxName)
	}
	if !b.replication.IsMaster() {
		return b.deleteAtMaster(r)
	}
	clean := h.Bool("cleanOffset", false) || h.Bool("removeOffset", false) // the latter is its name in RocketMQ 4.9
	if err := b.cluster.Settings().Delete(b.ctx, groupKey(name), clean); err != nil || clean {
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

func (b *Broker) allOffsets(r *remoting.Request, answer *remoting.Command) error {
	longPollsOf(r.Conn()).consumes.Store(true)
	answer.Body = b.offsets.Progress().Offsets().Encode()
	return nil
}

func (b *Broker) allDelays(_ *remoting.Request, answer *remoting.Command) error {
	delays := b.tables.Snapshot().Delays
	answer.Body = delays.Encode()
	return nil
}
