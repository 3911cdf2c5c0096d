package work

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/reserve"
)

// A consumer with results must append before it can let its input go, and the disk gets space back only when all
// consumers have left the oldest segment. So producers leave the drain: space of the size of that segment. A write
// drains if its Class.Input lies in the oldest segment. Other results must not take the drain, because they could use
// it up and leave that segment where it is. A consumer of several queues therefore reads a full disk by its [Front].
//
// So a disk drains if the results, with their records, are smaller than their input. The drain is at most a sixteenth
// of the disk. If a segment is larger than that, the results must be smaller in the same proportion.
//
// The store finds out whether a write drains only after it was refused, so a disk with space costs no lookup.

// draining replaces the room and the access of the origin for a write that drains. The drain is counted, so another
// process can take it. The write then still has the allowance.
var draining = Rule{room: space.ofDrains, access: reserve.Allowance}

// Drains reports whether a write with an input drains.
func (l *Ledger) Drains(ctx context.Context, input *Position) bool {
	return l.ExitOf(ctx, input.Topic, input.QueueID).keepsOldest(input.Offset)
}

// stall is the last refusal of a write that drains: the cause of the condition ResultsTooLarge.
type stall struct {
	err    error // nil: none
	bytes  int64 // of the write
	logMin int64
}

// isOver reports whether the oldest segment is gone, or the write would fit without the drain.
func (st stall) isOver(s space, isMaster bool, logMin int64) bool {
	return !isMaster || logMin != st.logMin || s.ofConsumers() >= st.bytes
}

// ReportStall sets the condition ResultsTooLarge after a write of some bytes that drains has found no space. It returns
// the refusal with that explanation.
func (l *Ledger) ReportStall(input *Position, bytes int64, refusal error) error {
	const format = "the results of group %q are too large to free the oldest segment, at offset %d of %s/%d: %w"
	err := fmt.Errorf(format, input.Group, input.Offset, input.Topic, input.QueueID, refusal)
	defer l.report()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stall = stall{err: err, bytes: bytes, logMin: l.options.Log.Min()}
	return err
}
