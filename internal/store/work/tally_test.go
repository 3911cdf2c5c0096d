package work_test

import (
	"testing"

	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/internal/testing/enginetest"
)

func TestTallyFollowsItsQueue(t *testing.T) {
	p := enginetest.NewParts(t)
	size := int64(len(p.Dispatch(t, 0, 10)[0].Data))
	var tally work.Tally
	check := func(from, want int64) {
		t.Helper()
		messages, bytes, err := tally.Sum(p.Queue(0), from)
		if messages != want || bytes != want*size || err != nil {
			t.Errorf("from %d: %d messages, %d bytes; want %d of %d: %v", from, messages, bytes, want, size, err)
		}
	}
	check(0, 10)
	check(3, 7)
	enginetest.Must(t, p.Checkpoints.Save(t.Context())) // moves the entries to files
	p.Dispatch(t, 0, 5)
	check(4, 11)
	check(4, 11)
	check(1, 14)
	check(99, 0)
	check(-1, 15)
	p.Queue(0).Rewind(6)
	check(2, 4)
}
