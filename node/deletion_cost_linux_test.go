package node_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/bubble"
	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

func TestDeletionWritesNoMoreAfterManyOthers(t *testing.T) {
	long.Slow(t)
	bubble.RunAlone(t, func(t *testing.T) {
		m := newMember(t, "a").open()
		var costs []int64
		for i := range 400 {
			session := fmt.Sprint("session-", i)
			storetest.Must(t, errorOf(m.Append(t.Context(), &message.Message{Topic: session})))
			storetest.Must(t, m.Commit(session, group, 0, 1))
			written := storetest.Written(t, func() { storetest.Must(t, m.DeleteTopic(t.Context(), session)) })
			costs = append(costs, written)
		}
		if early, late := slices.Min(costs[10:20]), slices.Min(costs[390:]); late > 2*early {
			t.Errorf("the 10th deletion writes %d bytes, and the 390th %d", early, late)
		}
	})
}
