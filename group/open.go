package group

import (
	"errors"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/node/calls"
	"github.com/warmlog/warmlog/internal/node/jobs"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/schedule"
)

// Options configure a group. They are not stored. The zero value of each field selects its default.
type Options struct {
	// Topics are the topics of Pull and Take, with all queues that they have or get. A new group begins with their
	// first messages: see [Group.Seek].
	Topics []string
	// Ordered allows one invisible message per queue, so that its messages are processed in order.
	Ordered bool
	// AckWait is the invisible time: a message that is not acknowledged within it is repeated. 0: 30 s.
	AckWait time.Duration
	// Backoff has the pauses after the first invisible time of a message, the second one and so on. When one more ends,
	// the next pull moves the message to the dead-letter topic. Empty: no pauses and no dead letters.
	//
	// A message has a batch of its own in its last attempt. So one that crashes its worker makes no dead letters of the
	// messages that were taken with it.
	Backoff []time.Duration
	// DeadLetterTopic gets dead letters in queue 0, with their topic in the property RETRY_TOPIC. The default is
	// "%DLQ%" followed by the group's name. That property can be missing if the message's own properties leave no room
	// for it. So can those with its place, its attempts and its last error: see node.DeadLetter.
	DeadLetterTopic string
	// MaxPending limits the unacknowledged messages of a queue. At the limit, only those are taken, and
	// Batch.IsAtLimit is set. Each takes about 100 bytes of memory. 0: 65,536.
	MaxPending int
}

// Offsets for [Group.Seek] and Request.Start. Other offsets outside a queue also mean its nearest end.
const (
	First int64 = 0         // the oldest message
	Last  int64 = 1<<63 - 1 // after the newest message
)

// Group is a consumer group. Its methods may be called concurrently.
type Group struct {
	inner *workqueue.Group
	// remote is nil unless the store is that of a node with Options.Forward.
	remote *jobs.Worker
}

// Open returns the group with a name. The group needs no Close. Groups with the same name share their state. From now
// on, retention counts the group in Options.Topics.
//
// Open reads and writes nothing, except for a group that is new in a topic of Retention.TrimConsumed. A master stores
// that one, so that it keeps its messages after a restart or a fail-over, too.
func Open(s *schedule.Scheduler, name string, o Options) (*Group, error) {
	if s == nil {
		return nil, errors.New("open group: the scheduler is nil")
	}
	inner, err := workqueue.Open(s.Store(), name, workqueue.Options(o))
	if err != nil {
		return nil, err
	}
	g := &Group{inner: inner}
	if client := calls.Forwarder(s.Store()); client != nil {
		o.Topics, o.Backoff = slices.Clone(o.Topics), slices.Clone(o.Backoff)
		g.remote = &jobs.Worker{Client: client, Group: jobs.Group{Name: name, Options: workqueue.Options(o)}}
	}
	return g, nil
}
