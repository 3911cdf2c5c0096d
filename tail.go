package warmlog

import (
	"context"

	"github.com/warmlog/warmlog/internal/fsutil"
	"github.com/warmlog/warmlog/internal/segments"
)

// quarantineTail moves the bytes after the last record to quarantine, and replaces them with zeros.
func (s *Store) quarantineTail(ctx context.Context) error {
	end, tail := s.end, segments.QuarantineTail
	if s.state.Truncating && !s.adopting() {
		tail = segments.DropTail
	}
	deleted, err := s.files.ClearTail(ctx, end, tail)
	if err != nil {
		return err
	}
	changed := deleted || s.abort.Exists
	switch {
	case s.rewrites():
		if err := s.rewriteTail(ctx, s.w.state.Last().Durable, end); err != nil {
			return err
		}
		return s.w.state.ClearSyncFailed()
	case s.abort.Exists && s.w.state.WasCorrupt(): // mode and durable offset of the last run are unknown
		return s.rewriteTail(ctx, s.from, end)
	case !changed:
		return nil
	}
	return fsutil.SyncDir(s.paths.CommitLog())
}

// rewriteTail copies the log above the durable offset to new files, and syncs them. After a failed sync, the
// kernel may hold pages as clean that are not on disk, and the file system may treat written extents as
// unwritten. Neither another sync nor an overwrite in place is then reliable. The durable offset rises after
// each segment, so that progress survives a kill.
func (s *Store) rewriteTail(ctx context.Context, from, end int64) error {
	return s.files.Rewrite(ctx, from, end, segments.RewriteEvents{
		Progress: func(done, total int64) { s.report("rewriting the end of the log", done, total) },
		Synced: func(durable int64) error {
			if !s.stateFound {
				return nil
			}
			return s.w.state.RaiseDurable(durable)
		},
	})
}
