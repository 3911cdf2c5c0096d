package warmlog

import (
	"os"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/keyindex"
)

// indexTrust returns a function that reports whether an index file can be used, or nil if all can.
//
// A power cut may have removed any page of a file that was not full yet. A writer, also RocketMQ, repairs or deletes
// such files in its recovery. From then on they are whole for as long as this process runs: a kill of the writer leaves
// its pages in the page cache, and the next power cut ends the reader, too.
func (s *Store) indexTrust() (func(keyindex.Header) bool, error) {
	if s.indexer.IsFailed() {
		return func(keyindex.Header) bool { return false }, nil
	}
	found := &s.recovered
	if !s.readOnly || !found.Plan.Unclean || s.writers.haveRecovered() {
		return nil, nil
	}
	if held, _, err := layout.LockHolder(s.paths.Lock()); err != nil || held {
		return nil, err // the times of the files may not show that the running writer has recovered
	}
	return func(h keyindex.Header) bool {
		// The time alone would let an unsynced file pass after the clock was set back.
		mayBeUnsynced := found.Plan.TrustState && h.EndOffset >= found.State.Indexed
		return h.EndTimestamp <= found.Checkpoint.IndexTime && !mayBeUnsynced
	}, nil
}

// writerWatch tells a read-only store whether a writer has completed a recovery since the machine started. A writer
// may come and go between two searches, so the watch goes by files: a writer changes the abort file and the checkpoint
// file only after it has repaired the index.
type writerWatch struct {
	paths     layout.Store
	atOpen    markerTimes
	recovered atomic.Bool
}

// markerTimes are the modification times of two files.
type markerTimes struct{ abort, checkpoint int64 }

// begin is called before Open reads the files, so that the watch misses no writer that Open has seen.
func (w *writerWatch) begin(paths layout.Store) {
	w.paths = paths
	w.atOpen = w.readTimes()
	held, _, err := layout.LockHolder(paths.Lock())
	// A writer writes to the lock file first. An older abort file is that of its predecessor.
	w.recovered.Store(err == nil && held && w.atOpen.abort >= modificationTime(paths.Lock()))
}

func (w *writerWatch) haveRecovered() bool {
	if !w.recovered.Load() && w.readTimes() != w.atOpen {
		w.recovered.Store(true)
	}
	return w.recovered.Load()
}

func (w *writerWatch) readTimes() markerTimes {
	return markerTimes{abort: modificationTime(w.paths.Abort()), checkpoint: modificationTime(w.paths.Checkpoint())}
}

// modificationTime returns the time of a file in ns since 1970, or 0 if it is missing.
func modificationTime(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.ModTime().UnixNano()
}
