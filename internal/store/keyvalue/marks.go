package keyvalue

import (
	"context"
	"encoding/binary"
	"math"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// A mark is a record in work.TableQueue, whose body is a keep point in 8 big-endian bytes. The first mark precedes the
// first record of any table. A keep point never lies above its own mark, so retention keeps the newest mark, too.
// The longer records in that queue are summaries, each of which is followed by a mark in the same batch.
const markBytes = 8

// maxMarkSearch is the number of marks among which an intact one is searched.
const maxMarkSearch = 64

func markOf(keepPoint int64) *message.Message {
	body := binary.BigEndian.AppendUint64(nil, uint64(keepPoint))
	return &message.Message{Topic: work.JournalTopic, QueueID: work.TableQueue, Body: body}
}

// firstMark returns the mark that precedes all tables. In a restored store they have had changes before it.
func (all *Tables) firstMark(end int64) *message.Message {
	all.writing.Lock()
	defer all.writing.Unlock()
	m := markOf(end)
	if !all.isRestoring {
		m.Flag = flagFirst
	}
	return m
}

func (all *Tables) marks() *consumequeue.Queue {
	return all.options.Dispatcher.Queues().Get(work.JournalTopic, work.TableQueue)
}

// IsUsed reports whether the log has had a table. all may be nil.
func (all *Tables) IsUsed() bool { return all != nil && !isEmpty(all.marks()) }

// KeepPoint returns the physical offset from which on the tables need a log that ends at another one, or
// [work.Nothing]. It is 0 in doubt. Only dispatched marks count. all may be nil.
func (all *Tables) KeepPoint(ctx context.Context, logEnd int64) (int64, error) {
	if !all.IsUsed() {
		return work.Nothing, nil
	}
	keepPoint, _, err := all.readMark(ctx, logEnd)
	return keepPoint, err
}

// readMark is KeepPoint, and reports whether a later mark is corrupt. The true keep point may then be higher.
func (all *Tables) readMark(ctx context.Context, logEnd int64) (keepPoint int64, isTooLow bool, err error) {
	q := all.marks()
	if q == nil {
		return work.Nothing, false, nil
	}
	low, end, err := q.Bounds(ctx)
	if err == nil && logEnd != math.MaxInt64 {
		end, err = q.Boundary(logEnd)
	}
	if err != nil {
		return 0, false, err
	}
	if end == 0 {
		return work.Nothing, false, nil
	}
	for off, r := end-1, all.impatient.Reader(q); off >= max(low, end-maxMarkSearch); off-- {
		v, err := r.Read(ctx, off)
		switch {
		case err == nil && len(v.Body()) == markBytes:
			return int64(binary.BigEndian.Uint64(v.Body())), isTooLow, nil
		case err != nil && !record.IsAbsent(err):
			return 0, false, err
		}
		isTooLow = true
	}
	return 0, isTooLow, nil
}

// awaitsMark reports whether a master has written a mark that is not dispatched yet.
func (all *Tables) awaitsMark(ctx context.Context) (bool, error) {
	q := all.marks()
	if q == nil {
		return false, nil
	}
	next := all.options.Host.NextOffset(q)
	_, end, err := q.Bounds(ctx)
	return next > end, err
}
