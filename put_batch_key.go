package warmlog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/internal/store/dedup"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// batchKey is the state of a Put with PutOptions.UniqueKey.
//
// The key is an ordinary unique key of the first record, so the window knows only that record. The others must be read
// from the log, and no append may wait for that. So a batch whose key is taken makes two attempts:
//
//  1. The first one finds the record with the key, and writes nothing. Put then reads its batch without a lock.
//  2. The second one finds the same record, and leaves the messages out. It waits like any duplicate.
//
// If a truncation, a deletion or the end of the window frees the key in between, the second attempt stores the batch.
type batchKey struct {
	holder    dedup.Place // the record that had the key at the last attempt
	originals []original  // of its batch
	failure   error       // of the read of originals
}

// original is a message of an earlier batch.
type original struct {
	place    Appended
	topic    string
	isQueued bool
}

func (o *original) isAt(topic string, queue int32, offset int64) bool {
	return o.isQueued && o.topic == topic && o.place.QueueID == queue && o.place.QueueOffset == offset
}

var (
	// errOriginalUnread ends an attempt whose key is taken by a batch that it does not know.
	errOriginalUnread = errors.New("the key of the batch is taken")
	errEndOfBatch     = errors.New("end of the batch")
	errKeylessFirst   = fmt.Errorf("%w: PutOptions.UniqueKey cannot be stored in the first message: "+
		"retries, dead letters and ends of transactions are never duplicates", ErrInvalid)
)

// putWithKey is Put for a batch with a key.
func (s *Store) putWithKey(ctx context.Context, o putCall, ms []*message.Message) ([]Appended, error) {
	if err := s.checkBatchKey(ms); err != nil {
		return nil, err
	}
	first := *ms[0]
	first.UniqueKey = o.UniqueKey
	ms = append([]*message.Message{&first}, ms[1:]...)
	for key := new(batchKey); ; {
		before := key.holder
		placed, err := s.tryPut(ctx, o, key, ms)
		switch {
		case len(placed) > 0 && placed[0].Duplicate:
			return key.places(placed[0].Replicas), err
		case !errors.Is(err, errOriginalUnread):
			return placed, err
		case key.holder == before: // so no truncation has caused the failure
			return nil, fmt.Errorf("read the earlier batch with the unique key %.300q: %w", o.UniqueKey, key.failure)
		}
		key.originals, key.failure = s.readOriginals(ctx, key.holder)
	}
}

// checkBatchKey returns an error unless a key can apply to a batch.
func (s *Store) checkBatchKey(ms []*message.Message) error {
	if s.options.Deduplication.Window == 0 {
		return fmt.Errorf("%w: PutOptions.UniqueKey needs Options.Deduplication", ErrInvalid)
	}
	if len(ms) == 0 {
		return fmt.Errorf("%w: PutOptions.UniqueKey needs a message", ErrInvalid)
	}
	isKey := func(p message.Property) bool { return p.Name == message.PropUniqueKey }
	for i, m := range ms {
		if m == nil {
			return m.Validate(false)
		}
		if m.UniqueKey != "" || slices.ContainsFunc(m.Properties, isKey) {
			return fmt.Errorf("%w: PutOptions.UniqueKey is set, but message %d has a key of its own", ErrInvalid, i)
		}
	}
	return nil
}

// leaveOut makes all messages of a batch duplicates, because its key is taken. It fails with errOriginalUnread unless
// the earlier batch is known.
func (k *batchKey) leaveOut(keys *dedup.Batch, messages int) error {
	holder, _ := keys.Original(0)
	if holder != k.holder || k.failure != nil {
		k.holder = holder
		return errOriginalUnread
	}
	keys.ShareFirstKey(messages)
	return nil
}

// places returns the result of a duplicate that a number of replicas have.
func (k *batchKey) places(replicas int) []Appended {
	all := make([]Appended, len(k.originals))
	for i := range all {
		all[i] = k.originals[i].place
		all[i].Replicas = replicas
	}
	return all
}

// readOriginals reads the messages from the record with a key to the end of its batch, visible or not. They end before
// the record of a commit, and before a message with another key. It verifies no checksums, because it needs no body.
func (s *Store) readOriginals(ctx context.Context, holder dedup.Place) (all []original, err error) {
	if err := s.appender.Publish(); err != nil { // saves the sync in a Written store
		return nil, err
	}
	if s.appender.Written() < holder.End() { // Written never lies within a batch of a master
		if err := s.appender.Commit(ctx, holder.End()); err != nil {
			return nil, err
		}
	}
	add := func(v *message.View, physical int64) error {
		isOwnRecord := string(v.Topic()) == JournalTopic && v.QueueID() != work.BodyQueue
		if len(all) > 0 && (isOwnRecord || v.UniqueKey() != nil) {
			return errEndOfBatch
		}
		place := Appended{
			QueueOffset: v.QueueOffset(), PhysicalOffset: physical, Size: v.Size(), StoreTimestamp: v.StoreTimestamp(),
			QueueID: v.QueueID(), Duplicate: true,
		}
		all = append(all, original{place, string(v.Topic()), v.Queued()})
		if !v.BatchContinues() {
			return errEndOfBatch
		}
		return nil
	}
	fail := func(corruption *message.CorruptionError, _, _ int64) error { return corruption }
	// As for other appends, the end of ctx stops only the waits.
	records, end := s.records, s.appender.Written()
	records.AwaitRepair = func(_ context.Context, off int64) (bool, error) { return s.awaitRepair(ctx, off) }
	err = records.ReadWith(context.WithoutCancel(ctx), s.log.Scan(holder.Physical, end, false), end, add, fail)
	switch {
	case errors.Is(err, errEndOfBatch):
		return all, nil
	case err == nil: // the last record of the log has a wrong mark, or a truncation has removed the batch
		err = s.log.Corruption(holder.Physical, message.ErrTruncated)
	}
	return nil, s.explained(err)
}
