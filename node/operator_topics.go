package node

import (
	"cmp"
	"context"

	"github.com/warmlog/warmlog/internal/node/calls"
	"github.com/warmlog/warmlog/internal/node/operate"
)

func (o *operation) listTopics(ctx context.Context) error {
	topics, err := o.node.Topics(ctx)
	for _, t := range topics {
		o.addTopic(t)
	}
	return err
}

func (o *operation) addTopic(t Topic) {
	o.answer.Topics = append(o.answer.Topics, operate.Topic{
		Name: t.Name, Queues: t.Queues, MaxAge: t.MaxAge, MaxMessages: t.MaxMessages, MaxBytes: t.MaxBytes,
	})
}

// forwardTopic describes, creates, changes or deletes a topic at the master, also without Options.Forward.
func (o *operation) forwardTopic(ctx context.Context) error {
	n := o.node
	switch o.Op {
	case operate.TopicCreate:
		t := Topic{Name: o.Topic}
		if err := cmp.Or(checkTopicName(t.Name), o.applyTo(&t)); err != nil {
			return err
		}
		return n.forwardAndShow(ctx, calls.ChangeTopic, &topicChange{after: topicValue(t)})
	case operate.TopicChange:
		return n.forwardChange(ctx, o.Topic, changing(o.Topic, o.applyTo))
	case operate.TopicDelete:
		if err := checkQueue(o.Topic, 0); err != nil {
			return err
		}
		return n.forwardAndShow(ctx, calls.DeleteTopic, new(name(o.Topic)))
	}
	var t topicValue
	if err := n.calls.Do(ctx, calls.DescribeTopic, new(name(o.Topic)), &t); err != nil {
		return err
	}
	o.addTopic(Topic(t))
	return nil
}

// applyTo gives a topic the settings that the request has, and checks them.
func (o *operation) applyTo(t *Topic) error {
	formerQueues := t.Queues
	if o.Queues != nil {
		t.Queues = *o.Queues
	}
	if o.MaxAge != nil {
		t.MaxAge = *o.MaxAge
	}
	return t.check(formerQueues)
}
