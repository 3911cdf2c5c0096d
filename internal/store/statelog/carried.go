package statelog

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"slices"

	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/record"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Only a node can save the snapshots of its offsets and topics. After a kill they lack the last records, and any
// program can then open the store and delete segments. Keeping those segments would fill the disk of a program that has
// taken the store over for good. So the store copies the records to a file, where a reader finds them as if their
// segments had stayed (TestStoreWithoutItsNodeKeepsTheStatesOfAKilledNode). It does the same while a node cannot save.
//
// The store does not know which records a snapshot lacks, but they are the newest. So the file has the newest ones.

// carriedQueues are the queues of the states that a store can be opened without.
var carriedQueues = [...]int32{work.SettingsQueue, work.OffsetQueue}

// maxCarried limits the records in one file to about 100,000 commits. A node saves its offsets every five seconds.
const maxCarried = 16 << 20

var errCarried = kinds.New("bad-carried", "the records that were carried forward cannot be read")

// carried is the value in a file: see [layout.Sealed].
type carried struct {
	// Next is the queue offset after the records. They count only if the log continues there, because another writer
	// can have deleted segments without a look at the file.
	Next    int64    `json:"next"`
	Records [][]byte `json:"records"`
}

func (l *Log) carriedFile(queue int32) layout.Sealed {
	return layout.Sealed{Path: l.options.Paths.Carried(queue), Name: "carried", Kind: errCarried}
}

// readCarried returns the records that precede those of a queue in the log. A corrupt file has none.
func (l *Log) readCarried(ctx context.Context, queue int32) (all []message.View, _ error) {
	if !slices.Contains(carriedQueues[:], queue) {
		return nil, nil
	}
	var c carried
	switch err := l.carriedFile(queue).Read(&c); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case IsGap(err):
		l.options.Logger.Warn("the last commits or changes of topics before a crash may be lost", "error", err)
		return nil, nil
	case err != nil:
		return nil, err
	}
	first, err := l.OffsetAt(ctx, queue, 0)
	if err != nil || c.Next < first {
		return nil, err
	}
	for _, raw := range c.Records {
		// A crash can leave a record in both places.
		if v, err := message.Decode(raw); err == nil && v.PhysicalOffset() < l.options.Records.Log.Min() {
			all = append(all, v)
		}
	}
	return all, nil
}

// applyCarriedLocked applies the records of the file that a restored state lacks.
func (r *Reader) applyCarriedLocked(ctx context.Context) error {
	all, err := r.log.readCarried(ctx, r.queue)
	for i := range all {
		v := &all[i]
		if v.PhysicalOffset() < r.newest.End {
			continue
		}
		if err := r.state.Apply(v); err != nil && !isSkipped(err) {
			return err
		}
		r.newest = Mark{record.End(v), IDOf(v)}
	}
	return err
}

// Carry is called after [Log.Save], before the log is deleted up to a physical offset. It reads the records there that
// no state has saved, and returns the function that updates the files. That function may be repeated, also after the
// deletion. opened is the end of the log when the store was opened.
func (l *Log) Carry(ctx context.Context, end, opened int64) (write func() error, _ error) {
	files := map[int32]*carried{} // nil: the file is removed
	for _, queue := range carriedQueues {
		isNeeded, err := l.needsCarrying(ctx, queue, opened)
		if !isNeeded {
			files[queue] = nil
		} else if err == nil {
			var c carried
			if c, err = l.collect(ctx, queue, end); len(c.Records) > 0 {
				files[queue] = &c
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return func() (err error) {
		for queue, c := range files {
			if file := l.carriedFile(queue); c == nil {
				err = errors.Join(err, layout.Remove(file.Path))
			} else {
				err = errors.Join(err, file.Write(c))
			}
		}
		return err
	}, nil
}

// needsCarrying reports whether this store may have the only copy of some records in a queue.
func (l *Log) needsCarrying(ctx context.Context, queue int32, opened int64) (bool, error) {
	for _, r := range l.all() {
		if r.queue == queue {
			return !r.isSaved.Load(), nil
		}
	}
	// Without its state, a store gets new records only by copying them from a node that has it.
	old, oldErr := l.OffsetAt(ctx, queue, opened)
	end, endErr := l.OffsetAt(ctx, queue, math.MaxInt64)
	return old == end, errors.Join(oldErr, endErr)
}

// collect returns the next content of a file. It has no records if the log has none below a physical offset.
func (l *Log) collect(ctx context.Context, queue int32, end int64) (c carried, err error) {
	first, firstErr := l.OffsetAt(ctx, queue, 0)
	c.Next, err = l.OffsetAt(ctx, queue, end)
	if err = errors.Join(firstErr, err); err != nil || first == c.Next {
		return c, err
	}
	var bytes, dropped int
	add := func(raw []byte) {
		c.Records, bytes = append(c.Records, raw), bytes+len(raw)
		for bytes > maxCarried && len(c.Records) > 1 {
			c.Records, bytes, dropped = c.Records[1:], bytes-len(c.Records[0]), dropped+1
		}
	}
	earlier, err := l.readCarried(ctx, queue)
	if err != nil {
		return c, err
	}
	for i := range earlier {
		add(earlier[i].Raw())
	}
	for v, err := range l.Confirmed(ctx, queue, first) {
		if IsGap(err) { // a reader would skip it, too
			continue
		} else if err != nil {
			return c, err
		} else if v.PhysicalOffset() >= end {
			break
		}
		add(slices.Clone(v.Raw()))
	}
	if dropped > 0 {
		l.options.Logger.Warn("old commits or changes of topics are dropped, which the node may not have saved",
			"records", dropped, "file", l.carriedFile(queue).Path)
	}
	return c, nil
}
