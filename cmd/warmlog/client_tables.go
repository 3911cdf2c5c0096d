package main

import (
	"encoding/json"
	"fmt"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// topic returns the settings of a topic. The refusal for an unknown one has the code TopicNotExist.
func (c *client) topic(name string) (tables.Topic, error) {
	request := newRequest(remoting.GetTopicConfig, nil)
	request.Fields.Set("topic", name)
	answer, err := c.ask(request)
	if isRefusal(err, remoting.TopicNotExist) {
		err = &refusal{remoting.TopicNotExist, fmt.Sprintf("topic %s does not exist at %s", name, c.address)}
	}
	if err != nil {
		return tables.Topic{}, err
	}
	quoted, _ := json.Marshal(name) // encoding a string never fails
	topics, err := tables.ParseTopics("topic", fmt.Appendf(nil, `{"topicConfigTable":{%s:%s}}`, quoted, answer.Body))
	if err != nil {
		return tables.Topic{}, c.malformed(err)
	}
	return topics.Table[name], nil
}

// topics returns all topics by name.
func (c *client) topics() (map[string]tables.Topic, error) {
	answer, err := c.ask(newRequest(remoting.GetAllTopicConfig, nil))
	if err != nil {
		return nil, err
	}
	topics, err := tables.ParseTopics("topics", answer.Body)
	if err != nil {
		return nil, c.malformed(err)
	}
	return topics.Table, nil
}

// groups returns all groups by name. The request for a single group would create an unknown one.
func (c *client) groups() (map[string]tables.Group, error) {
	answer, err := c.ask(newRequest(remoting.GetAllGroupConfig, nil))
	if err != nil {
		return nil, err
	}
	groups, err := tables.ParseGroups("groups", answer.Body)
	if err != nil {
		return nil, c.malformed(err)
	}
	return groups.Table, nil
}

// deleteTopic deletes a topic with its messages and offsets. That succeeds for an unknown topic, too.
func (c *client) deleteTopic(name string) error {
	request := newRequest(remoting.DeleteTopicInBroker, nil)
	request.Fields.Set("topic", name)
	_, err := c.change(request, "warmlog topics lists those that are left")
	return err
}
