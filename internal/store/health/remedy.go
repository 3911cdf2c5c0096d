package health

import (
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// explainedError is a lack of disk space, with the reason why retention cannot end it.
type explainedError struct {
	cause  error
	reason string
}

func (e *explainedError) Error() string { return e.cause.Error() + "; " + e.reason }
func (e *explainedError) Unwrap() error { return e.cause }

// ExplainNoSpace adds to the error of a full disk why the limits cannot free it, and what the operator can do. The
// error is often all that the user of a producer sees. If no such reason is known, it stays as it is.
func (m *Monitor) ExplainNoSpace(cause error) error {
	if _, isExplained := errors.AsType[*explainedError](cause); isExplained {
		return cause
	}
	dir, segment := m.options.Paths.CommitLog(), m.options.Log.SegmentSize()
	if usage, err := fsutil.DiskUsage(dir); err == nil && usage.All > 0 && segment > usage.All/2 {
		const format = "the segments of %d bytes are too large for this disk of %d bytes, because limits free only " +
			"whole segments: enlarge the disk, trim all queues to their ends, or move to a new store, " +
			"whose Options.SegmentSize fits its disk (see docs/retention.md#small-disks)"
		return &explainedError{cause, fmt.Sprintf(format, segment, usage.All)}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := m.findLocked(KeptQueue, dir); i >= 0 {
		return &explainedError{cause, m.conditions[i].Err.Error()}
	}
	return cause
}
