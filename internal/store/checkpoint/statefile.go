package checkpoint

import (
	"errors"
	"log/slog"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/message"
)

// StateFile is the state file of a writable store. Each change that a store makes to it is a method here, or a part of
// a checkpoint. A change is on disk when its method returns. The methods may be called concurrently.
type StateFile struct {
	file    *layout.StateFile
	found   bool
	corrupt bool
	reserve *reserve.Reserve // nil before NewWriter

	logger       *slog.Logger
	syncedFailed bool // in the last call of SetSynced, whose calls do not overlap
}

// OpenStateFile opens or creates the state file. A corrupt one counts as empty. The caller holds the store's lock.
func OpenStateFile(paths layout.Store, logger *slog.Logger) (*StateFile, error) {
	if err := layout.RecordAdoption(paths); err != nil {
		return nil, err
	}
	file, found, err := layout.OpenState(paths.State())
	corrupt := errors.Is(err, message.ErrCorrupt)
	if corrupt {
		logger.Warn("state file is corrupt, reading more of the log", "error", err)
	} else if err != nil {
		return nil, err
	}
	return &StateFile{file: file, found: found, corrupt: corrupt, logger: logger}, nil
}

// update changes the state. A file system that copies on write needs space for that.
func (f *StateFile) update(change func(*layout.State)) error {
	return f.reserve.Spend(func() error { return f.file.Update(change) })
}

// record is update for a checkpoint, which also describes the derived files.
func (f *StateFile) record(files layout.Derived, change func(*layout.State)) error {
	return f.reserve.Spend(func() error {
		return f.file.UpdateAll(func(st *layout.State, derived *layout.Derived) {
			*derived = files
			change(st)
		})
	})
}

// Derived returns the description of the derived files at the last checkpoint.
func (f *StateFile) Derived() layout.Derived { return f.file.Derived() }

// CheckPlace is [layout.CheckPlace] for the file.
func (f *StateFile) CheckPlace() error { return f.file.CheckPlace() }

// Close closes the file.
func (f *StateFile) Close() error { return f.file.Close() }

// WasFound reports whether OpenStateFile found a valid state.
func (f *StateFile) WasFound() bool { return f.found }

// WasCorrupt reports whether OpenStateFile found a file without a valid state.
func (f *StateFile) WasCorrupt() bool { return f.corrupt }

// Last returns the state that was read or written last.
func (f *StateFile) Last() layout.State { return f.file.Last() }

// SlaveWatermark returns the high watermark with which a slave opens its log.
func (f *StateFile) SlaveWatermark() int64 {
	// Dispatched records were visible, and are still there after a power cut.
	return max(f.file.Watermark(), f.file.Last().Dispatched)
}

// SetWatermark records the high watermark of a slave. Only a decrease is synced: see [layout.StateFile.SetWatermark].
func (f *StateFile) SetWatermark(off int64) error {
	return f.reserve.Spend(func() error { return f.file.SetWatermark(off) })
}

// SetSynced tells read-only stores up to which physical offset syncs allow them to show the log: see
// [layout.StateFile.SetSynced]. After an error, as on a full disk that copies on write, they lag until the next call.
func (f *StateFile) SetSynced(off int64) {
	err := f.file.SetSynced(off)
	if err != nil && !f.syncedFailed {
		f.logger.Error("read-only stores may lag behind this one", "error", err)
	}
	f.syncedFailed = err != nil
}

// SetMode records how appends reach the log from now on.
func (f *StateFile) SetMode(mode layout.Mode) error {
	return f.update(func(st *layout.State) { st.Mode = mode })
}

// SetArchived records that the log may have an archive.
func (f *StateFile) SetArchived() error {
	if f.Last().Archived {
		return nil
	}
	return f.reserve.Spend(f.file.SetArchived)
}

// SetHasTables records that the log may have tables.
func (f *StateFile) SetHasTables() error {
	if f.Last().HasTables {
		return nil
	}
	return f.reserve.Spend(f.file.SetHasTables)
}

// MarkSyncFailed records a failed sync of the log: the next Open must rewrite its end.
func (f *StateFile) MarkSyncFailed() error {
	return f.update(func(st *layout.State) { st.SyncFailed = true })
}

// ClearSyncFailed records that the end of the log was rewritten.
func (f *StateFile) ClearSyncFailed() error {
	return f.update(func(st *layout.State) { st.SyncFailed = false })
}

// RaiseDurable records that the log is on disk up to a physical offset. It ignores an offset that is not higher.
func (f *StateFile) RaiseDurable(off int64) error {
	if off <= f.Last().Durable {
		return nil
	}
	return f.update(func(st *layout.State) { st.Durable = off })
}

// LowerIndexed records that the index may lack keys starting at a physical offset.
func (f *StateFile) LowerIndexed(off int64) error {
	return f.update(func(st *layout.State) { st.Indexed = min(st.Indexed, off) })
}

// markTruncation records that the log is being truncated at a physical offset.
func (f *StateFile) markTruncation(off int64) error {
	return f.update(func(st *layout.State) {
		st.Truncating = true
		st.TruncateTo = off
	})
}

// CancelTruncation removes the mark of a truncation that must not be completed.
func (f *StateFile) CancelTruncation() error { return f.update(clearTruncation) }

// completeTruncation removes the mark of a truncation, and lowers the offsets to the new end of the log.
func (f *StateFile) completeTruncation(log *commitlog.Log) error {
	return f.update(func(st *layout.State) {
		end := st.TruncateTo
		clearTruncation(st)
		st.Durable = min(st.Durable, end)
		st.Indexed = min(st.Indexed, end)
		if st.Dispatched > end { // invalidates the queue table of that position
			st.Dispatched = max(log.Min(), end-end%log.SegmentSize())
		}
	})
}

func clearTruncation(st *layout.State) {
	st.Truncating = false
	st.TruncateTo = 0
}

// markStartOver records that all data of the store is being deleted.
func (f *StateFile) markStartOver() error {
	return f.update(func(st *layout.State) { st.StartingOver = true })
}

// Reset records the state of a store without a log, which ends a start-over.
func (f *StateFile) Reset() error {
	return f.update(func(st *layout.State) {
		*st = layout.State{Mode: st.Mode, Archived: st.Archived, HasTables: st.HasTables}
	})
}
