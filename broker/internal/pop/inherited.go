package pop

import (
	"context"
	"slices"
	"strings"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/internal/broker/takeover"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/work"
)

// RocketMQ moves a message whose invisible time has ended to a retry topic of its group and topic. This broker never
// appends to those topics, but pops drain the ones in which a takeover has given the group a position.

// Kinds of topics in receipt handles. Source: ExtraInfoUtil.
const (
	kindPlain       = "0"
	kindRetry       = "1"
	kindSecondRetry = "2" // a retry topic in the second form
)

// retryTopics returns the names of a retry topic in the first and the second form. Source: KeyBuilder.
func retryTopics(group, topic string) [2]string {
	return [2]string{protocol.RetryPrefix + group + "_" + topic, protocol.RetryPrefix + group + "+" + topic}
}

// KindOf returns the kind of a topic in a receipt handle.
func KindOf(topic string) string {
	switch _, isRetry := protocol.RetryGroup(topic); {
	case !isRetry:
		return kindPlain
	case strings.Contains(topic, "+"):
		return kindSecondRetry
	}
	return kindRetry
}

// TopicOfKind returns the topic that has the message of a handle, for the topic that a group has popped.
func TopicOfKind(kind, group, popped string) string {
	switch {
	case KindOf(popped) != kindPlain:
	case kind == kindRetry:
		return retryTopics(group, popped)[0]
	case kind == kindSecondRetry:
		return retryTopics(group, popped)[1]
	}
	return popped
}

// PoppedTopic returns the topic whose retries a topic has for a group, or else that topic itself.
func PoppedTopic(group, topic string) string {
	for _, prefix := range retryTopics(group, "") {
		if popped, ok := strings.CutPrefix(topic, prefix); ok && KindOf(popped) == kindPlain {
			return popped
		}
	}
	return topic
}

// withRetries puts a request for each inherited retry topic before those for the popped queues.
func (r *Reader) withRetries(ctx context.Context, requests []queueRequest) ([]queueRequest, error) {
	if r.request.Ordered {
		return requests, nil
	}
	for _, topic := range retryTopics(r.request.Group, r.request.Topic) {
		if _, exists := r.s.o.Tables.Topic(topic); !exists {
			continue
		}
		at, err := r.leases.Position(ctx, topic, 0)
		if err != nil {
			return nil, err
		}
		if !at.Begun {
			continue
		}
		retries, _, err := r.resume(ctx, Target{r.request.Group, topic, 0})
		if err != nil {
			return nil, err
		}
		retries.Filter = nil // they have passed a filter
		requests = slices.Insert(requests, 0, retries)
	}
	return requests, nil
}

// isInherited reports whether the progress of a group has not advanced since its leases were imported. RocketMQ's
// progress follows the pops, not the acknowledgements.
func (s *Service) isInherited(ctx context.Context, t Target, committed int64) (is bool) {
	err := s.o.Journal.Do(ctx, work.Class{}, func(st *journal.State) error {
		is = committed <= takeover.InheritedProgress(st, t.Group, t.Topic, t.Queue)
		return nil
	})
	return is || err != nil
}
