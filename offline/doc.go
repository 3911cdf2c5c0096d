// Package offline has tools to examine and repair a store: [Inspect] lists its parts, [Verify] compares its
// files with one another, [Repair] rebuilds queues and index from the log, and [Diff] compares the logs of two
// stores.
//
// All of them except Repair change no data, and can run while another process writes the store. They leave the page
// cache as it was. To include the reads of Open in that, set DropBehind in the options of the store. MaxDiskRate there
// limits the rate at which they read.
//
// Inspect, Verify, Repair and Diff fail for a directory that is no store, and create no file there.
//
// [RestoreArchive] makes a new store from an archive. [DropBranch] and [GiveUpPages] also work on its bucket, and can
// run beside its stores.
package offline

import (
	"path/filepath"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// inLog returns the corruption of a byte of the commit log, given by its physical offset.
func inLog(s *warmlog.Store, off int64, kind error) *message.CorruptionError {
	at := off % s.SegmentSize()
	file := filepath.Join(parts.Of(s).Paths.CommitLog(), layout.FileName(off-at))
	return &message.CorruptionError{File: file, Offset: at, Err: kind}
}

// report calls progress, which may be nil.
func report(progress func(warmlog.Progress), phase string, done, total int64) {
	if progress != nil {
		progress(warmlog.Progress{Phase: phase, Done: done, Total: total})
	}
}
