package offsets

import (
	"log/slog"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// A reader dispatches the batch of a deletion, and leaves it to the store's goroutine to clear the queue.
func TestOffsetsOutlastTheMessagesOfADeletedTopic(t *testing.T) {
	ctx, store := t.Context(), storetest.Create(t, t.TempDir(), warmlog.Options{})
	table, _, err := Load(Options{
		Dir: store.Dir(), MaxBytes: 4096, Moved: func(string) {}, Urgent: func() {},
		Logger: slog.New(slog.DiscardHandler),
	})
	must(t, err)
	log := &storeLog{stopped(nil), store, parts.Of(store)}
	table.Attach(ctx, log, log.End())
	defer table.reader.Close()
	for round := range 100 {
		storetest.Append(t, store, billing.Topic, 0, 0, 2)
		must(t, store.Dispatch(ctx))
		queue, _ := log.parts.Queues.Find(billing.Topic, 0)
		generation := queue.Generation()
		table.Current().Reset(billing.Topic, billing.Group, 0, 2)
		record := table.RecordOfDeletion(billing.Topic, "")
		d := work.Deletion{Topic: billing.Topic, Term: log.Term(), With: []*message.Message{record}}
		_, wait, err := parts.Of(store).SubmitDeletion(ctx, d)
		must(t, err)
		_, err = store.QueueEnd(ctx, billing.Topic, 0)
		must(t, err)
		table.CatchUp()
		if _, found := table.Offset(billing); found || !generation.Ended() {
			t.Fatalf("round %d: has an offset: %v; is cleared: %v", round, found, generation.Ended())
		}
		must(t, wait(ctx))
	}
}
