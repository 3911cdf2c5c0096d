package node

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/calls"
)

// The function of ChangeTopic runs at its caller. So a forwarded change names the topic as that function has seen it,
// and begins again if the master has another one by then.

var errTopicChanged = calls.Carry("topic-changed", errors.New("another call has changed the topic"))

// topicValue is a topic in a call.
type topicValue Topic

func (t *topicValue) Code(c *calls.Codec) {
	c.String(&t.Name)
	calls.Int(c, &t.Queues)
	c.Bytes(&t.Metadata)
	calls.Int(c, &t.MaxAge)
	calls.Int(c, &t.MaxMessages)
	calls.Int(c, &t.MaxBytes)
}

func (t *topicValue) equals(other *Topic) bool {
	hasSameLimits := t.MaxAge == other.MaxAge && t.MaxMessages == other.MaxMessages && t.MaxBytes == other.MaxBytes
	return hasSameLimits && t.Queues == other.Queues && bytes.Equal(t.Metadata, other.Metadata)
}

// topicChange is the request of calls.ChangeTopic.
type topicChange struct {
	before *topicValue // nil: the topic is created
	after  topicValue
}

func (r *topicChange) Code(c *calls.Codec) {
	calls.Optional(c, &r.before, func(c *calls.Codec, t *topicValue) { t.Code(c) })
	r.after.Code(c)
}

// forwardChange is ChangeTopic with Options.Forward.
func (n *Node) forwardChange(ctx context.Context, topic string, change topicFunc) error {
	for {
		var before topicValue
		if err := n.calls.Do(ctx, calls.DescribeTopic, new(name(topic)), &before); err != nil {
			return err
		}
		after := Topic(before)
		after.Metadata = bytes.Clone(before.Metadata)
		if err := change(&after, true); err != nil || before.equals(&after) {
			return err
		}
		err := n.forwardAndShow(ctx, calls.ChangeTopic, &topicChange{&before, topicValue(after)})
		if !errors.Is(err, errTopicChanged) {
			return err
		}
	}
}

// maxShowTime limits the wait of a slave for a change that it has forwarded. The change has succeeded all the same.
const maxShowTime = 3 * time.Second

// forwardAndShow forwards a change, and waits until this node shows it, as a master does when such a call returns.
func (n *Node) forwardAndShow(ctx context.Context, kind calls.Kind, request calls.Value) error {
	if err := n.calls.Do(ctx, kind, request, nil); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, maxShowTime)
	defer cancel()
	_ = n.calls.Sync(ctx) // fails if this node is far behind
	return nil
}

func (n *Node) serveDescribeTopic(ctx context.Context, _ *calls.Call, topic *name) (calls.Value, error) {
	// The log can have a change that is not confirmed yet.
	if err := n.store.Sync(ctx); err != nil && !errors.Is(err, warmlog.ErrNoSpace) {
		return nil, err
	}
	t, err := n.Topic(ctx, string(*topic))
	return new(topicValue(t)), err
}

func (n *Node) serveChangeTopic(ctx context.Context, c *calls.Call, r *topicChange) (calls.Value, error) {
	if c.Stored != nil {
		return nil, nil
	}
	change := creating(Topic(r.after))
	if r.before != nil {
		change = changing(r.after.Name, func(t *Topic) error {
			if !r.before.equals(t) {
				return errTopicChanged
			}
			*t = Topic(r.after)
			return nil
		})
	}
	return nil, n.changeTopic(ctx, c.ID, r.after.Name, change)
}

func (n *Node) serveDeleteTopic(ctx context.Context, c *calls.Call, topic *name) (calls.Value, error) {
	if c.Stored != nil {
		return nil, nil
	}
	return nil, n.deleteTopic(ctx, c.ID, string(*topic))
}
