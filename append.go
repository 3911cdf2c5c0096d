package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/positions"
	"github.com/warmlog/warmlog/internal/store/acks"
	"github.com/warmlog/warmlog/internal/store/history"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// Durability is the kind of failure that a message survives once its append has returned.
type Durability uint8

const (
	// StoreDefault is Flushed in [Options], and the durability of the store in [PutOptions].
	StoreDefault Durability = iota
	// Written: the message survives a crash of the process. Consumers see it at once. A power cut can lose
	// the newest messages, including some that consumers have seen. New messages then reuse their offsets. A
	// consumer that is ahead of the queue gets getmessage.OffsetOverflowBadly until the queue has grown past
	// its offset. Only [Options] can choose it, for a whole store.
	//
	// Written appends and pulls of resident messages go on while a sync or the removal of a file waits for the disk,
	// up to the limits of [ErrBusy]. An append does wait for the disk in these cases:
	//
	//   - during a truncation, a change of the role, a repair from a replica, and Close;
	//   - on a full disk, while the store frees space for it;
	//   - if the kernel delays the write itself, as it does above its limit of dirty pages.
	Written
	// Flushed: the message survives a power cut. In a store with this durability, consumers see a message
	// only after it is on disk.
	//
	// Each append waits for a sync, which can take 20 ms, as on macOS. Appends that wait at the same time share one.
	// So a single goroutine with many messages passes them to one [Store.Put], or calls [Store.PutAsync].
	//
	// A Flushed store writes zeros ahead of its log, because a small sync is faster if it overwrites blocks that are
	// already on disk. So expect the disk to write each byte twice, and syncs to be slower during each burst of zeros.
	// The zeros stop when syncs average 128 KiB or more, as they do when bandwidth is the limit.
	//
	// A checkpoint yields to these syncs, but not for ever, or the next start after a crash would be long. Once the log
	// has grown by 128 MiB since a checkpoint began, it writes the rest at once, and appends wait for that. Such pauses
	// mean that the disk is too slow for this rate of appends with this number of queues and keys. On a full disk and
	// in Close, a checkpoint never yields.
	Flushed
)

// Appended is the place of an appended message.
type Appended struct {
	QueueOffset    int64
	PhysicalOffset int64
	Size           int32 // bytes of the record
	StoreTimestamp int64 // ms since 1970
	// Replicas is the number of other stores that had the message when its append returned. It is 0 unless
	// appends wait for replicas: see package replication.
	Replicas int
	// QueueID is the queue of the message. It differs from the requested one only for a duplicate.
	QueueID int32
	// Duplicate is set if nothing was written, because the topic has a message with the same unique key: see
	// [Deduplication]. The place is that of the earlier message.
	Duplicate bool
}

// PutOptions are the options of one [Store.Put]. The zero value appends without a condition, with the store's
// durability.
type PutOptions struct {
	// Durability of these messages. Flushed makes a Written store sync them. Written has no effect: in a Flushed store
	// every call waits, because its records are only in a buffer before the sync, and would not even survive a crash.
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
	//
	// A master reports a conflict only after its slaves have shown that it was not replaced, because its queue could
	// otherwise be out of date. If they do not answer, the error is that of an append that they do not confirm.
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
	// Store.Put returns a [*MovedError] only once readers see the results that have moved the group, such as those of
	// an earlier attempt. Until then it fails like an append whose replicas are late.
	//
	// Results can be stored a second time in two cases: after a reset of the group, and if the newest record of a
	// commit is corrupt at all nodes.
	Commit *Commit
	// Input, unless it is nil, makes the messages the results of a consumer that commits later by itself, such as an
	// adapter whose handlers acknowledge. They then get the disk space that a Commit would give them, so that the
	// consumer can drain a full disk. Input moves no group, and is ignored beside a Commit.
	Input *Input

	forwarded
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
	r := s.replicas.Load()
	placed, err := s.put(ctx, putCall{PutOptions: o}, ms)
	if err != nil && errors.Is(err, ErrConflict) {
		err = cmp.Or(s.confirmConflict(r, err)(ctx), err)
	}
	return placed, err
}

// Append is [Store.Put] for one message, with the store's durability. If an error comes with a place, whose Size is not
// 0, or is [ErrFailed], the message may be stored: a retry is only safe with a UniqueKey.
func (s *Store) Append(ctx context.Context, m *message.Message) (at Appended, err error) {
	b := batches.Get().(*appendBatch)
	defer b.giveBack()
	ctx, b.ended = s.admitContext(ctx)
	if err = s.submit(ctx, b, nil, m); err == nil {
		b.place(0, &at)
		at.Replicas, err = s.commitAll(ctx, b.end, b.replicas, StoreDefault)
	} else if errors.Is(err, ErrConflict) {
		err = cmp.Or(s.confirmConflict(b.replicas, err)(ctx), err)
	}
	return at, err
}

// PutAsync is [Store.Put] for pipelines: it waits neither for the disk nor for the replicas. When it returns, the batch
// has its place in the log or is refused. So calls keep their order, and the caller may reuse the messages and options.
//
// A goroutine of the store calls done once, with the results of Put. Callbacks run one at a time, in the order of the
// calls, also those of refused calls. done can be nil. All callers share that order, so done should be quick. It may
// call the store. [Store.Close] waits for the callbacks.
//
// With 64 MiB or 65,536 calls in flight, PutAsync first waits for room, unless a callback calls it. If ctx ends before
// there is room, the call is refused. Once PutAsync has returned, ctx has no effect. With twice as many calls in
// flight, even a refusal waits, and the call of a callback fails with [ErrBusy].
//
// A refused call does not stop the later ones. If those depend on it, stop when accepted is false. ExpectedEnd alone
// is not enough: another writer can fill the gap, so that the next call finds the end that it expects.
//
// A few calls do wait: the repetition of a PutOptions.UniqueKey for the sync of its original in a Flushed store, and a
// Commit that must save the table of offsets, as on a full disk.
func (s *Store) PutAsync(
	ctx context.Context, o PutOptions, done func([]Appended, error), ms ...*message.Message,
) (accepted bool) {
	p, r := &pendingPut{done: done}, s.replicas.Load()
	p.ack = acks.Ack{Call: p, Replicas: r.awaited()} // a refusal joins the batch of its neighbours
	if p.err = s.acks.AwaitRoom(ctx); p.err == nil {
		p.placed, p.err = s.put(ctx, putCall{o, &p.ack}, ms)
	}
	if p.err != nil && errors.Is(p.err, ErrConflict) {
		p.awaitAnswers = s.confirmConflict(r, p.err)
	}
	s.acks.Add(p.ack)
	return p.err == nil || p.ack.End > 0
}

// A call that writes and then waits has a poor result if its context has ended before the write: the wait fails at
// once, and the caller repeats a change that is stored. Middleware that cancels a context when its handler returns
// makes that the rule, and not a rare race. So such a call either writes nothing, or ignores its context.

// admitContext is called before the write of a call that then waits for it, and returns the context for the rest of
// the call. If ctx has ended, it refuses a write that a slave would have to confirm. Any other write needs only the
// local disk, and programs rely on its success, for example to store the last results of a loop that they have stopped.
func (s *Store) admitContext(ctx context.Context) (context.Context, error) {
	err := ctx.Err()
	if err == nil {
		return ctx, nil
	}
	if r := s.replicas.Load(); r.waits() && r.master != nil && r.master.NeedsReplicas() {
		return ctx, err
	}
	return context.WithoutCancel(ctx), nil
}

// pendingPut is a call of PutAsync that waits for its callback.
type pendingPut struct {
	ack    acks.Ack
	placed []Appended
	err    error // before the wait
	done   func([]Appended, error)
	// awaitAnswers is set if err is a conflict: see confirmConflict.
	awaitAnswers func(context.Context) error
}

// Complete calls back with the result of the wait.
func (p *pendingPut) Complete(replicas int, err error) {
	for i := range p.placed {
		p.placed[i].Replicas = replicas
	}
	if p.done != nil && p.awaitAnswers != nil {
		err = p.awaitAnswers(context.Background())
	}
	if p.done != nil {
		p.done(p.placed, cmp.Or(err, p.err))
	}
}

// AppendAsync implements [parts.Appends].
func (s inner) AppendAsync(m *message.Message, isFlushed bool, done func(parts.Appended, error)) {
	if done == nil {
		done = func(parts.Appended, error) {}
	}
	d := StoreDefault
	if isFlushed {
		d = Flushed
	}
	b := batches.Get().(*appendBatch)
	defer b.giveBack()
	b.buffered = true
	many := false
	err := s.submit(context.Background(), b, func() { // within submit, so that Close waits for it
		at := parts.Appended(b.result(0))
		many = s.acks.Add(acks.Ack{
			End: b.end, Bytes: int64(at.Size), Flush: s.flushes(d), Replicas: b.replicas.awaited(), At: at, Done: done,
		})
	}, m)
	switch {
	case err != nil:
		done(parts.Appended{}, err)
	case many: // commitAll delays the producer; done reports its error
		_, _ = s.commitAll(context.Background(), b.end, b.replicas, d)
	}
}

// putCall is a call of Put or PutAsync.
type putCall struct {
	PutOptions
	async *acks.Ack // nil for Put; else it gets what the call has to wait for
}

func (s *Store) put(ctx context.Context, o putCall, ms []*message.Message) ([]Appended, error) {
	if err := s.checkOptions(&o.PutOptions, ms); err != nil {
		return nil, err
	}
	if o.UniqueKey != "" {
		return s.putWithKey(ctx, o, withKey(o.UniqueKey, ms))
	}
	return s.tryPut(ctx, o, nil, ms)
}

// checkOptions returns an error unless options can apply to a batch.
func (s *Store) checkOptions(o *PutOptions, ms []*message.Message) (err error) {
	if o.Durability > Flushed {
		return fmt.Errorf("%w: durability is %d", ErrInvalid, o.Durability)
	}
	if o.UniqueKey != "" {
		err = s.checkBatchKey(ms)
	}
	if o.ExpectedEnd != nil {
		err = cmp.Or(err, checkExpected(*o.ExpectedEnd, ms))
	}
	if o.Commit != nil {
		return cmp.Or(err, s.checkCommit(o.Commit, ms))
	}
	if o.Input != nil {
		return cmp.Or(err, o.Input.check())
	}
	return err
}

// withKey returns a batch whose first message has a unique key.
func withKey(key string, ms []*message.Message) []*message.Message {
	first := *ms[0]
	first.UniqueKey = key
	return append([]*message.Message{&first}, ms[1:]...)
}

// putWithKey is Put for a batch with a key.
func (s *Store) putWithKey(ctx context.Context, o putCall, ms []*message.Message) ([]Appended, error) {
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

// tryPut makes one attempt to append a batch. key is nil unless the options have a UniqueKey.
func (s *Store) tryPut(ctx context.Context, o putCall, key *batchKey, ms []*message.Message) ([]Appended, error) {
	b := batches.Get().(*appendBatch)
	defer b.giveBack()
	b.key, b.async = key, o.async
	b.call, b.isPassed = parts.CallOf(o.forwarded)
	if o.async == nil {
		ctx, b.ended = s.admitContext(ctx)
	}
	if o.ExpectedEnd != nil {
		b.expected = &generation.Expectation{End: *o.ExpectedEnd}
	}
	if o.Commit != nil {
		return s.putWithCommit(ctx, b, o.PutOptions, ms)
	}
	all := ms
	if o.Input != nil {
		all = s.asResults(b, o.Input, ms)
	}
	b.buffered = o.async != nil
	if err := s.submit(ctx, b, nil, all...); err != nil || len(ms) == 0 {
		return nil, err
	}
	return s.awaitPlaces(ctx, b, o.Durability, len(ms))
}

// checkExpected returns an error unless an expected end can apply to messages.
func checkExpected(end int64, ms []*message.Message) error {
	if end < 0 {
		return fmt.Errorf("%w: ExpectedEnd is %d, must not be negative", ErrInvalid, end)
	}
	if len(ms) == 0 {
		return fmt.Errorf("%w: ExpectedEnd needs a message", ErrInvalid)
	}
	for i, m := range ms {
		if m == nil {
			return m.Validate(false)
		}
		if isSameQueue(m, ms[0]) && !isQueued(m) {
			return fmt.Errorf("%w: ExpectedEnd applies to %.300q/%d, but message %d does not enter that queue",
				ErrInvalid, ms[0].Topic, ms[0].QueueID, i)
		}
	}
	return nil
}

// checkCommit returns an error unless a commit can go with results. The groups judge its offsets.
func (s *Store) checkCommit(c *Commit, results []*message.Message) error {
	if c.isEmpty() && len(results) > 0 {
		return fmt.Errorf("%w: Commit.To is its From, %d: results need input to commit", ErrInvalid, c.From)
	}
	if err := c.check(); err != nil && *c != (Commit{}) {
		return err
	}
	if s.groups == nil {
		return fmt.Errorf("%w: Commit needs consumer groups, which only the store of a node has", ErrInvalid)
	}
	return nil
}

func (c *Commit) isEmpty() bool { return c.From == c.To && c.From >= 0 }

// putWithCommit is the rest of Put for a batch with a commit. The record of the commit is the last one of the batch.
func (s *Store) putWithCommit(
	ctx context.Context, b *appendBatch, o PutOptions, ms []*message.Message,
) (placed []Appended, err error) {
	c := o.Commit
	if c.isEmpty() {
		return nil, nil
	}
	b.term = s.term() // first: the commit is checked against the log of this term
	b.class.Origin = work.Repeatable
	if len(ms) > 0 {
		input := &work.Position{Group: c.Group, Topic: c.Topic, QueueID: c.QueueID, Offset: c.From}
		b.class = work.Class{Origin: work.Progress, Input: input}
	}
	commit := parts.Commit{
		Topic: c.Topic, Group: c.Group, Queue: c.QueueID, From: c.From, To: c.To,
		Mark:   positions.Sealed(c.Mark).Open(),
		Fault:  c.checkOffsets(),
		Verify: func() (bool, error) { return s.verifyLast(ctx, c) },
		First: func(offset int64) (int64, error) {
			ctx := context.WithoutCancel(ctx)
			return s.history.Brief().First(ctx, c.Topic, c.QueueID, offset, history.Fetchable, history.WaitIfUnsure)
		},
	}
	err = s.groups.Commit(ctx, commit, parts.Batch{
		HasMessages: len(ms) > 0,
		IsFlushed:   s.flushes(o.Durability),
		Write: func(record *message.Message) (int64, error) {
			b.commit = record
			all := append(slices.Clip(ms), record)
			err := s.submit(ctx, b, nil, all...)
			if errors.Is(err, errInputUnread) {
				b.dropRecords()
				b.inherited = s.readInheritedKeys(ctx, c, ms)
				err = s.submit(ctx, b, nil, all...)
			}
			return b.end, err
		},
		Wait: func() (err error) {
			placed, err = s.awaitPlaces(ctx, b, o.Durability, len(ms))
			return err
		},
		AwaitEarlier: func(end int64) error {
			if b.async != nil {
				return nil
			}
			return s.awaitOthers(ctx, end, s.replicas.Load())
		},
	})
	if errors.Is(err, parts.ErrPassed) && !errors.Is(err, ErrConflict) { // see explainPassed
		err = fmt.Errorf("%w: %w", err, &MovedError{Topic: c.Topic, QueueID: c.QueueID, Group: c.Group, Offset: c.From})
	}
	return placed, err
}

// awaitPlaces waits for a written batch, and returns the places of its first messages. For PutAsync, it leaves the
// wait to acks.
func (s *Store) awaitPlaces(ctx context.Context, b *appendBatch, d Durability, messages int) ([]Appended, error) {
	all := make([]Appended, messages)
	var held int
	var err error
	if a := b.async; a != nil {
		a.End, a.Flush, a.Replicas, a.Bytes = b.end, s.flushes(d), b.replicas.awaited(), int64(len(b.buf))
	} else {
		held, err = s.commitAll(ctx, b.end, b.replicas, d)
	}
	for i := range all {
		b.place(i, &all[i])
		all[i].Replicas = held
	}
	return all, err
}

// awaitOthers waits until readers see the records of other calls up to a physical offset. r may be nil.
func (s *Store) awaitOthers(ctx context.Context, end int64, r *replicas) error {
	err := s.appender.Publish() // a Written store may have buffered records
	if err == nil {
		_, err = s.commitAll(ctx, end, r, StoreDefault)
	}
	if unconfirmed, ok := errors.AsType[*parts.UnconfirmedError](err); ok { // the caller has no record among them
		return unconfirmed.Err
	}
	return err
}

// commitAll waits until the log is durable up to a physical offset, and enough replicas have it.
func (s *Store) commitAll(ctx context.Context, end int64, r *replicas, d Durability) (held int, err error) {
	if r.commits() {
		return r.held(ctx, end)
	}
	if err := s.commit(ctx, end, d); err != nil || !r.waits() {
		return 0, err
	}
	return r.held(ctx, end)
}

// commit waits until the log has a durability up to a physical offset.
func (s *Store) commit(ctx context.Context, end int64, d Durability) error {
	if !s.flushes(d) {
		return nil
	}
	if err := s.appender.Commit(ctx, end); err != nil {
		return fmt.Errorf("flush up to %d: %w", end, err)
	}
	return nil
}

// AwaitHeld implements [parts.Appends].
func (s inner) AwaitHeld(ctx context.Context, end int64) error {
	_, err := s.commitAll(ctx, end, s.replicas.Load(), Flushed)
	return err
}

// flushes reports whether an append has to be synced.
func (s *Store) flushes(d Durability) bool { return d == Flushed || s.options.Durability == Flushed }

// Sync waits until all changes so far are as safe as an append, and readers see them. They then have the store's
// durability, and as many replicas as an append needs. So a Written store does not wait for the disk. Concurrent calls
// share their waits, and Sync writes nothing if the log has all changes.
//
// It covers every call that has returned, also one whose own wait has failed: appends, [Store.PutAsync], trims,
// deletions, timers, and the receipts and acknowledgements of package group. In the store of a node it also covers
// topics, commits, resets and deleted groups. It does not wait for callbacks, so a callback may call it.
//
// A master can be replaced without knowing it, so Sync also asks the replicas that an append needs. After a success,
// the store has all that any master had acknowledged before the call.
//
// Sync fails like an append at a slave, while replicas are missing, and if the role changes during the call. It says
// nothing of changes that an earlier fail-over has lost. The error is [ErrNoSpace] if a full disk keeps the progress of
// a group in memory. All other changes are safe then.
func (s *Store) Sync(ctx context.Context) error {
	term, r := s.term(), s.replicas.Load()
	if err := s.admitSync(); err != nil {
		return err
	}
	unsaved := s.work.SaveAll(ctx)
	if s.groups != nil {
		unsaved = cmp.Or(s.groups.RecordAll(ctx, term), unsaved)
	}
	end, awaitAnswers := s.appender.End(), r.ask()
	err := s.appender.Publish() // a Written store may have buffered records
	if err == nil {
		_, err = s.commitAll(ctx, end, r, StoreDefault)
	}
	if err == nil {
		err = awaitAnswers(ctx)
	}
	if err == nil {
		err = s.dispatch.AwaitVisible(ctx)
	}
	return cmp.Or(err, s.checkTerm(term), unsaved)
}

// admitSync is the part of [Store.admit] that does not depend on disk space.
func (s *Store) admitSync() error {
	if s.readOnly {
		return ErrReadOnly
	}
	if s.closed.Load() {
		return ErrClosed
	}
	if err := s.inner().ReplicasRefusal(); err != nil {
		return err
	}
	if s.Role() != getmessage.Master {
		return parts.Of(s).RefuseAsSlave(fmt.Errorf("%w: the store is a slave", ErrRole))
	}
	return s.health.Failure()
}
