package main

import (
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/operate"
)

// topicOfNode describes a topic of a node, which allows reads and writes in all its queues.
func topicOfNode(t operate.Topic) topicInfo {
	return topicInfo{
		Topic:  tables.Topic{ReadQueues: t.Queues, WriteQueues: t.Queues, Perm: permRead | permWrite},
		maxAge: t.MaxAge, maxMessages: t.MaxMessages, maxBytes: t.MaxBytes,
	}
}

func (c *nodeClient) describeTopics(bool) (map[string]topicInfo, error) {
	answer, err := c.ask(operate.Request{Op: operate.ListTopics})
	topics := map[string]topicInfo{}
	for _, t := range answer.Topics {
		topics[t.Name] = topicOfNode(t)
	}
	return topics, err
}

func (c *nodeClient) describeTopic(name string) (topicInfo, error) {
	answer, err := c.ask(operate.Request{Op: operate.TopicDescribe, Topic: name})
	if err != nil {
		return topicInfo{}, err
	}
	if len(answer.Topics) != 1 {
		return topicInfo{}, c.incomplete()
	}
	return topicOfNode(answer.Topics[0]), nil
}

// setTopic leaves out the default of --queues, because a node refuses messages beyond a number that was set.
func (c *nodeClient) setTopic(name string, old *topicInfo, f *topicFlags) error {
	request := operate.Request{Op: operate.TopicChange, Topic: name}
	if old == nil {
		request.Op = operate.TopicCreate
	}
	if f.changed("queues") {
		request.Queues = &f.queues
	}
	if f.changed("retention") {
		request.MaxAge = &f.retention
	}
	_, err := c.change(request, "warmlog topics shows the settings")
	return err
}

func (c *nodeClient) deleteTopic(name string) error {
	request := operate.Request{Op: operate.TopicDelete, Topic: name}
	_, err := c.change(request, "warmlog topics lists those that are left")
	return err
}
