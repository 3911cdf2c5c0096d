package settings

import (
	"context"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// A topic is deleted by one batch with the records for its entry, its offsets and its messages. The batch of a group
// has those for its leases instead of the messages. So a crash or a fail-over keeps all of a deletion or none.
//
// Until the tables have the batch, the master refuses sends and pops. A message after it would belong to a topic
// without an entry, and a pop would carry its position over to the next topic or group of that name.

// Deletion is the argument of Options.SubmitDeletion.
type Deletion struct {
	Key
	Term    int64
	Records []*message.Message
	Class   work.Class // of the records if nothing else is deleted
}

// Delete is like Change, and deletes a topic or group. With purge, it also deletes the messages, leases and progress.
func (l *Log) Delete(ctx context.Context, key Key, purge bool) error {
	if l.isRecorded(ctx, key) {
		l.announceRequest(key, true)
		err := l.commitDeletion(ctx, key, purge)
		l.announceRequest(key, err != nil)
		return err
	}
	deleteEntry(l.o.Tables, key)
	if purge {
		return l.o.Purge(ctx, key)
	}
	return nil
}

func deleteEntry(tables *metadata.Tables, key Key) {
	if key.Table == Topics {
		tables.DeleteTopic(key.Name)
	} else {
		tables.DeleteGroup(key.Name)
	}
}

func (l *Log) commitDeletion(ctx context.Context, key Key, purge bool) error {
	if !purge {
		return l.commit(ctx, record{Key: key}, func() (entry, error) { return entry{}, nil })
	}
	if err := l.awaitSlaves(ctx); err != nil {
		return err
	}
	refuseUse := func() error {
		l.setHidden(key, math.MaxInt64)
		if key.Table == Topics {
			l.sends.Swap(new(sync.RWMutex)).Lock() // waits for the sends that have not seen the deletion
		}
		return nil
	}
	submit := func(ctx context.Context, term int64, records ...record) (Submitted, error) {
		s, err := l.submitDeletion(ctx, term, withSteps(records[0])...)
		l.setHidden(key, s.End)
		return s, err
	}
	return l.commitAll(ctx, []record{{Key: key}}, refuseUse, submit)
}

// submitDeletion is the submitter of the records of one deleted topic or group.
func (l *Log) submitDeletion(ctx context.Context, term int64, records ...record) (Submitted, error) {
	batch, err := l.messagesOf(records)
	if err != nil {
		return Submitted{}, err
	}
	r := &records[0]
	d := Deletion{r.Key, term, append(batch, l.o.Offsets.RecordOfDeletion(progressOf(r.Key))), l.classOf(ctx, r)}
	s, err := l.o.SubmitDeletion(ctx, d)
	if err == nil && s.Wait == nil {
		return l.submitAs(ctx, d.Class, term, d.Records)
	}
	return s, err
}

// progressOf returns the names by which the offsets know the deletion of a topic or group.
func progressOf(key Key) (topic, group string) {
	if key.Table == Topics {
		return key.Name, ""
	}
	return "", key.Name
}

// readsOldestSegment reports whether a group has unread messages there, so that its deletion may free the disk.
func (l *Log) readsOldestSegment(ctx context.Context, group string) bool {
	oldest, _ := l.store.Bounds()
	table := l.o.Offsets.Current()
	for _, name := range table.Topics(group) {
		topic, _ := l.o.Tables.Topic(name)
		for id := range max(topic.ReadQueues, topic.WriteQueues) {
			offset, exists := table.Offset(name, group, id)
			if !exists {
				continue
			}
			exit, err := l.parts.QueueOffset(ctx, name, id, oldest+l.store.SegmentSize())
			if err == nil && offset < exit {
				return true
			}
		}
	}
	return false
}

// applyRestOfDeletions makes the queues and the offsets reach the visible batches, before the tables show them.
func (l *Log) applyRestOfDeletions(ctx context.Context) {
	_ = l.store.Dispatch(ctx) // the store reports a failure
	l.o.Offsets.FollowDeletion()
}

// setHidden notes a physical offset in the batch of a deletion, or 0 if that was not written.
func (l *Log) setHidden(key Key, end int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hidden[key] = end; end == 0 {
		delete(l.hidden, key)
	}
	l.publishDeletionsLocked()
}

// findHiddenDeletions replaces the deletions of an earlier term by those that a new master has not confirmed yet. They
// precede all that it appends.
func (l *Log) findHiddenDeletions(ctx context.Context) {
	found := map[Key]int64{}
	if end, err := l.queueEnd(ctx); err == nil && l.isMaster() {
		for v, err := range l.o.States.Written(ctx, queue, end) {
			if err != nil { // the reader reports it once the record is confirmed
				continue
			}
			if r, err := l.decode(v.Body()); err == nil && r.purges() {
				found[r.Key] = endOf(v)
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hidden = found
	l.publishDeletionsLocked()
}

func (l *Log) publishDeletionsLocked() {
	all := maps.Clone(l.begun)
	for key := range l.hidden {
		all[key] = true
	}
	l.deleting.Store(&all)
}

// IsDeleting reports whether the deletion of a topic or group is under way. It takes no lock.
func (l *Log) IsDeleting(key Key) bool {
	all := l.deleting.Load()
	return all != nil && (*all)[key]
}

// Send is a request that may append messages.
type Send struct{ lock *sync.RWMutex }

// BeginSend is called before a send asks [Log.IsDeleting]. It does not wait. A deletion that the send does not see is
// appended after [Send.End].
func (l *Log) BeginSend() Send {
	for {
		if lock := l.sends.Load(); lock.TryRLock() { // else a deletion has replaced it
			return Send{lock}
		}
	}
}

// End is called once, when the messages are in the log or refused.
func (s Send) End() { s.lock.RUnlock() }

// Lead does the periodic work of a master, until ctx ends with its term.
func (l *Log) Lead(ctx context.Context) {
	var last announced
	for pause := time.Duration(0); wake.Pause(ctx, pause); pause = checkInterval {
		l.Prepare(ctx)
		l.expireRequests()
		l.completeAllBegun(ctx)
		l.announce(&last)
	}
}
