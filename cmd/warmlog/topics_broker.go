package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
)

// ageAttribute is the attribute of a topic with the hours for which it keeps messages. It counts only if the topic has
// ageMember, which a broker adds when a request sets the attribute.
const (
	ageAttribute = "reserve.time"
	ageMember    = `"warmlogReserveTime"`
)

func topicOfBroker(t tables.Topic) topicInfo {
	var hours int64
	if bytes.Contains(t.Rest, []byte(ageMember)) {
		hours, _ = strconv.ParseInt(t.Attributes[ageAttribute], 10, 64) // 0 if it was removed
	}
	const maxHours = math.MaxInt64 / int64(time.Hour)
	return topicInfo{Topic: t, maxAge: time.Duration(min(max(hours, 0), maxHours)) * time.Hour}
}

func (c *client) describeTopic(name string) (topicInfo, error) {
	t, err := c.topic(name)
	return topicOfBroker(t), err
}

func (c *client) describeTopics(all bool) (map[string]topicInfo, error) {
	topics, err := c.topics()
	if err != nil {
		return nil, err
	}
	if !all {
		own, err := c.systemTopics()
		if err != nil {
			return nil, err
		}
		for _, name := range own {
			delete(topics, name)
		}
	}
	described := map[string]topicInfo{}
	for name, t := range topics {
		described[name] = topicOfBroker(t)
	}
	return described, nil
}

// systemTopics returns the topics that a broker has for itself. RocketMQ's request lacks those that are named after the
// cluster and the broker.
func (c *client) systemTopics() ([]string, error) {
	answer, err := c.ask(newRequest(remoting.GetSystemTopicsInBroker, nil))
	if err != nil {
		return nil, err
	}
	var list struct{ TopicList []string }
	if err := json.Unmarshal(answer.Body, &list); err != nil {
		return nil, c.malformed(err)
	}
	if s, _ := c.parseHAStatus(c.greeting); s.Own != nil {
		return append(list.TopicList, s.Own.Cluster, s.Own.Broker), nil
	}
	return list.TopicList, nil
}

// hours returns --retention as the value of ageAttribute.
func (f *topicFlags) hours() string { return fmt.Sprint(int64(f.retention / time.Hour)) }

// apply returns a topic with the flags that were given, and the change of its attributes in the form of a request.
func (f *topicFlags) apply(t tables.Topic) (_ tables.Topic, attributes string) {
	if f.changed("queues") {
		t.ReadQueues, t.WriteQueues = f.queues, f.queues
	}
	if f.changed("access") {
		t.Perm = t.Perm&^(permRead|permWrite) | f.perm
	}
	switch _, hasAge := t.Attributes[ageAttribute]; {
	case f.retention > 0:
		attributes = "+" + ageAttribute + "=" + f.hours()
	case f.changed("retention") && hasAge:
		attributes = "-" + ageAttribute
	}
	return t, attributes
}

func (c *client) setTopic(name string, old *topicInfo, f *topicFlags) error {
	t := tables.Topic{ReadQueues: f.queues, WriteQueues: f.queues, Perm: f.perm, FilterType: "SINGLE_TAG"}
	if old != nil {
		t = old.Topic
	}
	t, attributes := f.apply(t)
	request := newRequest(remoting.UpdateAndCreateTopic, nil)
	request.Fields.Set("topic", name)
	request.Fields.Set("defaultTopic", templateTopic)
	request.Fields.Set("readQueueNums", fmt.Sprint(t.ReadQueues))
	request.Fields.Set("writeQueueNums", fmt.Sprint(t.WriteQueues))
	request.Fields.Set("perm", fmt.Sprint(t.Perm))
	request.Fields.Set("topicFilterType", t.FilterType)
	request.Fields.Set("topicSysFlag", fmt.Sprint(t.SysFlag))
	request.Fields.Set("order", strconv.FormatBool(t.Order))
	request.Fields.Set("attributes", attributes)
	_, err := c.change(request, "warmlog topics shows the settings")
	return err
}
