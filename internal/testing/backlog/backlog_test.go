package backlog

import (
	"slices"
	"testing"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

func TestReplayCountsEachRecordOnceForEachGroup(t *testing.T) {
	l := Write(t, Shape{Queues: 5, Body: 300, Random: true}, 1<<20)
	store := storetest.Open(t, l.Dir, warmlog.Options{})
	readers := slices.Concat(l.Readers("a"), l.Readers("b"))
	for _, perGoroutine := range []int{1, 3, 10} {
		if r := Replay(t, store, readers, perGoroutine, time.Hour); r.Delivered != 2*l.Bytes {
			t.Errorf("%d readers per goroutine: %d bytes, want %d", perGoroutine, r.Delivered, 2*l.Bytes)
		}
	}
}
