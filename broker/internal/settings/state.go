package settings

import (
	"bytes"
	"context"
	"fmt"
	"math"

	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/message"
)

// state is the tables as a [statelog.State]. It collects a run of records, and changes each entry once: an earlier
// record of an entry would otherwise look like a change that the tables have and the log lacks.
type state struct{ *Log }

// Restore keeps the tables. The replay restores the origins of their entries.
func (l state) Restore(context.Context) (from int64) {
	l.run = &history{isReplay: true}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.applied = 0
	return 0
}

// Apply adds a record to the run.
func (l state) Apply(v *message.View) error { return l.collect(l.run, v) }

// Settle applies the run to the tables.
func (l state) Settle(ctx context.Context, skippedEnd int64) {
	h := l.run
	l.run = &history{}
	if len(h.entries) > 0 {
		l.hasRecords = true
		// No file may have a change whose record a power cut removes: it could not be taken back.
		_, visible := l.store.Bounds()
		_ = l.parts.Flush(ctx, visible) // the store reports a failure
	}
	if h.purges {
		l.applyRestOfDeletions(ctx)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	changed, isAhead := l.applyLocked(h)
	l.unreadable = skippedEnd
	if share := isAhead || l.isMaster() && len(h.entries) > 0; changed || share {
		l.o.Changed(share)
	}
}

// Prepare also applies the entries of documents that have waited for the records.
func (l state) Prepare(ctx context.Context) error { return l.catchUp(ctx) }

// Snapshot saves the tables. They need no mark, because each start replays all records.
func (l state) Snapshot(statelog.Mark) func(context.Context) error {
	if !l.hasRecords {
		return nil
	}
	return func(context.Context) error { return l.o.Save() }
}

// Undo takes back the changes from a physical offset on. The files have the result before the records are removed, so a
// crash cannot leave a change without its record.
func (l state) Undo(ctx context.Context, off int64) error {
	if l.isCopying() {
		return nil
	}
	if err := l.takeBack(ctx, off); err != nil {
		return fmt.Errorf("take back the changes of settings from %d on: %w", off, err)
	}
	return nil
}

func (l *Log) takeBack(ctx context.Context, off int64) error {
	if err := l.store.Dispatch(ctx); err != nil {
		return err
	}
	l.mu.Lock()
	l.applied = min(l.applied, off)
	l.mu.Unlock()
	abandoned, err := l.read(ctx, off, math.MaxInt64)
	if err != nil || len(abandoned.entries) == 0 {
		return err
	}
	kept, err := l.read(ctx, 0, off) // for the origins in the documents
	if err != nil {
		return err
	}
	for key, s := range abandoned.entries {
		l.undoSteps(key, s.steps)
	}
	l.mu.Lock()
	updateTables(l, abandoned.entries, l.store.Now().UnixMilli(), func(_ Key, s *summary, now entry) (entry, bool) {
		return s.before, s.last != (origin{}) && now.Stamp > s.before.Stamp
	})
	l.applyLocked(kept)
	l.mu.Unlock()
	l.o.Logger.Warn("changes of topics, groups or users in an abandoned epoch are taken back",
		"entries", len(abandoned.entries), "from", off)
	return l.o.TakenBack()
}

// read returns a replay of the usable records between two physical offsets.
func (l *Log) read(ctx context.Context, from, to int64) (*history, error) {
	first, err := l.o.States.OffsetAt(ctx, queue, from)
	if err != nil {
		return nil, err
	}
	h := &history{isReplay: true}
	for v, err := range l.o.States.Confirmed(ctx, queue, first) {
		switch {
		case statelog.IsGap(err):
		case err != nil:
			return nil, err
		case endOf(v) > to:
			return h, nil
		default:
			_ = l.collect(h, v) // the reader reports a malformed one
		}
	}
	return h, nil
}

func endOf(v *message.View) int64 { return v.PhysicalOffset() + int64(v.Size()) }

// history summarizes the records in a part of the log.
type history struct {
	entries  map[Key]*summary
	time     int64 // store time of the last record
	purges   bool  // a record has deleted more than its entry
	isReplay bool  // it begins with the log, so the tables may have it already
}

// summary is the result of the records of one entry.
type summary struct {
	before, after entry
	time          int64  // store time of the record with after
	last          origin // of the last change; zero if no record changes the entry
	steps         stepSummary
}

// collect adds a record to a history.
func (l *Log) collect(h *history, v *message.View) error {
	r, err := l.decode(v.Body())
	if err != nil {
		return fmt.Errorf("%w: %w", statelog.ErrMalformed, err)
	}
	if h.entries == nil {
		h.entries = map[Key]*summary{}
	}
	s := h.entries[r.Key]
	if s == nil {
		s = &summary{}
		h.entries[r.Key] = s
	}
	h.time, h.purges = v.StoreTimestamp(), h.purges || r.Step != ""
	s.steps.add(r.steps)
	if !r.changesEntry() {
		return nil
	}
	if s.last == (origin{}) {
		s.before = r.Before
	}
	if r.After.Stamp >= s.after.Stamp {
		s.after, s.time = r.After, h.time
	}
	s.last = origin{r.Epoch, endOf(v)}
	return nil
}

// applyLocked applies a history. isAhead reports that the tables have later changes, which other brokers may lack.
func (l *Log) applyLocked(h *history) (changed, isAhead bool) {
	if h.isReplay {
		clear(l.origins)
		clear(l.begun)
		l.swept = sweep{}
	}
	includes := l.includedTimes(h.isReplay)
	changes := map[Key]*summary{}
	for key, s := range h.entries {
		if s.last != (origin{}) {
			l.origins[key], changes[key] = s.last, s
		}
	}
	changed = updateTables(l, changes, h.time, func(key Key, s *summary, now entry) (entry, bool) {
		switch {
		case now.Stamp > s.after.Stamp:
			isAhead = true
			return now, false
		case s.time <= includes[key.Table]:
			return entry{Value: now.Value, Stamp: s.after.Stamp + 1}, true
		case now.Stamp == s.after.Stamp: // in a replay the difference is an edit; otherwise two brokers have created it
			return s.after, !h.isReplay && !bytes.Equal(now.Value, s.after.Value)
		}
		return s.after, true
	})
	for key, s := range h.entries {
		l.followStepsLocked(key, s.steps, h.isReplay)
	}
	l.publishDeletionsLocked()
	return changed, isAhead
}

// updateTables replaces the entries of some keys by the results of choose, and reports whether a table has changed. at
// is the time of the change in ms since 1970. The caller holds l.mu.
func updateTables[T any](l *Log, keys map[Key]T, at int64, choose func(Key, T, entry) (entry, bool)) (changed bool) {
	names := map[Table][]string{}
	for key := range keys {
		names[key.Table] = append(names[key.Table], key.Name)
	}
	for name, list := range names {
		updated, err := l.tables[name].update(list, at, func(entryName string, now entry) (entry, bool) {
			key := Key{name, entryName}
			return choose(key, keys[key], now)
		})
		if err != nil {
			l.o.Logger.Error("an invalid change of settings is ignored", "table", name, "error", err)
		}
		changed = changed || updated
	}
	return changed
}
