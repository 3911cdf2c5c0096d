package schedule_test

import (
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/journal"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// A copy that retention has just appended is above the high watermark of a Flushed store, like the record here.
func TestWakeDeliversAMessageThatIsNotFlushedYet(t *testing.T) {
	n := start(t, warmlog.Options{Durability: warmlog.Flushed})
	n.Wake()
	waiting := &message.Message{
		Topic: warmlog.JournalTopic, QueueID: journal.BodyQueue, Body: []byte("due"),
		Properties: []message.Property{{Name: journal.PropTopic, Value: "out"}, {Name: journal.PropQueue, Value: "0"}},
	}
	must(t, journal.Find(n.Store()).Do(ctx, work.Class{}, func(st *journal.State) error {
		timers, row := journal.Key{Kind: journal.Timers}, journal.Row{ID: st.Token(), Due: second(1).UnixMilli()}
		return st.Write(ctx, work.Class{}, waiting, journal.Change{Op: journal.Attach, Key: timers, Row: row})
	}))
	n.expect(1, 0, "due")
}
