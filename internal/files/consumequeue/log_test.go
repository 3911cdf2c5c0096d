package consumequeue_test

import (
	"context"
	"slices"
	"sync"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
)

// commitLog is a log in memory with the records of one queue, in physical order.
type commitLog struct {
	mu       sync.RWMutex
	records  []record
	min, end int64 // physical offsets
}

type record struct {
	off     int64 // offset in the queue
	entry   consumequeue.Entry
	corrupt bool
}

func (l *commitLog) Min() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.min
}

func (l *commitLog) Dispatched() int64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.end
}

// Holds ignores the tag code, like the engine.
func (l *commitLog) Holds(_ string, _ int32, off int64, e consumequeue.Entry) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	i := l.at(e.Offset)
	return i < len(l.records) && !l.records[i].corrupt && l.records[i].off == off &&
		l.records[i].entry.Offset == e.Offset && l.records[i].entry.Size == e.Size
}

func (l *commitLog) Scan(ctx context.Context, _ string, _ int32, from, to int64, found func(int64, consumequeue.Entry) error) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, r := range l.records[l.at(from):] {
		if r.entry.Offset >= to {
			break
		}
		if r.corrupt {
			continue
		}
		if err := found(r.off, r.entry); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// at returns the index of the first record at or above a physical offset.
func (l *commitLog) at(pos int64) int {
	i, _ := slices.BinarySearchFunc(l.records, pos, func(r record, pos int64) int { return int(r.entry.Offset - pos) })
	return i
}

// add appends a record after a number of bytes of other queues, and returns it.
func (l *commitLog) add(off, before int64, size int32, tag int64) record {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := record{off: off, entry: consumequeue.Entry{Offset: l.end + before, Size: size, TagCode: tag}}
	l.records = append(l.records, r)
	l.end = r.entry.End()
	return r
}

// expire removes the records below a physical offset, truncate those at or above it.
func (l *commitLog) expire(pos int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records, l.min = l.records[l.at(pos):], pos
}

func (l *commitLog) truncate(pos int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records, l.end = l.records[:l.at(pos):l.at(pos)], pos
}

// message returns the newest record of a queue offset, and whether it is valid.
func (l *commitLog) message(off int64) (record, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, r := range slices.Backward(l.records) {
		if r.off == off {
			return r, !r.corrupt
		}
	}
	return record{}, false
}
