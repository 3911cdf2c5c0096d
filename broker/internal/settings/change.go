package settings

import (
	"context"
	"errors"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/internal/metadata"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/node/catalog"
)

// Change changes the topic or group of a key, and returns when the change is confirmed like a message. change makes it
// in the tables that it gets, which may be a draft.
//
// If the master would refuse a message, so does Change, and nothing changes. After a refusal with the code
// FlushSlaveTimeout the change is in the log. It takes effect if a later message could, and otherwise never.
func (l *Log) Change(ctx context.Context, key Key, change func(*metadata.Tables) error) error {
	if !l.isRecorded(ctx, key) {
		return change(l.o.Tables)
	}
	return l.commit(ctx, record{Key: key}, func() (entry, error) { return l.draft(key, change) })
}

// ChangeAll is like Change for several topics or groups. It changes all of them or none, also across a crash.
func (l *Log) ChangeAll(ctx context.Context, table Table, names []string, change func(*metadata.Tables) error) error {
	var records []record
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		records = append(records, record{Key: Key{table, name}})
	}
	draft := func() error {
		tables := l.o.Tables.Draft()
		err := change(tables)
		for i := 0; i < len(records) && err == nil; i++ {
			records[i].After = entryOf(tables, records[i].Key)
		}
		return err
	}
	if len(records) == 0 {
		return nil
	}
	if l.writesRecords(ctx) {
		if err := l.awaitSlaves(ctx); err != nil {
			return err
		}
		return l.commitAll(ctx, records, draft, l.submit)
	}
	l.changing.Lock()
	defer l.changing.Unlock()
	if err := draft(); err != nil {
		return err
	}
	entries := map[Key]entry{}
	for _, r := range records {
		entries[r.Key] = r.After
	}
	l.mu.Lock()
	updateTables(l, entries, time.Now().UnixMilli(), func(_ Key, after, now entry) (entry, bool) {
		return entry{Value: after.Value, Stamp: catalog.NextStamp(now.Stamp)}, true
	})
	l.mu.Unlock()
	l.o.Changed(true)
	return nil
}

// isRecorded reports whether the change of an entry goes through the log. No table has a name that JSON cannot hold.
func (l *Log) isRecorded(ctx context.Context, key Key) bool {
	return l.writesRecords(ctx) && utf8.ValidString(key.Name)
}

// draft returns a topic or group as it would be after a change.
func (l *Log) draft(key Key, change func(*metadata.Tables) error) (entry, error) {
	tables := l.o.Tables.Draft()
	err := change(tables)
	return entryOf(tables, key), err
}

// entryOf returns a topic or group.
func entryOf(tables *metadata.Tables, key Key) entry {
	if key.Table == Topics {
		return topicTable(tables).entry(key.Name)
	}
	return groupTable(tables).entry(key.Name)
}

// ChangeUser is like Change for [acl.Table.Change]. The caller saves the users.
func (l *Log) ChangeUser(ctx context.Context, name string, change func(*acl.User) (*acl.User, error)) error {
	key := Key{Users, name}
	if !l.isRecorded(ctx, key) || len(name) > maxName {
		return l.o.Users.Change(name, change)
	}
	return l.commit(ctx, record{Key: key}, func() (entry, error) {
		users, err := l.users.Draft(name, change)
		return userTable(l.users).entryIn(users, name), err
	})
}

// maxName is the length that no name of an entry exceeds.
const maxName = 255 // bytes

// commit completes a record with the entry that draft returns, appends it, and applies it when it is confirmed.
func (l *Log) commit(ctx context.Context, r record, draft func() (entry, error)) error {
	if err := l.awaitSlaves(ctx); err != nil {
		return err
	}
	records := []record{r}
	return l.commitAll(ctx, records, func() (err error) {
		records[0].After, err = draft()
		return err
	}, l.submit)
}

// commitAll is commit for records of different entries. draft sets their field After. The caller has called
// awaitSlaves: the holder of the lock may wait for slaves.
func (l *Log) commitAll(ctx context.Context, records []record, draft func() error, submit submitter) error {
	l.changing.Lock()
	defer l.changing.Unlock()
	term := l.parts.Term()
	if err := l.awaitEarlier(ctx, records...); err != nil {
		return protocol.Refuse(remoting.ServiceNotAvailable, "nothing was changed: an earlier change waits: %v", err)
	}
	if err := draft(); err != nil {
		return err
	}
	for i := range records { // also a change without a difference gets a record: slaves may lack the entry
		r := &records[i]
		r.Before = l.tables[r.Table].entry(r.Name)
		r.After.Stamp = catalog.NextStamp(r.Before.Stamp)
	}
	s, err := submit(ctx, term, records...)
	switch {
	case errors.Is(err, warmlog.ErrInvalid):
		return protocol.Refuse(remoting.InvalidParameter, "nothing was changed: %v", err)
	case err != nil:
		return protocol.Refuse(remoting.ServiceNotAvailable, "nothing was changed: %v", err)
	}
	if err := l.confirm(ctx, &submission{s, term}); err != nil {
		return protocol.Refuse(remoting.FlushSlaveTimeout, "the change is in the log, but not confirmed: %v", err)
	}
	return nil
}

// maxSlaveWait limits the wait for slaves that are about to connect. Tools give up after 3 s, and do not try again.
const maxSlaveWait = 1500 * time.Millisecond

// awaitSlaves returns a refusal unless the master accepts messages now or soon.
func (l *Log) awaitSlaves(ctx context.Context) error {
	if l.o.Replication.IsMaster() {
		ctx, cancel := context.WithTimeout(ctx, maxSlaveWait)
		defer cancel()
		_ = l.o.Replication.WaitForSlaves(ctx) // the status has the reason
	}
	if status := l.o.Replication.Status(); !status.Accepts {
		return protocol.Refuse(remoting.ServiceNotAvailable, "nothing was changed: %s", status.State)
	}
	return nil
}

// confirm waits until a batch is confirmed and applied. After an error, the next change waits for it.
func (l *Log) confirm(ctx context.Context, s *submission) error {
	l.mu.Lock()
	l.unconfirmed = s
	l.mu.Unlock()
	if err := s.Wait(ctx); err != nil {
		return err
	}
	return l.catchUp(ctx)
}

// awaitEarlier waits until the tables have all explicit changes in the log, and no deletion of the records' entries
// is under way. The next change builds on them. The caller holds changing.
func (l *Log) awaitEarlier(ctx context.Context, records ...record) error {
	l.CatchUp(ctx)
	l.mu.Lock()
	s := l.unconfirmed
	l.mu.Unlock()
	if s != nil {
		if status := l.o.Replication.Status(); !status.Accepts {
			return errors.New(status.State)
		}
		if err := l.confirm(ctx, s); err != nil {
			return err
		}
	}
	for _, r := range records {
		if err := l.completeBegun(ctx, r.Key); err != nil {
			return err
		}
	}
	return nil
}

// EnsureTopic is [metadata.Tables.EnsureTopicWith] for the topic of a message. It does not wait for slaves: the record
// precedes the message, and is confirmed with it. If the master refuses the record, the topic is not created. If
// messages wait for no slave, a fail-over can lose them, too, and the topic needs no record.
func (l *Log) EnsureTopic(ctx context.Context, name string, initial tables.Topic) (topic tables.Topic, err error) {
	r := record{Key: Key{Topics, name}}
	if !l.o.WaitsForSlaves() || !l.isRecorded(ctx, r.Key) {
		return l.o.Tables.EnsureTopicWith(name, initial)
	}
	r.Before = l.tables[Topics].entry(name)
	r.After, err = l.draft(r.Key, func(draft *metadata.Tables) (err error) {
		topic, err = draft.EnsureTopicWith(name, initial)
		return err
	})
	if err != nil || r.Before.Value != nil || r.After.Stamp != r.Before.Stamp+1 { // another request has created it
		return topic, err
	}
	if _, err := l.submit(ctx, l.parts.Term(), r); err != nil {
		return topic, protocol.Refuse(remoting.ServiceNotAvailable, "create topic %s: %v", name, err)
	}
	return l.o.Tables.EnsureTopicWith(name, initial)
}
