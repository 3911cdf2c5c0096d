package settings

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/base/wake"
)

// checkInterval is the time between two looks for what no event announces: expired segments, and work to retry.
const checkInterval = 500 * time.Millisecond

// Follow applies records as they become visible, until ctx ends.
func (l *Log) Follow(ctx context.Context) {
	for ctx.Err() == nil {
		// First, so that a record that arrives while others are applied ends the wait. CatchUp reports an error.
		end, _ := l.queueEnd(ctx)
		l.CatchUp(ctx)
		woken := make(chan getmessage.Cause, 1)
		request := &getmessage.Request{Topic: warmlog.JournalTopic, QueueID: queue, Offset: end}
		deadline := time.Now().Add(checkInterval)
		cancel := l.store.Register(request, deadline, func(w getmessage.Woken) { woken <- w.Cause })
		select {
		case <-ctx.Done():
			cancel()
		case cause := <-woken:
			if cause == getmessage.Changed || cause == getmessage.Closed { // the next waiter may wake at once, too
				wake.Pause(ctx, checkInterval/10)
			}
		}
	}
}

// Prepare applies all records if the broker has become a master since they were last read. A request must not see the
// tables before that. It takes no lock otherwise.
func (l *Log) Prepare(ctx context.Context) {
	if l.term.Load() != l.store.Term() && l.isMaster() {
		l.CatchUp(ctx)
	}
}

// Refresh is like CatchUp, but takes no lock unless a record has become visible since its last call.
func (l *Log) Refresh(ctx context.Context) {
	if end, err := l.queueEnd(ctx); err == nil && end != l.refreshed.Load() {
		l.CatchUp(ctx)
		l.refreshed.Store(end)
	}
}

// CatchUp applies the visible records.
func (l *Log) CatchUp(ctx context.Context) {
	l.reading.Lock()
	defer l.reading.Unlock()
	term := l.store.Term()
	defer l.term.Store(term)
	if l.o.CopiesTables && !l.isMaster() {
		l.replayed = false
		return
	}
	err := l.applyVisible(ctx, term)
	if err != nil && !l.isFailing && ctx.Err() == nil {
		l.o.Logger.Warn("reading the changes of settings fails; retrying", "error", err)
	}
	l.isFailing = err != nil
	l.mu.Lock()
	defer l.mu.Unlock()
	l.readErr = err
}

// queueEnd returns the end of the queue of the records, which is 0 without the queue.
func (l *Log) queueEnd(ctx context.Context) (int64, error) {
	_, end, err := l.store.QueueBounds(ctx, warmlog.JournalTopic, queue)
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		return 0, nil
	}
	return end, err
}

// applyVisible is CatchUp with reading held.
func (l *Log) applyVisible(ctx context.Context, term int64) error {
	oldest, visible := l.store.Bounds()
	if err := l.store.Dispatch(ctx); err != nil {
		return err
	}
	l.mu.Lock()
	from := l.applied
	l.mu.Unlock()
	// The new log of a former master can begin below the old one, and may have passed the applied offset again.
	if hasStartedOver := from > visible || oldest < l.oldest; hasStartedOver || !l.replayed {
		from = 0
	}
	h, err := l.read(ctx, from, visible)
	if err != nil {
		return err
	}
	if len(h.entries) > 0 {
		// No file may have a change whose record a power cut removes: it could not be taken back.
		_ = l.store.Flush(ctx, visible) // the store reports a failure
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if from == 0 {
		l.resetLocked()
	}
	changed, isAhead := l.applyLocked(h, !l.replayed)
	l.applied, l.replayed, l.oldest = visible, true, oldest
	if s := l.unconfirmed; s != nil && (s.end <= visible && s.end > 0 || s.term < term) {
		l.unconfirmed = nil
	}
	l.publishDeletionsLocked()
	changed = l.takeOffersLocked() || changed
	hasForgotten := l.forgetOriginsLocked()
	if share := isAhead || l.isMaster() && (len(h.entries) > 0 || hasForgotten); changed || share {
		l.o.Changed(share)
	}
	return nil
}

// resetLocked forgets what the log has told, before it is read from its beginning.
func (l *Log) resetLocked() {
	clear(l.origins)
	clear(l.deletions)
	l.unreadable, l.swept = 0, sweep{}
}

// history summarizes the records in a part of the log.
type history struct {
	entries    map[Key]*summary
	time       int64 // store time of the last record
	unreadable int64 // see Log.unreadable
}

// summary is the result of the records of one entry.
type summary struct {
	before, after entry
	time          int64  // store time of the record with after
	last          origin // of the last change; zero if there is only the end of a deletion
	lastStep      step
	purges        bool  // a deletion begins
	progress      int64 // see record.Progress
}

func (h *history) add(r *record, end, storeTime int64) {
	s := h.entries[r.Key]
	if s == nil {
		s = &summary{}
		h.entries[r.Key] = s
	}
	h.time, s.lastStep = storeTime, r.Step
	if r.Step == ends {
		s.progress = max(s.progress, r.Progress)
		return
	}
	if s.last == (origin{}) {
		s.before = r.Before
	}
	if r.After.Stamp >= s.after.Stamp {
		s.after, s.time = r.After, storeTime
	}
	s.last, s.purges = origin{r.Epoch, end}, s.purges || r.Step == begins
}

// read returns the history between two physical offsets. It skips records that it cannot use: documents replace them.
func (l *Log) read(ctx context.Context, from, to int64) (*history, error) {
	h := &history{entries: map[Key]*summary{}}
	first, err := l.store.QueueOffset(ctx, warmlog.JournalTopic, queue, from)
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		return h, nil
	} else if err != nil {
		return nil, err
	}
	var skipped error
	inGap := false
	for v, err := range l.store.Messages(ctx, warmlog.JournalTopic, queue, first) {
		if err != nil && !errors.Is(err, warmlog.ErrCorrupt) {
			return nil, err
		}
		if err != nil {
			h.unreadable, skipped, inGap = to, err, true
			continue
		}
		end := v.PhysicalOffset() + int64(v.Size())
		if end > to {
			break
		}
		if inGap {
			h.unreadable, inGap = v.PhysicalOffset(), false
		}
		if r, err := l.decode(v.Body()); err != nil {
			h.unreadable, skipped = end, cmp.Or(skipped, err)
		} else {
			h.add(&r, end, v.StoreTimestamp())
		}
	}
	if skipped != nil {
		l.o.Logger.Warn("changes of settings in the log are skipped", "below", h.unreadable, "error", skipped)
	}
	return h, nil
}

// applyLocked applies a history. isReplay is set if the tables may have it already. isAhead reports that they have
// later changes, which other brokers may lack.
func (l *Log) applyLocked(h *history, isReplay bool) (changed, isAhead bool) {
	l.unreadable = max(l.unreadable, h.unreadable)
	// RocketMQ keeps no stamps and no deletions. Its table has all changes up to the time of its version.
	includes := map[Table]int64{Topics: math.MinInt64, Groups: math.MinInt64, Users: math.MinInt64}
	for name, t := range l.tables {
		if r := t.revision(); isReplay && name != Users && (!r.HasStamps || l.o.CopiesTables) {
			includes[name] = r.Version.Timestamp
		}
	}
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
			return entry{now.Value, s.after.Stamp + 1}, true
		case now.Stamp == s.after.Stamp: // in a replay the difference is an edit; otherwise two brokers have created it
			return s.after, !isReplay && !bytes.Equal(now.Value, s.after.Value)
		}
		return s.after, true
	})
	for key, s := range h.entries {
		l.followDeletionLocked(key, s, isReplay)
	}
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

// AroundTruncation takes back the changes from a physical offset on, and then calls truncate. The files have the result
// before the records are removed, so a crash cannot leave a change without its record.
func (l *Log) AroundTruncation(ctx context.Context, off int64, truncate func() error) error {
	l.reading.Lock()
	defer l.reading.Unlock()
	if oldest, _ := l.store.Bounds(); oldest > l.oldest { // the log may start over next
		l.oldest = oldest
	}
	if !l.o.CopiesTables {
		if err := l.takeBack(ctx, off); err != nil {
			return fmt.Errorf("take back the changes of settings from %d on: %w", off, err)
		}
	}
	return truncate()
}

func (l *Log) takeBack(ctx context.Context, off int64) error {
	if err := l.store.Dispatch(ctx); err != nil {
		return err
	}
	abandoned, err := l.read(ctx, off, math.MaxInt64)
	if err != nil {
		return err
	}
	if len(abandoned.entries) == 0 {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.applied = min(l.applied, off)
		return nil
	}
	kept, err := l.read(ctx, 0, off)
	if err != nil {
		return err
	}
	l.mu.Lock()
	updateTables(l, abandoned.entries, l.store.Now().UnixMilli(), func(key Key, s *summary, now entry) (entry, bool) {
		return s.before, s.last != (origin{}) && now.Stamp > s.before.Stamp
	})
	for key, s := range abandoned.entries {
		if s.purges {
			topic, group := progressOf(key)
			l.o.Progress().SetDeletion(topic, group, 0)
		}
	}
	l.resetLocked()
	l.applyLocked(kept, true)
	l.applied = off
	l.publishDeletionsLocked()
	l.mu.Unlock()
	l.o.Logger.Warn("changes of topics, groups or users in an abandoned epoch are taken back",
		"entries", len(abandoned.entries), "from", off)
	return l.o.TakenBack()
}
