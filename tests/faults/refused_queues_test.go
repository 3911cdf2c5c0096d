package faults_test

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// QueueBounds finds each queue that is in memory, also one that Queues does not list.
func TestRefusedAppendLeavesNoQueue(t *testing.T) {
	ctx := t.Context()
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	queues := layout.Store(s.Dir()).ConsumeQueue()
	storetest.Must(t, errors.Join(os.MkdirAll(queues, 0o755), os.Symlink("loop", filepath.Join(queues, "loop"))))
	half := make([]byte, s.SegmentSize()/2)
	for name, batch := range map[string][]*message.Message{
		"an invalid message":  {{Topic: "new"}, {Topic: ""}},
		"too many bytes":      {{Topic: "new", Body: half}, {Topic: "new", QueueID: 1, Body: half}},
		"an unreadable queue": {{Topic: "new"}, {Topic: "loop"}},
	} {
		_, appendErr := s.Put(ctx, warmlog.PutOptions{}, batch...)
		_, _, submitErr := parts.Of(s).Submit(ctx, work.Class{}, s.Replica().Term(), batch...)
		if appendErr == nil || submitErr == nil {
			t.Fatalf("%s: Put: %v, Submit: %v", name, appendErr, submitErr)
		}
		for _, m := range batch {
			if _, _, err := s.QueueBounds(ctx, m.Topic, m.QueueID); !errors.Is(err, warmlog.ErrUnknownQueue) {
				t.Errorf("%s: %s/%d: %v", name, m.Topic, m.QueueID, err)
			}
		}
	}
}

func TestRefusedAppendKeepsTheQueueOfAnother(t *testing.T) {
	const queues, each = 300, 3
	s := storetest.Create(t, t.TempDir(), warmlog.Options{})
	for id := range int32(queues) {
		var appends sync.WaitGroup
		for range each {
			appends.Go(func() {
				batch := []*message.Message{{Topic: "new", QueueID: id}, {Topic: ""}}
				_, _ = s.Put(t.Context(), warmlog.PutOptions{}, batch...)
				if _, err := s.Append(t.Context(), batch[0]); err != nil {
					t.Error(err)
				}
			})
		}
		appends.Wait()
	}
	storetest.Must(t, s.Dispatch(t.Context()))
	for id := range int32(queues) {
		if _, end, err := s.QueueBounds(t.Context(), "new", id); err != nil || end != each {
			t.Errorf("queue %d ends at %d: %v", id, end, err)
		}
	}
	storetest.Sound(t, s)
}
