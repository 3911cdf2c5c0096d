package settings

import (
	"context"
	"maps"
	"math"
	"slices"
)

// This file has the cases for a RocketMQ master, and for logs in which a deletion has taken several steps.

// isCopying reports whether the tables come from a RocketMQ master, and so do not follow the log.
func (l *Log) isCopying() bool { return l.o.CopiesTables && !l.isMaster() }

// includedTimes returns, by table, the store time up to which a replay finds all records included. RocketMQ keeps no
// stamps and no deletions. Its table has all changes up to the time of its version.
func (l *Log) includedTimes(isReplay bool) map[Table]int64 {
	times := map[Table]int64{Topics: math.MinInt64, Groups: math.MinInt64, Users: math.MinInt64}
	for name, t := range l.tables {
		if r := t.revision(); isReplay && name != Users && (!r.HasStamps || l.o.CopiesTables) {
			times[name] = r.Version.Timestamp
		}
	}
	return times
}

// A log can have deletions in three steps: a record that begins the deletion, the removal of messages, leases and
// offsets, and a record that ends it. A master that finds a beginning without an end has to complete the deletion.
// Until then the topic accepts no message.
//
// The batch of a deletion has both records. The beginning shows that more than the entry is deleted.

// steps are the members of a record for those three steps.
type steps struct {
	Step step `json:"step,omitempty"`
	// Progress is the stamp with which the offsets were deleted, in the last record of a deletion in three steps.
	Progress int64 `json:"progress,omitempty"`
}

type step string

const (
	begins step = "begins"
	ends   step = "ends" // changes no entry
)

// withSteps returns the records for the batch that deletes an entry with all that belongs to it.
func withSteps(r record) []record {
	r.Step = begins
	return []record{r, endOfDeletion(r.Key)}
}

func endOfDeletion(key Key) record { return record{Key: key, steps: steps{Step: ends}} }

// purges reports whether a record deletes more than its entry.
func (s steps) purges() bool { return s.Step == begins }

// changesEntry reports whether a record has the entry before and after it.
func (s steps) changesEntry() bool { return s.Step != ends }

// stepSummary is the result of the steps in the records of one entry.
type stepSummary struct {
	last     step
	hasBegun bool
	progress int64 // see steps.Progress
}

func (s *stepSummary) add(next steps) {
	s.last, s.hasBegun, s.progress = next.Step, s.hasBegun || next.purges(), max(s.progress, next.Progress)
}

// followStepsLocked notes a deletion without an end, and deletes the offsets for one that has ended with a stamp.
func (l *Log) followStepsLocked(key Key, s stepSummary, isReplay bool) {
	if s.last == begins {
		l.begun[key] = true
	} else {
		delete(l.begun, key)
	}
	// The master may fail before it has sent its progress. In a replay, the progress of an entry that exists again may
	// be from RocketMQ, and have no stamps.
	if s.progress > 0 && (!isReplay || l.tables[key.Table].entry(key.Name).Value == nil) {
		topic, group := progressOf(key)
		l.o.Offsets.Current().SetDeletion(topic, group, s.progress)
	}
}

// undoSteps withdraws the deletion of offsets in an abandoned epoch. The offsets take back their own records, but a
// deletion in three steps has none.
func (l *Log) undoSteps(key Key, s stepSummary) {
	if s.hasBegun {
		topic, group := progressOf(key)
		l.o.Offsets.Current().SetDeletion(topic, group, 0)
	}
}

// completeBegun completes the deletion of an entry, if one has begun. The caller holds changing, and the tables have
// all changes of this master.
func (l *Log) completeBegun(ctx context.Context, key Key) error {
	term := l.parts.Term()
	l.mu.Lock()
	hasBegun := l.begun[key]
	l.mu.Unlock()
	if !hasBegun || !l.isMaster() {
		return nil
	}
	submit := l.submitDeletion
	// A master that did not know of the deletion may have created the entry again.
	if l.tables[key.Table].entry(key.Name).Value != nil {
		submit = l.submit
	}
	s, err := submit(ctx, term, endOfDeletion(key))
	if err != nil {
		return err
	}
	return l.confirm(ctx, &submission{s, term})
}

// completeAllBegun is completeBegun for all entries. The refusals of messages and changes report a lasting failure.
func (l *Log) completeAllBegun(ctx context.Context) {
	l.mu.Lock()
	keys := slices.Collect(maps.Keys(l.begun))
	l.mu.Unlock()
	for _, key := range keys {
		l.changing.Lock()
		_ = l.awaitEarlier(ctx, record{Key: key})
		l.changing.Unlock()
	}
}
