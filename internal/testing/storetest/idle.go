package storetest

import (
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/message"
)

// LongTopic returns a topic of 120 times a letter. With 200 of its queues, the queue table or the file of tombstones is
// so large that a store writes only its changes.
func LongTopic(letter string) string { return strings.Repeat(letter, 120) }

// AddQueues appends an empty message to each of the first n queues of a topic, and dispatches them.
func AddQueues(t testing.TB, s *warmlog.Store, topic string, n int) {
	t.Helper()
	for id := range int32(n) {
		_, err := s.Append(t.Context(), &message.Message{Topic: topic, QueueID: id})
		Must(t, err)
	}
	Must(t, s.Dispatch(t.Context()))
}

// AddTombstones creates and deletes n queues of a topic.
func AddTombstones(t testing.TB, s *warmlog.Store, topic string, n int) {
	t.Helper()
	AddQueues(t, s, topic, n)
	Must(t, s.DeleteTopic(t.Context(), topic))
}
