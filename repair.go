package warmlog

import (
	"context"
	"math"
	"path/filepath"
	"slices"

	"github.com/warmlog/warmlog/internal/corrupt"
	"github.com/warmlog/warmlog/internal/keyindex"
	"github.com/warmlog/warmlog/internal/layout"
	"github.com/warmlog/warmlog/internal/repair"
	"github.com/warmlog/warmlog/message"
)

// Corruptions returns the corrupt parts that Open skipped. With package replication it also returns those that were
// found or received since, and omits those that were repaired from a replica.
func (s *Store) Corruptions() []*message.CorruptionError {
	list := corrupt.Of(s.log)
	all := slices.Clone(s.recovered.Corrupt)
	if s.repairer != nil && s.repairer.Patches() > 0 {
		all = slices.DeleteFunc(all, func(c *message.CorruptionError) bool { return s.repairer.IsIntact(offsetOf(c)) })
	}
	for _, listed := range list.All() {
		if !slices.ContainsFunc(all, func(c *message.CorruptionError) bool { return offsetOf(c) == listed.From }) {
			all = append(all, repair.Describe(s.log, listed))
		}
	}
	return all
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
	list := corrupt.Of(s.log)
	if err := list.Keep(s.log.Min(), s.recovered.End); err != nil {
		s.options.Logger.Warn("cannot save the list of corrupt records", "error", err)
	}
	for _, c := range s.recovered.Corrupt {
		list.Suspect(offsetOf(c))
	}
	s.repairer = repair.New(repair.Options{
		Files: s.files, Appender: s.appender, Dispatcher: s.dispatch, Checkpoints: s.checkpoints, State: s.state,
		Health: s.health, Logger: s.options.Logger,
		WhileOpen: s.whileOpen, Alone: s.whileAlone, AppendRaw: s.Replica().AppendRaw,
		IsIndexed: s.isIndexed, Overwritten: s.readAhead.Reset,
	})
	return s.repairer
}

// whileAlone calls f between enterAlone and leaveAlone.
func (s *Store) whileAlone(f func() error) error {
	if err := s.enterAlone(); err != nil {
		return err
	}
	defer s.leaveAlone()
	return f()
}

// forgetExpiredCorruption removes the corrupt ranges that retention has deleted from their list.
func (s *Store) forgetExpiredCorruption() {
	if list := corrupt.Of(s.log); len(list.All()) > 0 {
		_ = s.whileOpen(func() error { return list.Keep(s.log.Min(), math.MaxInt64) }) // the next call tries again
	}
}

// isIndexed reports whether the index has all keys of a record, or need not have them.
func (s *Store) isIndexed(ctx context.Context, v *message.View) bool {
	if s.options.NoIndex || s.dispatch.IsDeleted(v.Topic(), v.QueueID(), v.PhysicalOffset()) {
		return true
	}
	for key := range v.IndexKeys() {
		found, err := s.index.Find(ctx, keyindex.Query{
			Topic: string(v.Topic()), Key: string(key), From: v.StoreTimestamp(), To: v.StoreTimestamp(),
			Max: maxEqualKeys, LogMin: s.log.Min(), LogEnd: s.log.Max(), Buffered: s.dispatch.BufferedKeys(),
		}, &indexRecords{store: s})
		if err != nil || !slices.Contains(found.Offsets, v.PhysicalOffset()) {
			return false
		}
	}
	return true
}

// maxEqualKeys limits the records of one millisecond with the same key among which isIndexed searches.
const maxEqualKeys = 1 << 12
