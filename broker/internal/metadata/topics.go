package metadata

import (
	"cmp"
	"maps"
	"slices"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/catalog"
	"github.com/warmlog/warmlog/message"
)

// defaultQueues is the number of queues of the template topic in a new store.
const defaultQueues = 8

// topicEntries are the topics while their lock is held.
type topicEntries = catalog.Entries[tables.Topic]

// Topic returns the configuration of a topic.
func (t *Tables) Topic(name string) (tables.Topic, bool) {
	return t.topics.Get(name)
}

// TopicEntry returns a topic or its deletion.
func (t *Tables) TopicEntry(name string) catalog.Entry[tables.Topic] {
	return t.topics.Entry(name)
}

// TopicsSince returns the topics that were created or changed after a version, with the present version. ok is false if
// they are not known: after a merge, or after thousands of changes.
func (t *Tables) TopicsSince(version tables.DataVersion) (changed tables.Configs[tables.Topic], ok bool) {
	return t.topics.ChangesSince(version)
}

// SetTopic creates or changes a topic, unless a limit would be exceeded.
func (t *Tables) SetTopic(name string, topic tables.Topic) error {
	return change(t, t.topics.Table, func(all *topicEntries) (bool, error) {
		if old, ok := all.Get(name); ok && equalTopics(&old, &topic) {
			return false, nil
		}
		return true, set(all, name, &topic, explicit, &t.o)
	})
}

// DeleteTopic deletes the configuration of a topic, if it exists.
func (t *Tables) DeleteTopic(name string) {
	_ = change(t, t.topics.Table, func(all *topicEntries) (bool, error) { // cannot fail: the table shrinks
		if _, exists := all.Get(name); !exists {
			return false, nil
		}
		return true, set(all, name, nil, explicit, &t.o)
	})
}

// EnsureTopic returns a topic, and creates it with the given number of queues if it does not exist.
func (t *Tables) EnsureTopic(name string, queues int32) (tables.Topic, error) {
	return t.EnsureTopicWith(name, catalog.NewTopic(queues))
}

// InheritTopic returns the settings of a topic that a message creates from a template. Source: TopicConfigManager.
func InheritTopic(template *tables.Topic, queues int32) tables.Topic {
	topic := catalog.NewTopic(min(queues, template.WriteQueues))
	topic.Perm = template.Perm &^ protocol.PermInherit
	topic.FilterType = template.FilterType
	return topic
}

// EnsureTopicWith returns a topic, and creates it with the given settings if it does not exist.
func (t *Tables) EnsureTopicWith(name string, initial tables.Topic) (topic tables.Topic, err error) {
	err = change(t, t.topics.Table, func(all *topicEntries) (bool, error) {
		var ok bool
		if topic, ok = all.Get(name); ok {
			return false, nil
		}
		topic = initial
		return true, set(all, name, new(topic), automatic, &t.o)
	})
	return topic, err
}

// EnsureRetryTopic returns the topic of the messages that a group gets again. It creates the group and the topic if
// they do not exist.
func (t *Tables) EnsureRetryTopic(group string) (string, error) {
	name := protocol.RetryPrefix + group
	settings, err := t.EnsureGroup(group)
	if err == nil {
		_, err = t.EnsureTopic(name, settings.RetryQueues)
	}
	return name, err
}

// EnsureDeadTopic returns the topic of the messages that a group could not consume, and creates it if it does not
// exist.
func (t *Tables) EnsureDeadTopic(group string) (string, error) {
	name := protocol.DeadPrefix + group
	_, err := t.EnsureTopic(name, 1)
	return name, err
}

// RestoreTopics adds the topics that are missing for queues of the store, and returns their names.
func (t *Tables) RestoreTopics(queues []consumequeue.Named) (restored []string) {
	if len(queues) == 0 {
		return nil
	}
	lost := map[string]tables.Topic{}
	t.EditTopics(func(topics *tables.Configs[tables.Topic]) bool {
		for _, q := range queues {
			if _, ok := topics.Table[q.Topic]; !ok {
				lost[q.Topic] = catalog.NewTopic(max(lost[q.Topic].ReadQueues, q.ID+1))
			}
		}
		return restore(topics, lost)
	})
	return slices.Sorted(maps.Keys(lost))
}

// addSystemTopics adds the topics that each broker needs to a table, and adapts them to the options of this one.
func (t *Tables) addSystemTopics(c *tables.Configs[tables.Topic]) {
	missing := t.missingSystemTopics(func(name string) (tables.Topic, bool) {
		topic, ok := c.Table[name]
		return topic, ok
	})
	if len(missing) > 0 {
		all := make(map[string]tables.Topic, len(c.Table)+len(missing))
		maps.Copy(all, c.Table)
		maps.Copy(all, missing)
		c.Table = all
	}
}

// missingSystemTopics returns the topics that this broker needs, and that a table lacks or has with other settings.
func (t *Tables) missingSystemTopics(get func(name string) (tables.Topic, bool)) map[string]tables.Topic {
	const readWrite = protocol.PermRead | protocol.PermWrite
	missing := map[string]tables.Topic{}
	set := func(name string, perm, queues int32) {
		old, ok := get(name)
		topic := old
		if !ok {
			topic.Attributes = map[string]string{}
		}
		topic.Perm = perm
		topic.ReadQueues, topic.WriteQueues = queues, queues
		topic.FilterType = "SINGLE_TAG"
		if !equalTopics(&old, &topic) {
			missing[name] = topic
		}
	}
	queuesOf := func(name string) int32 {
		topic, _ := get(name)
		return topic.WriteQueues
	}
	templateQueues := cmp.Or(t.o.DefaultQueues, queuesOf(protocol.TemplateTopic), defaultQueues)
	set(protocol.TemplateTopic, readWrite|protocol.PermInherit, templateQueues)
	set(message.ScheduleTopic, readWrite, max(queuesOf(message.ScheduleTopic), t.o.DelayLevels))
	// The Go client does not create the trace topic.
	for _, name := range []string{protocol.HalfTopic, protocol.MarkTopic, protocol.TraceTopic} {
		set(name, readWrite, max(queuesOf(name), 1))
	}
	own := map[string]int32{t.o.Cluster: 16, t.o.BrokerName: 1, t.o.Cluster + protocol.ReplySuffix: 1}
	for name, queues := range own {
		_, isSystem := missing[name]
		if _, exists := get(name); !exists && !isSystem && protocol.ValidTopic(name) {
			set(name, readWrite|protocol.PermInherit, queues)
		}
	}
	return missing
}

func equalTopics(a, b *tables.Topic) bool {
	return a.Perm == b.Perm && a.ReadQueues == b.ReadQueues && a.WriteQueues == b.WriteQueues && a.Order == b.Order &&
		a.FilterType == b.FilterType && a.SysFlag == b.SysFlag && maps.Equal(a.Attributes, b.Attributes) &&
		hasAgeMember(a) == hasAgeMember(b)
}
