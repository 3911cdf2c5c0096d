package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// A node that replicates ends such a batch with a record for its slaves, which no caller may notice.
func TestInputChangesNoResultOfPut(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		master, slave := openPair(t, synchronous, func(m *member) { m.options.Store.Deduplication.Window = time.Hour })
		master.fill("input", 1)
		input, end := &warmlog.Input{Topic: topic, Group: group}, int64(2)
		for i, step := range []struct {
			options     warmlog.PutOptions
			key         string
			offset      int64
			isDuplicate bool
		}{
			{key: "message", offset: 0},
			{key: "message", offset: 0, isDuplicate: true},
			{options: warmlog.PutOptions{UniqueKey: "batch"}, offset: 1},
			{options: warmlog.PutOptions{UniqueKey: "batch"}, offset: 1, isDuplicate: true},
			{options: warmlog.PutOptions{ExpectedEnd: &end}, key: "expected", offset: 2},
			{options: warmlog.PutOptions{ExpectedEnd: &end}, key: "expected", offset: 2, isDuplicate: true},
		} {
			step.options.Input = input
			at, err := master.Put(t.Context(), step.options, &message.Message{Topic: "results", UniqueKey: step.key})
			if err != nil || len(at) != 1 || at[0].QueueOffset != step.offset || at[0].Duplicate != step.isDuplicate {
				t.Errorf("step %d gets %+v: %v", i, at, err)
			}
		}
		late := warmlog.PutOptions{Input: input, ExpectedEnd: &end}
		_, err := master.Put(t.Context(), late, &message.Message{Topic: "results"})
		if !errors.Is(err, warmlog.ErrConflict) {
			t.Errorf("a wrong end gets %v", err)
		}
		time.Sleep(time.Minute)
		for _, m := range []*member{master, slave} {
			lags, err := m.Lags(t.Context())
			storetest.Must(t, errors.Join(err, m.Store().Health()))
			if stored, err := m.Store().QueueEnd(t.Context(), "results", 0); stored != 3 || len(lags) > 0 {
				t.Errorf("%d results are stored, and the groups are %v: %v", stored, lags, err)
			}
		}
	})
}
