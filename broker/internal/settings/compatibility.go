package settings

import (
	"context"
	"encoding/json"
	"maps"
	"math"
	"slices"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/replication"
)

// This file has all that RocketMQ and releases up to 0.5 need, as masters and as slaves.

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

// Those releases delete in three steps: a record that begins the deletion, the removal of messages, leases and offsets,
// and a record that ends it. A master that finds a beginning without an end has to complete the deletion. Until then
// the topic accepts no message.
//
// The batch of a deletion has both records. A slave of those releases needs the beginning to take back the deletion of
// the offsets, and would repeat the deletion without the end.

// steps are the members of a record for those three steps.
type steps struct {
	Step step `json:"step,omitempty"`
	// Progress is the stamp with which such a master has deleted the offsets, in the record that ends the deletion.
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

// followStepsLocked notes a deletion without an end, and deletes the offsets for one that such a master has ended.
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

// undoSteps withdraws the deletion of offsets in an abandoned epoch. The offsets take back their own records, but only
// if this release has both written and applied them.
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
	// A master of release 0.2 does not know of the deletion, and may have created the entry again.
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

// Replication gives each slave the tombstones of its master. Slaves of those releases take them from an
// announcement instead, which also shows whether the master records its users.

// tombstonesDocument is the name of the document with the announcement.
const tombstonesDocument = "tombstones"

// announcement has all tombstones of a master between two physical offsets, including both.
type announcement struct {
	Epoch int64              `json:"epoch"`
	From  int64              `json:"from"`
	To    int64              `json:"to"`
	List  []warmlog.Deletion `json:"list"` // also the later ones, which replace earlier ones of their queues
	// Admin is an empty text that is encrypted like the users, if the master has access control.
	Admin []byte `json:"admin,omitempty"`
}

// announceChanges announces the tombstones unless the last call has announced the same ones. The document of an earlier
// master replaces the announcement if its clock was ahead.
func (l *Log) announceChanges(last *comparison) {
	if now := l.present(); now != *last {
		l.announceTombstones()
		*last = now
		last.document = l.present().document
	}
}

func (l *Log) announceTombstones() {
	a := announcement{Epoch: l.o.Replication.Epoch(), To: l.o.Replication.AcceptedFrom(), List: l.store.Deletions()}
	a.From, _ = l.store.Bounds() // after the list, whose tombstones expire with the log
	if l.users != nil {
		a.Admin = l.users.Seal(nil)
	}
	if l.isMaster() {
		data, _ := json.Marshal(a) // cannot fail
		l.o.Replication.SetDocument(replication.Document{Name: tombstonesDocument, Data: data})
	}
}

// announced returns the announcement of the present epoch. ok is false if there is none.
func (l *Log) announced() (a announcement, ok bool) {
	d, ok := l.o.Replication.Document(tombstonesDocument)
	ok = ok && json.Unmarshal(d.Data, &a) == nil
	return a, ok && a.Epoch == l.o.Replication.Epoch()
}

// MasterRecordsUsers reports whether the master of the present epoch writes records of users that this broker can
// read. One of an earlier release or with another administrator does not.
func (l *Log) MasterRecordsUsers() bool {
	a, ok := l.announced()
	if !ok || l.users == nil {
		return false
	}
	_, err := l.users.Unseal(a.Admin)
	return err == nil
}

// comparison identifies an announcement and the tombstones of this broker.
type comparison struct {
	document, epoch int64
	tombstones      uint64
}

func (l *Log) present() comparison {
	d, _ := l.o.Replication.Document(tombstonesDocument)
	return comparison{d.Version, l.o.Replication.Epoch(), l.parts.Ends().Deletions}
}
