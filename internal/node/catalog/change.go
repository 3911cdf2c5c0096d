package catalog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/statelog"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Changes of one topic take turns, because each builds on the last one. Those of different topics share their waits.

// maxTableBytes limits the table, so that its file can be loaded and its document be sent.
const maxTableBytes = tables.MaxFileSize * 3 / 4

// Change passes a topic to a function, and stores the result unless it is the same. The function learns whether the
// topic exists, and may refuse the change. Change returns when the record is as safe as an append. isWritten is set if
// the error is that of this wait.
func (c *Catalog) Change(
	ctx context.Context, call work.Call, name string, change func(t *Topic, exists bool) error,
) (isWritten bool, _ error) {
	unlock, err := c.names.lock(ctx, name)
	if err != nil {
		return false, err
	}
	defer unlock()
	term := c.store.Replica().Term()
	// The log can have changes and messages of the topic that are not confirmed yet.
	if err := c.store.Sync(ctx); err != nil && !errors.Is(err, warmlog.ErrNoSpace) {
		return false, err
	}
	if err := c.catchUp(ctx); err != nil {
		return false, err
	}
	entry := c.topics.Entry(name)
	before, exists, err := c.describe(ctx, name, entry.Value)
	if err != nil {
		return false, err
	}
	after := before
	after.Metadata = bytes.Clone(before.Metadata)
	if err := change(&after, exists); err != nil || exists && after.equals(&before) {
		return false, err
	}
	value := after.entry(entry.Value)
	if err := c.checkRoom(name, &value); err != nil {
		return false, err
	}
	if ctx, err = parts.Of(c.store).AdmitContext(ctx); err != nil {
		return false, err
	}
	former := before.MaxMessages
	isRaised := former > 0 && (after.MaxMessages == 0 || after.MaxMessages > former)
	if isRaised && !c.lacks.Load() { // in doubt the limit has hidden nothing
		if err := c.parts.TrimToCount(ctx, term, name, former); err != nil { // or the messages would come back
			return false, err
		}
	}
	wait, err := c.submit(ctx, call, term, c.recordOf(name, entry, &value), exists)
	if err != nil {
		return false, err
	}
	return true, cmp.Or(wait(ctx), c.catchUp(ctx))
}

// submit appends a record. On a full disk, one that changes a topic may use the allowance of trims, because a lower
// limit frees that disk.
func (c *Catalog) submit(
	ctx context.Context, call work.Call, term int64, record *message.Message, exists bool,
) (wait func(context.Context) error, _ error) {
	class := work.Class{Origin: work.Urgent, Call: call}
	_, waitAs, err := parts.Of(c.store).Submit(ctx, class, term, record)
	if errors.Is(err, warmlog.ErrNoSpace) && exists {
		class.Origin = work.Partial
		_, waitAs, err = parts.Of(c.store).Submit(ctx, class, term, record)
	}
	return func(ctx context.Context) error { return waitAs(ctx, class) }, err
}

func (c *Catalog) checkRoom(name string, value *tables.Topic) error {
	var growth, size int
	c.topics.Change(func(all *Entries[tables.Topic]) {
		growth, size = all.Growth(name, Entry[tables.Topic]{Value: value}).Bytes, all.Size().Bytes
	})
	if growth > 0 && size+growth > maxTableBytes {
		return fmt.Errorf("%w: the topics have %d bytes, the limit is %d", warmlog.ErrNoSpace, size, maxTableBytes)
	}
	return nil
}

// entry returns a topic as in the file. It keeps what a broker has set in the former entry, which may be nil.
func (t *Topic) entry(former *tables.Topic) tables.Topic {
	value := NewTopic(t.Queues)
	if former != nil {
		value = *former
		if t.Queues != queuesOf(former) {
			value.ReadQueues, value.WriteQueues = t.Queues, t.Queues
		}
	}
	var bound int32
	if t.IsBound {
		bound = value.WriteQueues
	}
	member, _ := json.Marshal(own{t.Limits, t.Metadata, &bound}) // cannot fail
	value.Rest = WithMember(value.Rest, ownMember, member)
	return value
}

// Delete calls a function that appends the deletion of a topic, and gives it the record for the entry. Unlike Change it
// does not wait for earlier records, because a deletion may be what frees a full slave.
func (c *Catalog) Delete(ctx context.Context, name string, submit func(work.Deletion) error) error {
	unlock, err := c.names.lock(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	d := work.Deletion{Topic: name, Term: c.store.Replica().Term()}
	if c.isUsed() && c.unusable == nil {
		entry, err := c.written(ctx, name)
		if err != nil {
			return err
		}
		if entry.Value != nil || c.lacks.Load() {
			d.With = append(d.With, c.recordOf(name, entry, nil))
		}
	}
	return submit(d)
}

// written returns the entry of a topic after all records in the log, also those that are not confirmed.
func (c *Catalog) written(ctx context.Context, name string) (e Entry[tables.Topic], _ error) {
	if err := c.store.Dispatch(ctx); err != nil {
		return e, err
	}
	confirmed, err := c.parts.States.OffsetAt(ctx, queue, math.MaxInt64)
	if err = cmp.Or(err, c.catchUp(ctx)); err != nil {
		return e, err
	}
	e = c.topics.Entry(name)
	if q, ok := c.parts.Queues.Find(warmlog.JournalTopic, queue); !ok || q.NextOffset() <= confirmed {
		return e, nil
	}
	for v, err := range c.parts.States.Written(ctx, queue, confirmed) {
		if statelog.IsGap(err) {
			continue
		} else if err != nil {
			return e, err
		}
		if r, changes, _ := decodeRecord(v); changes && r.Name == name { // the reader reports a malformed one
			if after, err := decodeEntry(name, r.After); err == nil {
				e = after
			}
		}
	}
	return e, nil
}
