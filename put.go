package warmlog

import (
	"context"

	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/message"
)

// PutOptions are the options of one [Store.Put]. The zero value appends without a condition, with the store's
// durability.
type PutOptions struct {
	// Durability of these messages. In a Flushed store all messages are flushed.
	Durability Durability
	// UniqueKey, unless it is empty, is one key for the whole batch: see [Deduplication]. It is stored as the UniqueKey
	// of the first message, so it belongs to the topic of that one. No message may have a key of its own.
	//
	// If the key is taken, no message is written. Put returns the places of the earlier batch with
	// [Appended].Duplicate, once all of it is as safe as this call asks. Only the keys are compared, so there can be
	// more or fewer places than messages. If corruption hides a place, the error is [ErrCorrupt].
	//
	// A retry must begin with a message for the same topic. The key stays taken if the earlier batch is trimmed.
	// Deleting the queue of its first message frees the key.
	UniqueKey string
	// ExpectedEnd, unless it is nil, is the offset that the first message must get. If its queue ends elsewhere,
	// nothing is written, and the error is a [*ConflictError]. A new queue ends at 0. The batch may also have messages
	// for other queues, such as an outbox.
	//
	// After a success, the messages for that queue are at ExpectedEnd and the following offsets. Either all messages of
	// the batch are new, or all are duplicates of an earlier attempt. Any other taken key is a conflict.
	//
	// The end counts every message in the log, also one that readers do not see yet. So of several appends that expect
	// the same end, at most one is stored, even if it fails while it waits for the disk or the slaves.
	ExpectedEnd *int64
	// Commit, unless it is nil, makes the messages the results of a consumer. The batch also moves its group, so a
	// crash or a fail-over keeps both or neither. If the group is not at Commit.From any more, nothing is written, and
	// the error is a [*MovedError]. So of several consumers that have read the same messages, only one stores its
	// results. There may be no results. Only the store of a node has groups: any other returns [ErrInvalid].
	//
	// A result whose key is taken is a duplicate, except where it has the key of a message that is committed with it.
	// It is stored then, if that key is only among its Properties, if it goes to the topic of its input, or if the
	// key is taken by another result of the same input. So passing on the properties of the input loses nothing.
	//
	// After an error the commit may have taken effect, but never without its results. Call Put again, or go on reading
	// at the offset of the group. Results may exceed Retention.RefuseAbove, because they let their input go. A full
	// disk has space for those of its oldest segment: see [ResultsTooLarge]. So if you choose the queues yourself, go
	// on with the other ones after [ErrNoSpace], and repeat the call later.
	//
	// Results can be stored a second time in three cases: after a reset of the group, after a fail-over to a node of
	// release 0.4, and if the newest record of a commit is corrupt at all nodes.
	Commit *Commit
	// Input, unless it is nil, makes the messages the results of a consumer that commits later by itself, such as an
	// adapter whose handlers acknowledge. They then get the disk space that a Commit would give them, so that the
	// consumer can drain a full disk. Input moves no group, and is ignored beside a Commit.
	Input *Input
}

// Put appends messages one after the other, and returns their places once all are durable and enough replicas have
// them. It is the general append, and [Store.Append] is its short form for one message.
//
// The batch is atomic, also across queues. Readers see all of its messages or none, and a crash, a power cut, a
// fail-over or [ErrFailed] keeps all or none. Together the messages must be smaller than a segment. If one is refused,
// none is appended. With [Options].Deduplication, the duplicates among them are left out: see [Appended].Duplicate.
//
// If a crash or a promotion leaves a part of a batch, the store moves that part to warmlog/quarantine. The atomicity
// has three limits:
//
//   - Retention can delete the first messages of a batch before the last ones.
//   - A corrupt record is skipped, and the rest of its batch stays. A power cut can have the same effect on a batch
//     before the last segment, but only if the file warmlog/state is lost, too.
//   - RocketMQ does not know which records belong together ([message.View.BatchContinues]). It can show a part of a
//     batch, and keep that part after a crash.
//
// After an error the messages may be stored in two cases:
//
//   - After [ErrFailed] they may be in the log, even without places: their sync can fail after the write.
//   - If another error comes with places, the messages are in the log, and can still become durable and visible. Only
//     the wait has failed: ctx has ended, or too few replicas have confirmed them. Readers may not find them yet.
//
// A ctx that has ended before the call fails no wait. If a slave would have to confirm the messages, Put returns its
// error and writes nothing. Otherwise Put ignores it. The same holds for trims, deletions and changes of topics.
//
// To retry safely, give the batch or each message a UniqueKey, or set ExpectedEnd: see docs/exactly-once.md. After all
// other errors, such as [ErrInvalid], [ErrConflict], [ErrMoved], [ErrNoSpace], [ErrBusy], [ErrRole] and [ErrClosed],
// this call has written nothing, and no offset is used up.
func (s *Store) Put(ctx context.Context, o PutOptions, ms ...*message.Message) ([]Appended, error) {
	return s.put(ctx, putCall{PutOptions: o}, ms)
}

// putCall is a call of Put or PutAsync.
type putCall struct {
	PutOptions
	async *ack // nil for Put; else it gets what the call has to wait for
}

func (s *Store) put(ctx context.Context, o putCall, ms []*message.Message) ([]Appended, error) {
	if o.UniqueKey != "" {
		return s.putWithKey(ctx, o, ms)
	}
	return s.tryPut(ctx, o, nil, ms)
}

// tryPut makes one attempt to append a batch. key is nil unless the options have a UniqueKey.
func (s *Store) tryPut(ctx context.Context, o putCall, key *batchKey, ms []*message.Message) ([]Appended, error) {
	b := batches.Get().(*appendBatch)
	defer b.giveBack()
	b.key, b.async = key, o.async
	if o.async == nil {
		ctx, b.ended = s.admitContext(ctx)
	}
	if o.ExpectedEnd != nil {
		if err := checkExpected(*o.ExpectedEnd, ms); err != nil {
			return nil, err
		}
		b.expected = &generation.Expectation{End: *o.ExpectedEnd}
	}
	if o.Commit != nil {
		return s.putWithCommit(ctx, b, o.PutOptions, ms)
	}
	all := ms
	if o.Input != nil {
		if err := o.Input.check(); err != nil {
			return nil, err
		}
		all = s.asResults(b, o.Input, ms)
	}
	b.buffered = o.async != nil
	if err := s.submit(ctx, b, o.Durability, nil, all...); err != nil || len(ms) == 0 {
		return nil, err
	}
	return s.awaitPlaces(ctx, b, o.Durability, len(ms))
}

// awaitPlaces waits for a written batch, and returns the places of its first messages. For PutAsync, it leaves the
// wait to acks.
func (s *Store) awaitPlaces(ctx context.Context, b *appendBatch, d Durability, messages int) ([]Appended, error) {
	all := make([]Appended, messages)
	var held int
	var err error
	if a := b.async; a != nil {
		a.end, a.flush, a.replicas, a.put.bytes = b.end, s.flushes(d), b.replicas, int64(len(b.buf))
	} else {
		held, err = s.commitAll(ctx, b.end, b.replicas, d)
	}
	for i := range all {
		b.place(i, &all[i])
		all[i].Replicas = held
	}
	return all, err
}

// isQueued reports whether a message gets an entry in its queue.
func isQueued(m *message.Message) bool {
	t := m.SysFlag & message.SysFlagTransactionMask
	return t == 0 || t == message.SysFlagCommit
}
