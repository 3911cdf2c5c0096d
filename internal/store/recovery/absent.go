package recovery

import (
	"fmt"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/message"
)

// RefuseAbsentLog returns [ErrLogMissing] for a store that had a log and has no segment now. [Run] refuses that store,
// too, but by then Open has created files, maybe in the mount point of the missing disk. RefuseAbsentLog creates none.
func RefuseAbsentLog(paths layout.Store) error {
	if !layout.IsIdleWithoutLog(paths) {
		return nil
	}
	markers, err := ReadMarkers(paths, func(string) {})
	if err != nil {
		return err
	}
	queues, _ := consumequeue.List(paths.ConsumeQueue()) // Open handles the error
	state, err := layout.ReadState(paths.State())
	f := Findings{Markers: markers, State: state, StateFound: err == nil}
	f.AnyQueueFile = consumequeue.AnyFile(paths.ConsumeQueue(), queues)
	f.QueuesExceedLog = f.StateFound && f.recordedEnd() > 0 // as in compareQueuesWithLog
	if state.StartingOver || !f.isLogMissing() {
		return nil
	}
	return absentLog(paths)
}

// absentLog returns the error for a store that has lost all segments.
func absentLog(paths layout.Store) error {
	place := &message.CorruptionError{File: paths.CommitLog(), Err: ErrLogMissing}
	return fmt.Errorf("%w: there is no segment, but other files show that the store had messages; "+
		"mount its disk or restore the log, or open the store with AcceptLoss", place)
}

// checkpointHadRecords reports whether RocketMQ's checkpoint file shows that the log had a record. It is the only
// evidence in a store of RocketMQ 4 without queues. A start-over resets the state first, and that file afterwards.
func (f *Findings) checkpointHadRecords() bool {
	wasReset := f.StateFound && f.State.Checkpoint == 0
	// Both times, because the file has no checksum.
	return !wasReset && min(f.Checkpoint.PhysicTime, f.Checkpoint.LogicsTime) > 0
}
