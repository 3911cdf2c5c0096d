package history

import (
	"context"
	"sync"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/message"
)

// Times remembers the store times of messages that this log no longer has. Monitoring asks for the same ones as long as
// a group is stopped, and each answer would download a part of the archive (TestMonitoringDownloadsNothingTwice). The
// zero value is empty.
type Times struct {
	mu sync.Mutex
	// When recent is full, it becomes former. So a time stays as long as it is used.
	recent, former map[place]int64
}

// place identifies a message. A deletion or a truncation gives its offset to another one, in another generation.
type place struct {
	generation *generation.Generation
	offset     int64
}

// maxTimes limits each of the two maps.
const maxTimes = 1 << 16

func (t *Times) get(p place) (stored int64, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if stored, ok = t.recent[p]; !ok {
		if stored, ok = t.former[p]; ok {
			t.setLocked(p, stored)
		}
	}
	return stored, ok
}

func (t *Times) set(p place, stored int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.setLocked(p, stored)
}

func (t *Times) setLocked(p place, stored int64) {
	if t.recent == nil || len(t.recent) >= maxTimes {
		t.recent, t.former = map[place]int64{}, t.recent
	}
	t.recent[p] = stored
}

// TimeOfOlder returns the store time of a message that only another node has, for the age of a lag. ok is false for any
// other message, and if that node does not answer at once.
func (h *History) TimeOfOlder(ctx context.Context, topic string, id int32, off int64) (stored int64, ok bool) {
	q, exists := h.Queues.Find(topic, id)
	if !exists {
		return 0, false
	}
	at := place{q.Generation(), off}
	known, err := q.Beginning(ctx)
	if err != nil || off >= known.Local || off < known.First {
		return 0, false
	}
	if stored, ok = h.Times.get(at); ok || !known.CanAnswer() {
		return stored, ok
	}
	var b getmessage.Batch
	defer b.Release()
	if isAnswered, _ := h.readOnce(ctx, q, off, &b); !isAnswered || b.Status != getmessage.Found {
		return 0, false
	}
	if getmessage.Guard(func() { stored = b.Records()[0].StoreTimestamp() }) != nil {
		return 0, false
	}
	h.Times.set(at, stored)
	return stored, true
}

// StoreTime returns the store time of the message at a queue offset. ok is false if it is removed or corrupt.
func (h *History) StoreTime(ctx context.Context, q view.Queue, off int64) (stored int64, ok bool, err error) {
	at := place{q.Generation(), off}
	if known, err := q.Beginning(ctx); err == nil && off >= known.First {
		if stored, ok = h.Times.get(at); ok {
			return stored, true, nil
		}
	}
	if stored, ok, err = h.keyAt(ctx, q, off, (*message.View).StoreTimestamp); ok {
		h.Times.set(at, stored)
	}
	return stored, ok, err
}
