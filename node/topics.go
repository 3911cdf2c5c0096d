package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"
	"unicode/utf8"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/node/calls"
	"github.com/warmlog/warmlog/internal/node/catalog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/work"
)

// Topic describes a topic in the catalogue of a node.
//
// Its limits apply to each queue on its own, and remove the oldest messages like a [Node.Trim], whether groups have
// read them or not. They add no sync to an append. Raising or removing a limit brings no message back. The limits of
// Options.Store.Retention apply besides them.
type Topic struct {
	// Name is the Topic of its messages. [Node.CreateTopic] and [Node.ChangeTopic] need valid UTF-8.
	Name string `json:"name"`
	// Queues is the number of its queues, whose ids begin at 0. It is at most 65,536, and can only grow. These queues
	// exist before their first message, and are empty.
	//
	// If you set it in CreateTopic, or change it in ChangeTopic, a message for a higher queue is refused with
	// [ErrInvalid], also as a timer or with a delay level. Otherwise the topic has at least one queue, and gets further
	// ones with their first messages. So does a topic whose number a broker has changed. Messages that the store has
	// accepted before, such as timers and dead letters, always arrive, and Queues then counts their queue.
	//
	// A stored topic that does not say whether its number was set counts as set, if one of these calls has written it.
	Queues int32 `json:"queues"`
	// Metadata is yours, and has at most 1 KiB.
	Metadata []byte `json:"metadata,omitempty"`

	// MaxAge takes the place of the age that Options.Store.Retention gives the topic, and is applied like an entry of
	// its TopicMaxAge. It is 0 for no age of its own, at least a millisecond, or [Forever].
	MaxAge time.Duration `json:"maxAge,omitempty"`
	// MaxMessages is the number of the newest messages that a queue keeps. 0: no limit. Each reader at a node sees the
	// limit at once. Other programs that read the directory see it after the next check of retention.
	//
	// The limit does not wait for offsets to be saved. So after a crash or a change of the master, a group continues at
	// its saved offset even if the limit has passed that, back to the last trim, and is not told of a loss. With a
	// limit of 1,000, a group that has consumed 1,800 messages but saved only offset 300 continues there, while the
	// queue begins at 800 for other readers. The master trims the queue once the group has caught up, or when the limit
	// passes a message that was appended after the crash.
	//
	// MaxAge and MaxBytes wait for such a group only during the first minute of the master. The limits of the store, a
	// raised MaxMessages and a disk that is short of space do not wait. The loss that a group is told of can then
	// include messages that it has consumed.
	//
	// When ChangeTopic raises the limit, messages that are appended during the call may count for the new one only, and
	// no event reports the unread ones that the former limit has removed since the last check.
	MaxMessages int64 `json:"maxMessages,omitempty"`
	// MaxBytes limits the size of a queue's records, each of which is about 100 bytes larger than its body. 0: no
	// limit. Each check of retention removes the excess, but keeps the newest message. Messages that only an archive or
	// a slave still has do not count, and go once those of the master exceed the limit.
	MaxBytes int64 `json:"maxBytes,omitempty"`
}

// Forever, as the MaxAge of a [Topic], keeps its messages whatever the MaxAge of the store is.
const Forever time.Duration = math.MaxInt64

var (
	// ErrTopicExists is returned by [Node.CreateTopic] for a topic that was created before, or has had a message.
	ErrTopicExists = calls.Carry("topic-exists", errors.New("the topic exists"))
	// ErrUnknownTopic is returned for a topic that was not created, and has had no message since its last deletion.
	ErrUnknownTopic = calls.Carry("unknown-topic", errors.New("unknown topic"))
)

const (
	maxTopicQueues   = 1 << 16 // as at the broker, which can open the store
	maxTopicMetadata = 1 << 10 // bytes
)

// check returns an error if a topic cannot replace one with a number of queues.
func (t *Topic) check(formerQueues int32) error {
	var fault string
	switch {
	case t.Queues < formerQueues:
		fault = fmt.Sprintf("Queues is %d, must not fall below %d", t.Queues, formerQueues)
	case t.Queues > max(maxTopicQueues, formerQueues):
		fault = fmt.Sprintf("Queues is %d, must be at most %d", t.Queues, maxTopicQueues)
	case len(t.Metadata) > maxTopicMetadata:
		fault = fmt.Sprintf("Metadata has %d bytes, must have at most %d", len(t.Metadata), maxTopicMetadata)
	case t.MaxAge != 0 && t.MaxAge < time.Millisecond: // a number without a unit would expire every message
		fault = fmt.Sprintf("MaxAge is %v, must be 0 or at least 1ms", t.MaxAge)
	case t.MaxMessages < 0:
		fault = fmt.Sprintf("MaxMessages is %d, must not be negative", t.MaxMessages)
	case t.MaxBytes < 0:
		fault = fmt.Sprintf("MaxBytes is %d, must not be negative", t.MaxBytes)
	default:
		return nil
	}
	return invalidError("Topic." + fault)
}

// checkTopicName returns an error unless the catalogue can have an entry with a name.
func checkTopicName(name string) error {
	switch {
	case !utf8.ValidString(name):
		return invalidError(fmt.Sprintf("topic %.300q must be valid UTF-8", name))
	case trim.IsInternalTopic(name):
		return invalidError(fmt.Sprintf("topic %q is reserved", name))
	}
	return checkQueue(name, 0)
}

func topicOf(t catalog.Topic) Topic {
	return Topic{t.Name, t.Queues, t.Metadata, t.MaxAge, t.MaxMessages, t.MaxBytes}
}

// CreateTopic adds a topic to the catalogue of all nodes. A topic also begins to exist with its first message, so
// create one only if you need it empty, or with queues, metadata or limits.
//
// A change of the catalogue is a record in the log. The call returns when that is as safe as an append, and fails like
// [Node.Put]. After an error of the wait the change can still take effect, and a repeated call then returns
// [ErrTopicExists]. Of several calls for one name, only one succeeds.
//
// The catalogue has room for 96 MiB as JSON, or about 300,000 topics with little metadata. Beyond that the error is
// warmlog.ErrNoSpace.
func (n *Node) CreateTopic(ctx context.Context, t Topic) error {
	if err := cmp.Or(t.check(0), checkTopicName(t.Name)); err != nil {
		return err
	}
	if n.calls.Forwards {
		return n.forwardAndShow(ctx, calls.ChangeTopic, &topicChange{after: topicValue(t)})
	}
	return n.changeTopic(ctx, work.Call{}, t.Name, creating(t))
}

// topicFunc changes a topic, or refuses to.
type topicFunc func(t *Topic, exists bool) error

func creating(t Topic) topicFunc {
	return func(stored *Topic, exists bool) error {
		if *stored = t; exists {
			return fmt.Errorf("create topic %q: %w", t.Name, ErrTopicExists)
		}
		return t.check(0)
	}
}

// ChangeTopic calls change with the description of a topic, and stores the result as [Node.CreateTopic] does. If change
// returns an error or leaves the topic as it is, nothing is written. The error is [ErrUnknownTopic] if there is no such
// topic.
//
// No other change or deletion of the topic comes in between, so change must not wait for one. It cannot rename the
// topic. With [Options].Forward, change is called again if another change has come first.
func (n *Node) ChangeTopic(ctx context.Context, name string, change func(*Topic) error) error {
	if change == nil {
		return invalidError("the function change is nil")
	}
	if n.calls.Forwards && checkTopicName(name) == nil {
		return n.forwardChange(ctx, name, changing(name, change))
	}
	return n.changeTopic(ctx, work.Call{}, name, changing(name, change))
}

func changing(name string, change func(*Topic) error) topicFunc {
	return func(t *Topic, exists bool) error {
		if !exists {
			return fmt.Errorf("change topic %q: %w", name, ErrUnknownTopic)
		}
		formerQueues := t.Queues
		if err := change(t); err != nil {
			return err
		}
		if t.Queues = cmp.Or(t.Queues, 1); t.Name != name {
			return invalidError(fmt.Sprintf("Topic.Name is %.300q, must stay %q", t.Name, name))
		}
		return t.check(formerQueues)
	}
}

func (n *Node) changeTopic(ctx context.Context, call work.Call, name string, change topicFunc) error {
	if err := cmp.Or(checkTopicName(name), n.lifecycle.CheckOpen()); err != nil {
		return err
	}
	var refusal error
	isWritten, err := n.catalog.Change(ctx, call, name, func(stored *catalog.Topic, exists bool) error {
		t := topicOf(*stored)
		refusal = change(&t, exists)
		stored.IsBound = stored.IsBound || t.Queues != stored.Queues // both are 0 if CreateTopic has got no number
		stored.Queues, stored.Metadata = max(t.Queues, 1), t.Metadata
		stored.Limits = catalog.Limits{MaxAge: t.MaxAge, MaxMessages: t.MaxMessages, MaxBytes: t.MaxBytes}
		return refusal
	})
	return cmp.Or(refusal, n.explainRefusal(err, isWritten))
}

// Topic describes a topic, or returns [ErrUnknownTopic]. One that has only had messages has as many queues as its
// highest id needs, and no limits. For the offsets of its queues, see [warmlog.Store.QueueBounds].
//
// Topic and [Node.Topics] ask no other node. They show a change when readers would see a message that was appended
// with it.
func (n *Node) Topic(ctx context.Context, name string) (Topic, error) {
	if err := cmp.Or(checkQueue(name, 0), n.lifecycle.CheckOpen()); err != nil {
		return Topic{}, err
	}
	t, exists, err := n.catalog.Topic(ctx, name)
	if err == nil && !exists {
		err = fmt.Errorf("%w: %q", ErrUnknownTopic, name)
	}
	if err != nil {
		return Topic{}, err
	}
	return topicOf(t), nil
}

// Topics describes all topics, sorted by name. It omits the store's own topics: see message.Message.Topic.
func (n *Node) Topics(ctx context.Context) ([]Topic, error) {
	if err := n.lifecycle.CheckOpen(); err != nil {
		return nil, err
	}
	var all []Topic
	for t, err := range n.catalog.All(ctx) {
		if err != nil {
			return nil, err
		}
		all = append(all, topicOf(t))
	}
	return all, nil
}

// DeleteTopic deletes a topic with its messages and the offsets of its groups, at all nodes. New messages get offsets
// starting at 0, and running consumers of those groups are moved there. An unknown topic is no error. A slave returns a
// [*NotMasterError], unless it has [Options].Forward.
//
// It is one step in the log, which is confirmed like a message: see [warmlog.Store.DeleteTopic]. That call leaves the
// entry in the catalogue, so use it to empty a topic that keeps its queues, metadata and limits.
func (n *Node) DeleteTopic(ctx context.Context, topic string) error {
	if err := checkQueue(topic, 0); err != nil {
		return err
	}
	if n.calls.Forwards {
		if consumequeue.IsTable(topic) {
			defer n.changes.raise(unknownEnd)
		}
		return n.forwardAndShow(ctx, calls.DeleteTopic, new(name(topic)))
	}
	return n.deleteTopic(ctx, work.Call{}, topic)
}

func (n *Node) deleteTopic(ctx context.Context, call work.Call, topic string) error {
	if !n.router.Leads() {
		return n.explainRefusal(warmlog.ErrRole, false)
	}
	ctx, err := parts.Of(n.store).AdmitContext(ctx)
	if err != nil {
		return n.explainRefusal(err, false)
	}
	finish := n.offsets.PrepareDeletion(ctx, topic, parts.Of(n.store).Queues.IDs(topic))
	var wait func(context.Context) error
	err = n.catalog.Delete(ctx, topic, func(d work.Deletion) (err error) {
		d.With, d.Call = append(d.With, n.offsets.RecordOfDeletion(topic, "")), call
		_, wait, err = parts.Of(n.store).SubmitDeletion(ctx, d)
		return err
	})
	if err != nil {
		return n.explainRefusal(err, false)
	}
	if err := wait(ctx); err != nil {
		return n.explainRefusal(err, true)
	}
	return finish()
}
