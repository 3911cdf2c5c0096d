package journal

import (
	"testing"

	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

func TestDeprecatedMethodsWithAClassWrite(t *testing.T) {
	j, ctx, class := open(t), t.Context(), work.Class{}
	m := &message.Message{Topic: "orders"}
	storetest.Must(t, j.DoAs(ctx, class, func(s *State) error {
		return s.WriteAs(ctx, class, m, Change{Key: table, Row: Row{ID: 1}})
	}))
	storetest.Must(t, j.CommitAs(ctx, class, func(s *State) error {
		return s.WriteAllAs(ctx, class, m, []*message.Message{m}, Change{Key: table, Row: Row{ID: 2}})
	}))
	if end, err := j.store.QueueEnd(ctx, "orders", 0); err != nil || end != 3 || j.state.Table(table).Len() != 2 {
		t.Errorf("%d messages and %d rows, %v", end, j.state.Table(table).Len(), err)
	}
}
