package store_test

import (
	"errors"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// A reader of the log that has read the last deleted record gets no report. One that is a record behind gets it.
func TestLogPositionAtTheEndOfExpiredRecords(t *testing.T) {
	t.Parallel()
	s := storetest.Create(t, t.TempDir(), expiringOptions())
	end := storetest.Append(t, s, "orders", 0, 0, 500)
	var items []warmlog.Item
	for item, err := range s.FollowMessages(t.Context(), warmlog.Position{}) {
		must(t, err)
		if items = append(items, item); int64(len(items)) == end {
			break
		}
	}
	retained(t, s)
	first, _, err := s.QueueBounds(t.Context(), "orders", 0)
	must(t, err)
	must(t, s.Close())
	s = storetest.Open(t, s.Dir(), warmlog.Options{})
	for behind, want := range []error{nil, warmlog.ErrGone} {
		last := items[first-1-int64(behind)]
		check := func(_ warmlog.Item, err error) bool {
			if !errors.Is(err, want) {
				t.Errorf("%d records behind: %v", behind, err)
			}
			return false
		}
		s.FollowMessages(t.Context(), last.Position)(check)
		s.FollowMessages(t.Context(), warmlog.PositionAt(last.Next))(check)
	}
}
