package node_test

import (
	"testing"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
	"github.com/warmlog/warmlog/node"
)

func TestRunningConsumerIsMovedAfterADeletion(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t)
		batches := map[*member]*getmessage.Batch{master: {}, slave: {}}
		pull := func(m *member, offset int64) node.PullResult {
			result, err := m.Pull(t.Context(), node.PullRequest{Topic: topic, Offset: offset}, batches[m])
			storetest.Must(t, err)
			batches[m].Release()
			return result
		}
		fill := func(count int) {
			master.fill("message", count)
			for m := range batches {
				waitfor.Equal(t, "the end of the queue", int64(count), func() int64 {
					end, _ := m.Store().QueueEnd(t.Context(), topic, 0) // 0 while it is unknown
					return end
				})
			}
		}
		fill(5)
		for m := range batches {
			if result := pull(m, 0); result.NextOffset != 5 {
				t.Fatalf("before the deletion: %+v", result)
			}
		}
		storetest.Must(t, master.DeleteTopic(t.Context(), topic))
		fill(7)
		for m := range batches {
			if result := pull(m, 5); !result.Moved || result.NextOffset != 0 {
				t.Errorf("after the deletion: %+v", result)
			}
			if result := pull(m, 0); result.Moved || result.NextOffset != 7 {
				t.Errorf("in the new queue: %+v", result)
			}
		}
	})
}
