package broker

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/internal/settings"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// Requests that create or change many topics or groups. Each changes all of them or none. Source:
// CreateTopicListRequestBody, SubscriptionGroupList.

type topicList struct {
	Topics []listedTopic `json:"topicConfigList"`
}

// listedTopic is a topic as in topics.json. The names of its attributes begin with + or -.
type listedTopic struct {
	Name        string            `json:"topicName"`
	ReadQueues  int32             `json:"readQueueNums"`
	WriteQueues int32             `json:"writeQueueNums"`
	Perm        int32             `json:"perm"`
	FilterType  string            `json:"topicFilterType"`
	SysFlag     int32             `json:"topicSysFlag"`
	Order       bool              `json:"order"`
	Attributes  map[string]string `json:"attributes"`
}

// UnmarshalJSON gives missing members RocketMQ's defaults.
func (t *listedTopic) UnmarshalJSON(text []byte) error {
	type plain listedTopic
	*t = listedTopic{ReadQueues: 16, WriteQueues: 16, Perm: protocol.PermRead | protocol.PermWrite}
	return json.Unmarshal(text, (*plain)(t))
}

func (t *listedTopic) change() topicChange {
	attributes := slices.Sorted(maps.Keys(t.Attributes))
	for i, name := range attributes {
		if !strings.HasPrefix(name, "-") {
			attributes[i] += "=" + t.Attributes[name]
		}
	}
	topic := tables.Topic{
		ReadQueues: t.ReadQueues, WriteQueues: t.WriteQueues, Perm: t.Perm,
		FilterType: t.FilterType, SysFlag: t.SysFlag, Order: t.Order,
	}
	return topicChange{name: t.Name, topic: topic, attributes: strings.Join(attributes, ",")}
}

var onListedTopics = rule{text: "Create on each topic", check: func(a *access) {
	for _, topic := range bodyOf[topicList](a).Topics {
		a.topic(topic.Name, acl.Create)
	}
}}

// updateTopics handles UPDATE_AND_CREATE_TOPIC_LIST.
func (b *Broker) updateTopics(r *remoting.Request, _ *remoting.Command) error {
	if err := b.requireMaster(); err != nil {
		return err
	}
	var list topicList
	if err := protocol.Unmarshal(r.Body, &list); err != nil {
		return err
	}
	var names []string
	for _, topic := range list.Topics {
		names = append(names, topic.Name)
	}
	b.noteAdministrator(r, metadata.TopicsTable, names...)
	err := b.cluster.Settings().ChangeAll(b.ctx, settings.Topics, names, func(tables *metadata.Tables) error {
		for i, topic := range list.Topics {
			change := topic.change()
			err := change.check()
			if err == nil {
				err = change.apply(tables)
			}
			if err != nil {
				return elementError(i, change.name, err)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	changesAge := func(t listedTopic) bool { return metadata.ChangesAge(t.change().attributes) }
	b.finishTopicChanges(slices.ContainsFunc(list.Topics, changesAge))
	return nil
}

// elementError adds the place in a list to the error of an element.
func elementError(index int, name string, err error) error {
	return fmt.Errorf("nothing was changed: element %d, %.255q: %w", index+1, name, err)
}

type groupList struct {
	Groups []json.RawMessage `json:"groupConfigList"`
}

var onListedGroups = rule{text: "Create on each group", check: func(a *access) {
	for _, text := range bodyOf[groupList](a).Groups {
		var named groupName
		if a.err == nil {
			a.err = protocol.Unmarshal(text, &named)
		}
		a.group(named.GroupName, acl.Create)
	}
}}

// updateGroups handles UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST.
func (b *Broker) updateGroups(r *remoting.Request, _ *remoting.Command) error {
	if err := b.requireMaster(); err != nil {
		return err
	}
	var list groupList
	if err := protocol.Unmarshal(r.Body, &list); err != nil {
		return err
	}
	var changes []groupChange
	var names []string
	for i, text := range list.Groups {
		change, err := parseGroupChange(text)
		if err != nil {
			return elementError(i, change.name, err)
		}
		changes, names = append(changes, change), append(names, change.name)
	}
	b.noteAdministrator(r, metadata.GroupsTable, names...)
	return b.cluster.Settings().ChangeAll(b.ctx, settings.Groups, names, func(tables *metadata.Tables) error {
		for i, change := range changes {
			if err := tables.UpdateGroup(change.name, change.update); err != nil {
				return elementError(i, change.name, err)
			}
		}
		return nil
	})
}
