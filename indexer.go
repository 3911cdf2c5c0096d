package warmlog

import (
	"context"
	"fmt"
	"math"
	"sync"

	"github.com/warmlog/warmlog/internal/fsutil"
	"github.com/warmlog/warmlog/internal/keyindex"
	"github.com/warmlog/warmlog/internal/layout"
	"github.com/warmlog/warmlog/message"
)

// indexer adds records to the key index. If that fails, dispatch continues, and the next checkpoint tries
// again.
type indexer struct {
	mu sync.Mutex // acquired after dispatcher.mu
	w  *keyindex.Writer
	// behind is the physical offset of the first record that was not added, or -1 if there is none. Guarded by mu.
	behind int64
	// end is the physical offset after the last dispatched record. Guarded by mu.
	end int64
}

// openIndex opens the index for writing, and adds what it lacks of the records below a physical offset.
func (s *Store) openIndex(ctx context.Context, from int64) error {
	indexed := from
	if s.stateKnown {
		indexed = max(s.log.Min(), min(from, s.state.Indexed))
	}
	files, err := fsutil.List(s.paths.Index())
	if err != nil {
		return err
	}
	if len(files) == 0 && !(s.stateKnown && s.state.Keyless) {
		indexed = s.log.Min() // the files were lost
	}
	if s.stateKnown && indexed < s.state.Indexed {
		// If the process is killed during the rebuild, the next Open must not take the index for complete.
		if err := s.w.state.Update(func(st *layout.State) { st.Indexed = indexed }); err != nil {
			return err
		}
	}
	end := int64(math.MaxInt64)
	if s.abort.Exists || s.state.Truncating {
		end = indexed // the unsynced part may be incomplete, and the log may end earlier
	}
	x := &indexer{behind: -1}
	lost := func(from int64) error {
		if from = max(from, s.log.Min()); x.behind < 0 || x.behind > from {
			x.behind = from
		}
		// Before the file is removed, for the same reason.
		return s.w.state.Update(func(st *layout.State) { st.Indexed = min(st.Indexed, from) })
	}
	x.w, err = keyindex.OpenWriter(s.paths.Index(), end, keyindex.WriterOptions{Layout: keyindex.LayoutOf(s.options.IndexEntries), Lost: lost})
	if err != nil {
		return err
	}
	s.w.index = x
	if x.behind >= 0 {
		indexed = min(indexed, x.behind)
	}
	if x.behind = -1; s.options.NoIndex {
		x.behind = indexed
		return nil
	}
	if err = s.indexFrom(ctx, indexed, from); fsutil.NoSpace(err) {
		s.note("index: no space for the keys of records from %d on: %v", indexed, err)
		x.behind, err = indexed, nil
	}
	return err
}

// indexFrom adds the records of a part of the log to the index. The caller holds indexer.mu.
func (s *Store) indexFrom(ctx context.Context, from, to int64) error {
	return s.records.Read(ctx, from, to, func(v *message.View, pos int64) error {
		if !s.w.recovered {
			s.report("indexing", pos-from, to-from)
		}
		return s.w.index.w.Add(v)
	}, nil)
}

// addLocked adds a record to the index. The caller holds mu.
func (x *indexer) addLocked(v *message.View) {
	x.end = v.PhysicalOffset() + int64(v.Size())
	if x.behind < 0 && x.w.Add(v) != nil {
		x.behind = v.PhysicalOffset() // the next checkpoint reports the error
	}
}

// truncateLocked removes the keys of the records from a physical offset on. The caller holds mu.
func (x *indexer) truncateLocked(off int64) error {
	x.behind, x.end = min(x.behind, off), min(x.end, off)
	return x.w.Truncate(off)
}

// syncIndex adds the keys of all records below a physical offset and syncs the index. It returns the physical offset up
// to which that is done, also after an error, and whether the index has no file because no record has a key.
func (s *Store) syncIndex(ctx context.Context, pos int64) (indexed int64, keyless bool, err error) {
	x := s.w.index
	before := s.w.state.Last()
	x.mu.Lock()
	err = x.w.Flush()
	if s.options.NoIndex {
		pos = min(pos, x.behind)
	} else if err == nil && x.behind >= 0 && x.behind < pos {
		// Dispatch may have passed pos by now, and has skipped those records, too.
		if err = s.indexFrom(ctx, max(x.behind, s.log.Min()), max(pos, x.end)); err == nil {
			x.behind = -1
		}
	}
	x.mu.Unlock()
	// Most of the data is synced without the lock, which dispatch needs. It is in the last two files.
	var names []string
	if err == nil {
		names, err = fsutil.List(s.paths.Index())
	}
	if err == nil {
		err = fsutil.SyncEach(names[max(0, len(names)-2):])
	}
	if err == nil {
		x.mu.Lock()
		defer x.mu.Unlock()
		err = x.w.Sync()
	}
	if err != nil {
		return min(before.Indexed, pos), before.Keyless, fmt.Errorf("index: %w", err)
	}
	return pos, len(names) == 0, nil
}
