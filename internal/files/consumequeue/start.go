package consumequeue

import (
	"github.com/warmlog/warmlog/internal/files/framing"
)

// Start is the numbering of a queue at a physical offset: its first message there or above has Offset, whether that
// message exists yet or not.
type Start struct {
	Topic   string `json:"topic"`
	QueueID int32  `json:"queue"`
	Offset  int64  `json:"offset"`
}

// KeepNumbering makes the next [Queue.Flush] write a file for a queue without messages in the log, as if its last one
// had expired. The queue then finds its end without the table of a checkpoint, and so does a RocketMQ broker.
// KeepNumbering does nothing for another queue. Nothing may be appended during the call.
func (q *Queue) KeepNumbering() {
	st := q.state.Load()
	if q.o.ReadOnly || st == nil || st.max == 0 || st.min < st.max || len(st.tail) > 0 || st.logMin < framing.MinSize {
		return
	}
	// Not a filler: only a real entry tells a tombstone to which generation the file belongs.
	last := Entry{Offset: st.logMin - framing.MinSize, Size: framing.MinSize}
	q.update(func(st *state) { st.tail = last.AppendTo(nil) })
	q.setDirty()
}
