package warmlog

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/message"
)

// Corruptions returns the corrupt parts of the log: those that Open skipped and, unless the store is read-only, those
// that reads, a verification or replication have found since. It omits those that were repaired or deleted. Of very
// much corruption it returns some thousand parts.
func (s *Store) Corruptions() []*message.CorruptionError {
	var all []*message.CorruptionError
	known := map[int64]bool{}
	for _, c := range s.recovered.Corrupt {
		off := offsetOf(c)
		if s.repairer == nil || off >= s.log.Min() && (s.repairer.Patches() == 0 || !s.repairer.IsIntact(off)) {
			all, known[off] = append(all, c), true
		}
	}
	for _, listed := range s.corrupt.All() {
		if !known[listed.From] {
			all = append(all, repair.Describe(s.log, listed))
		}
	}
	return all
}

// awaitRepair is the step that every reader takes before it gives up the record at a physical offset: see
// [repair.Repairer.Await]. It reports whether to read the record once more. After an error the record is not given up.
func (s *Store) awaitRepair(ctx context.Context, off int64) (again bool, err error) {
	if s.repairer == nil { // the store is read-only, or is being opened
		s.corrupt.Suspect(off)
		return false, nil
	}
	again, err = s.repairer.Await(ctx, off)
	if err == nil && s.closed.Load() {
		err = ErrClosed
	}
	return again && err == nil, err
}

// searchRepaired returns the result of a search, which it repeats after a repair: see [repair.Repairer.Search].
func searchRepaired[T any](ctx context.Context, s *Store, search func() (T, error)) (result T, err error) {
	if s.repairer == nil {
		result, err = search()
	} else if failed := s.repairer.Search(ctx, func() { result, err = search() }); failed != nil {
		return *new(T), failed
	}
	return result, s.explained(err)
}

// logLimited logs a line that can repeat for each corrupt record.
func (s *Store) logLimited(level slog.Level, msg string, args ...any) {
	s.corrupt.Lines.Log(s.options.Logger, level, msg, args...)
}

// readVerified is commitlog.Log.ReadRecord that also compares checksums. If only those fail, the view is valid.
func (s *Store) readVerified(off int64, size int32, buf []byte) (message.View, []byte, error) {
	v, buf, err := s.log.ReadRecord(off, size, buf)
	if err != nil {
		return v, buf, err
	}
	if err := v.Check(); err != nil {
		return v, buf, s.log.Corruption(off, err)
	}
	return v, buf, nil
}

// readRepaired is readVerified that waits for the repair of a corrupt record.
func (s *Store) readRepaired(ctx context.Context, off int64, size int32, buf []byte) (message.View, []byte, error) {
	v, buf, err := s.readVerified(off, size, buf)
	if !errors.Is(err, ErrCorrupt) || errors.Is(err, message.ErrMagic) && s.isBlank(off, buf) {
		return v, buf, err
	}
	if again, failed := s.awaitRepair(ctx, off); !again {
		return v, buf, cmp.Or(failed, err)
	}
	return s.readVerified(off, size, buf)
}

// isBlank reports whether bytes at a physical offset begin the blank at the end of their segment.
func (s *Store) isBlank(off int64, b []byte) bool {
	if len(b) < message.BlankSize {
		return false
	}
	size, magic := message.Size(b)
	return magic == message.MagicBlank && (off+int64(size))%s.log.SegmentSize() == 0
}

// offsetOf returns the physical offset of corruption in a segment.
func offsetOf(c *message.CorruptionError) int64 {
	base, _ := layout.ParseFileName(filepath.Base(c.File))
	return base + c.Offset
}

// openRepairer creates the repairer of a writable store, and passes it the corruption that Open has skipped.
func (s *Store) openRepairer() *repair.Repairer {
	if s.readOnly {
		return nil
	}
	if err := s.corrupt.Keep(s.log.Min(), s.recovered.End); err != nil {
		s.options.Logger.Warn("cannot save the list of corrupt records", "error", err)
	}
	for _, c := range s.recovered.Corrupt {
		s.corrupt.Suspect(offsetOf(c))
	}
	s.repairer = repair.New(repair.Options{
		Files: s.files, Appender: s.appender, Dispatcher: s.dispatch, Checkpoints: s.checkpoints, State: s.state,
		Corrupt: &s.corrupt, Health: s.health, Logger: s.options.Logger,
		WhileOpen: s.whileOpen, Alone: s.whileAlone, AppendRaw: s.Replica().AppendRaw,
		IsIndexed: s.isIndexed, Overwritten: s.readAhead.Reset, Found: s.reader.Distrust,
	})
	return s.repairer
}

// forgetExpiredCorruption removes the corrupt ranges that retention has deleted from their list.
func (s *Store) forgetExpiredCorruption() {
	if len(s.corrupt.All()) > 0 {
		_ = s.whileOpen(func() error { return s.corrupt.Keep(s.log.Min(), math.MaxInt64) }) // the next call tries again
	}
}

// isIndexed reports whether the index has all keys of a record, or need not have them.
func (s *Store) isIndexed(ctx context.Context, v *message.View) bool {
	if s.options.NoIndex || s.tombstones.IsDeleted(v.Topic(), v.QueueID(), v.PhysicalOffset()) {
		return true
	}
	for key := range v.IndexKeys() {
		found, err := s.index.Find(ctx, keyindex.Query{
			Topic: string(v.Topic()), Key: string(key), From: v.StoreTimestamp(), To: v.StoreTimestamp(),
			Max: maxEqualKeys, LogMin: s.log.Min(), LogEnd: s.log.Max(), Buffered: s.indexer.Buffered(),
		}, &indexRecords{store: s})
		if err != nil || !slices.Contains(found.Offsets, v.PhysicalOffset()) {
			return false
		}
	}
	return true
}

// maxEqualKeys limits the records of one millisecond with the same key among which isIndexed searches.
const maxEqualKeys = 1 << 12
