package broker

import (
	"strings"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/internal/clients"
)

// rule is a permission that a request needs: see requestTypes.
type rule struct {
	text  string        // for the manual
	check func(*access) // must not block
	// record has the actions that Broker.authorizeRecord checks. It is 0 except in the results of onRecord.
	record acl.Actions
}

// permissionText describes actions on an object.
func permissionText(actions acl.Actions, object string) string {
	return strings.Join(actions.Names(), " or ") + " on " + object
}

// onRecord is for requests with the offset of a message. Their handlers read the record, and call
// Broker.authorizeRecord.
func onRecord(actions acl.Actions) rule {
	return rule{text: permissionText(actions, "the topic of the message"), check: func(*access) {}, record: actions}
}

var superUser = rule{text: "a super user", check: (*access).superUser}

func onTopic(field string, actions acl.Actions) rule {
	check := func(a *access) { a.topic(a.field(field), actions) }
	return rule{text: permissionText(actions, "the topic"), check: check}
}

func onGroup(field string, actions acl.Actions) rule {
	check := func(a *access) { a.group(a.field(field), actions) }
	return rule{text: permissionText(actions, "the group"), check: check}
}

func onCluster(actions acl.Actions) rule {
	check := func(a *access) { a.need(acl.Cluster+a.cluster, actions) }
	return rule{text: permissionText(actions, "the cluster"), check: check}
}

// onAll needs an entry for all topics, or for all groups.
func onAll(kind string, actions acl.Actions) rule {
	check := func(a *access) { a.need(kind+"*", actions) }
	return rule{text: permissionText(actions, "`"+kind+"*`"), check: check}
}

// ifSet checks an optional field.
func ifSet(field string, on func(string, acl.Actions) rule, actions acl.Actions) rule {
	required := on(field, actions)
	check := func(a *access) {
		if a.field(field) != "" {
			required.check(a)
		}
	}
	return rule{text: required.text + " in `" + field + "`, if set", check: check}
}

var onTopicList = rule{text: "Get on each topic in `topicList`", check: func(a *access) {
	for topic := range strings.SplitSeq(a.field("topicList"), ";") {
		if topic != "" {
			a.topic(topic, acl.Get)
		}
	}
}}

var onSubscriptions = rule{text: "Sub on each consumer group and topic", check: func(a *access) {
	for _, c := range bodyOf[clients.Heartbeat](a).ConsumerDataSet {
		a.group(c.GroupName, acl.Sub)
		for _, s := range c.SubscriptionDataSet {
			a.topic(s.Topic, acl.Sub)
		}
	}
}}

var onBatchAcks = rule{text: "Sub on each topic and group", check: func(a *access) {
	for _, ack := range bodyOf[batchAcks](a).Acks {
		a.topic(ack.Topic, acl.Sub)
		a.group(ack.Group, acl.Sub)
	}
}}

func onTopicAndGroupInBody(actions acl.Actions) rule {
	return rule{text: permissionText(actions, "the topic and the group"), check: func(a *access) {
		body := bodyOf[struct{ Topic, ConsumerGroup string }](a)
		a.topic(body.Topic, actions)
		a.group(body.ConsumerGroup, actions)
	}}
}

var onCheckedSubscription = rule{text: "Sub on the group and the topic", check: func(a *access) {
	body := bodyOf[struct {
		Group            string
		SubscriptionData clients.Subscription
	}](a)
	a.group(body.Group, acl.Sub)
	a.topic(body.SubscriptionData.Topic, acl.Sub)
}}

var onLockedQueues = rule{text: "Sub on the group and each topic", check: func(a *access) {
	body := bodyOf[clients.LockRequest](a)
	a.group(body.ConsumerGroup, acl.Sub)
	for _, q := range body.MQSet {
		a.topic(q.Topic, acl.Sub)
	}
}}

var onNewGroup = rule{text: "Create on the group", check: func(a *access) {
	a.group(bodyOf[struct{ GroupName string }](a).GroupName, acl.Create)
}}
