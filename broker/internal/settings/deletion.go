package settings

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/wake"
)

// A deletion takes three steps: a record that begins it, Options.Purge once that is confirmed, and a record that ends
// it. The tombstones of a topic reach slaves before that record. A master that finds a beginning without an end repeats
// the other steps. In between, the topic accepts no message, so that none is deleted that was acknowledged later.

// deletion is a deletion that has begun. Its fields are guarded by Log.purging.
type deletion struct {
	purgedIn int64 // the term in which Options.Purge has succeeded
	end      *submission
}

// maxPurge limits the time for which Options.Purge waits for the high watermark, while it keeps pops from the topic.
const maxPurge = 30 * time.Second

// Delete is like Change, and deletes a topic or group. With purge, it calls Options.Purge afterwards.
func (l *Log) Delete(ctx context.Context, key Key, purge bool) error {
	r := record{Key: key}
	if purge {
		r.Step = begins
	}
	if l.isRecorded(ctx, key) {
		l.announceRequest(key, true)
		err := l.commit(ctx, r, func() (entry, error) { return entry{}, nil })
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

// deleteWithoutRecord performs a deletion whose record has found no space, not even in the reserve. The deletion may be
// the only way to free the disk, or to lock a user out.
func (l *Log) deleteWithoutRecord(ctx context.Context, r *record, cause error) error {
	l.mu.Lock()
	updateTables(l, map[Key]entry{r.Key: r.After}, r.After.Stamp, func(_ Key, after, _ entry) (entry, bool) {
		return after, true
	})
	l.mu.Unlock()
	l.o.Changed(true)
	if r.Step == begins {
		if err := l.o.Purge(ctx, r.Key); err != nil {
			return err
		}
	}
	if l.o.WaitsForSlaves() {
		return protocol.Refuse(remoting.FlushSlaveTimeout, "deleted at the master, but not confirmed: %v", cause)
	}
	return nil
}

// progressOf returns the arguments of [progress.Consumers.Deletion] for a topic or group.
func progressOf(key Key) (topic, group string) {
	if key.Table == Topics {
		return key.Name, ""
	}
	return "", key.Name
}

// followDeletionLocked notes the steps of deletions in the records of an entry.
func (l *Log) followDeletionLocked(key Key, s *summary, isReplay bool) {
	if s.lastStep == begins {
		l.deletions[key] = &deletion{}
	} else {
		delete(l.deletions, key)
	}
	// The master may fail before it has sent its progress. In a replay, the progress of an entry that exists again may
	// be from RocketMQ, and have no stamps.
	if s.progress > 0 && (!isReplay || l.tables[key.Table].entry(key.Name).Value == nil) {
		topic, group := progressOf(key)
		l.o.Progress().SetDeletion(topic, group, s.progress)
	}
}

func (l *Log) publishDeletionsLocked() {
	topics := map[string]bool{}
	for key := range l.deletions {
		if key.Table == Topics {
			topics[key.Name] = true
		}
	}
	if s := l.unconfirmed; s != nil && s.Step == begins && s.Table == Topics {
		topics[s.Name] = true
	}
	l.deleting.Store(&topics)
}

// IsDeleting reports whether the deletion of a topic has begun and not ended. It takes no lock.
func (l *Log) IsDeleting(topic string) bool {
	topics := l.deleting.Load()
	return topics != nil && (*topics)[topic]
}

// completeDeletion completes the deletion of an entry, if one has begun. isFresh is set by the request that began it.
func (l *Log) completeDeletion(ctx context.Context, key Key, isFresh bool) error {
	l.purging.Lock()
	defer l.purging.Unlock()
	term := l.store.Term()
	l.mu.Lock()
	d := l.deletions[key]
	l.mu.Unlock()
	if d == nil || !l.isMaster() {
		return nil
	}
	// A master of an earlier release does not know of the deletion, and may have created the entry again.
	if d.purgedIn != term && (isFresh || l.tables[key.Table].entry(key.Name).Value == nil) {
		limited, cancel := context.WithTimeout(ctx, maxPurge)
		defer cancel()
		if err := l.o.Purge(limited, key); err != nil {
			return fmt.Errorf("complete the deletion of %s: %w", key.Name, err)
		}
		d.purgedIn = term
	}
	var err error
	if d.end == nil || d.end.term != term {
		stamp := l.o.Progress().Deletion(progressOf(key))
		d.end, err = l.submit(ctx, term, record{Key: key, Step: ends, Progress: stamp})
	}
	if err == nil {
		err = l.confirm(ctx, d.end)
	}
	if isFresh { // the next master would complete it
		return nil
	}
	return err
}

// Lead completes deletions and announces the tombstones, until ctx ends with the term of a master.
func (l *Log) Lead(ctx context.Context) {
	var announced comparison
	for pause := time.Duration(0); wake.Pause(ctx, pause); pause = checkInterval {
		l.Prepare(ctx)
		l.expireRequests()
		l.mu.Lock()
		keys := slices.Collect(maps.Keys(l.deletions))
		l.mu.Unlock()
		for _, key := range keys {
			_ = l.completeDeletion(ctx, key, false) // the refusals of messages and changes report a lasting failure
		}
		// The document of an earlier master replaces this one if its clock was ahead.
		if now := l.present(); now != announced {
			l.announceTombstones()
			announced = now
			announced.document = l.present().document
		}
	}
}
