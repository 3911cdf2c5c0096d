package warmlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/acks"
	"github.com/warmlog/warmlog/internal/store/dedup"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// appendBatch holds the messages of one append.
type appendBatch struct {
	buf     []byte // encoded records
	ends    []int  // end of each record in buf
	records []commitlog.Record
	queues  []*consumequeue.Queue
	// replicas have admitted the messages. nil: appends wait for no other store.
	replicas *replicas
	expected *generation.Expectation // nil: none
	key      *batchKey               // nil: none
	keys     dedup.Batch             // empty without deduplication
	end      int64                   // physical offset that the append waits for, once it is written
	buffered bool                    // acks writes the records, unless replicas wait for them
	async    *acks.Ack               // of PutAsync, which waits for the batch; nil: the caller waits
	admission
}

var batches = sync.Pool{New: func() any { return new(appendBatch) }}

// maxPooled is the largest buffer that is reused, in bytes.
const maxPooled = 1 << 20

func (b *appendBatch) giveBack() {
	if cap(b.buf) > maxPooled || cap(b.records) > maxPooled/64 {
		return
	}
	b.admission, b.expected, b.key = admission{}, nil, nil
	b.buffered, b.async = false, nil
	b.dropRecords()
	batches.Put(b)
}

// dropRecords removes what an attempt to write has added.
func (b *appendBatch) dropRecords() {
	b.keys.Reset()
	clear(b.records)
	clear(b.queues)
	b.buf, b.ends, b.records, b.queues, b.replicas = b.buf[:0], b.ends[:0], b.records[:0], b.queues[:0], nil
}

func (b *appendBatch) result(i int) (at Appended) {
	b.place(i, &at)
	return at
}

// place is result without a copy, which would have to wait until the processor has stored each field.
func (b *appendBatch) place(i int, at *Appended) {
	if p, isDuplicate := b.keys.Original(i); isDuplicate {
		*at = Appended{
			QueueOffset: p.QueueOffset, PhysicalOffset: p.Physical, Size: p.Size, StoreTimestamp: p.Time,
			QueueID: p.Queue, Duplicate: true,
		}
		return
	}
	p := &b.records[i]
	v := message.ViewOf(p.Data)
	at.QueueOffset, at.PhysicalOffset, at.StoreTimestamp = p.QueueOffset, p.Offset, p.StoreTime
	at.Size, at.QueueID = v.Size(), v.QueueID()
}

// submit writes messages to the log, and calls then if that is not nil. Close waits for both.
func (s *Store) submit(ctx context.Context, b *appendBatch, d Durability, then func(), ms ...*message.Message) error {
	if d > Flushed {
		return fmt.Errorf("%w: durability is %d", ErrInvalid, d)
	}
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave() // deferred, because Options.Clock may panic
	err := s.write(ctx, b, ms...)
	if err == nil && then != nil {
		then()
	}
	return err
}

// write writes messages to the log. The caller has entered the gate.
func (s *Store) write(ctx context.Context, b *appendBatch, ms ...*message.Message) error {
	err := s.tryWrite(ctx, b, ms)
	if err != nil && b.class.Input != nil {
		err = s.retryWithInput(ctx, b, ms, err)
	}
	if err != nil || b.keys.Duplicates > 0 {
		s.dispatch.ForgetUnused(b.queues...)
	}
	if err != nil && errors.Is(err, ErrNoSpace) && slices.ContainsFunc(ms, isOfProducer) {
		s.retention.NoteRefusal()
		return s.health.ExplainNoSpace(err)
	}
	return err
}

// retryWithInput repeats a refused write that lets its input go, if a full disk may wait for it. That is the disk of a
// slave, or the store's own if the input keeps its oldest segment.
func (s *Store) retryWithInput(ctx context.Context, b *appendBatch, ms []*message.Message, err error) error {
	again := func() error {
		s.dispatch.ForgetUnused(b.queues...)
		b.dropRecords()
		return s.tryWrite(ctx, b, ms)
	}
	// The slave returns only when it gets such a write, which still waits for it. One is enough. If the slave has no
	// space for it, further ones would only lie before the trim that frees it.
	r := b.replicas
	passesSlave := errors.Is(err, parts.ErrFullSlave) && r.pastFullSlave.Load() <= s.log.Max()
	if passesSlave {
		b.class.ReplicasOptional = true
		err = again()
	}
	if lacksBytes(err) && s.work.Drains(ctx, b.class.Input) {
		b.drains = true
		if err = again(); lacksBytes(err) {
			return s.work.ReportStall(b.class.Input, int64(len(b.buf)), err)
		}
	}
	if passesSlave && err == nil {
		r.pastFullSlave.Store(b.end)
	}
	return err
}

// lacksBytes reports whether an append was refused for disk space other than inodes.
func lacksBytes(err error) bool {
	return errors.Is(err, ErrNoSpace) && !errors.Is(err, reserve.ErrNoInodes)
}

// isOfProducer reports whether a message is more than a record of the store's own state.
func isOfProducer(m *message.Message) bool {
	return m.Topic != JournalTopic || m.QueueID == work.BodyQueue
}

// tryWrite makes one attempt to write a batch, all or nothing. It leaves the new queues of refused messages and
// duplicates in the table, for write to remove.
//
// The log has one order, so all appends pass the appender's lock, and the time under that lock limits their rate. An
// append therefore prepares all it can in its own batch, in parallel with the others. There are five steps:
//
//  1. Admit: check that the store takes appends now, before any work is spent on the messages.
//  2. Encode: check all messages, and then build the records, complete but for their offsets and store times.
//  3. Place: ask for disk space, now that the size is known, and tie each record to its queue.
//  4. Write: leave out duplicates. Under its lock, the appender assigns the offsets and copies the records.
//  5. Conclude: report the result to the health monitor, and find the offset that the append must wait for.
//
// One rule spans the steps. A producer that repeats a stored batch must learn that it is stored, even on a full disk.
// But only step 4 recognizes duplicates. So if a batch may have some, steps 1 and 3 do not fail for lack of space. They
// keep the error in b.refusal, and step 4 returns it if a record is left to write.
//
// The wait for the sync and the replicas comes afterwards, so that many appends can share it: see commitAll.
func (s *Store) tryWrite(ctx context.Context, b *appendBatch, ms []*message.Message) error {
	mayBeDuplicate := s.window != nil && len(ms) > 0
	if err := s.admit(ctx, b, mayBeDuplicate); err != nil || len(ms) == 0 {
		return err
	}
	now := s.options.millis()
	if err := s.encodeRecords(ctx, b, ms, now); err != nil {
		return err
	}
	if err := s.placeRecords(ctx, b, ms); err != nil {
		return err
	}
	if err := s.writeRecords(ctx, b, ms, now); err != nil {
		return s.concludeFailure(b, ms[0], err)
	}
	return s.conclude(b, ms[0])
}

// encodeRecords fills the buffer of a batch, and makes the checks that need the encoded records.
func (s *Store) encodeRecords(ctx context.Context, b *appendBatch, ms []*message.Message, now int64) error {
	bytes, err := s.admitMessages(b, ms)
	if err != nil {
		return err
	}
	if len(ms) > 1 { // growing in steps would allocate five times the size of a large batch
		b.buf = slices.Grow(b.buf, bytes+len(ms)*recordSlack)
	}
	for _, m := range ms {
		if err := s.encode(ctx, b, m, now); err != nil {
			return mapfile.Explained(err)
		}
	}
	if b.key != nil && !b.keys.HasKey(0) {
		return errKeylessFirst
	}
	return s.admitHeld(b, ms)
}

// placeRecords tells the appender where each encoded record goes: into which queue, and into which disk space. The end
// of a queue is stable only under the appender's lock, so a check or a change of that end travels with the record.
func (s *Store) placeRecords(ctx context.Context, b *appendBatch, ms []*message.Message) error {
	access, err := s.admitBytes(ctx, b, ms)
	if err != nil && !b.keys.HasKeys() { // without keys there are no duplicates
		return err
	}
	b.refusal = err
	from := 0
	// The buffer does not move any more. dropRecords has left the records zero.
	b.records = slices.Grow(b.records, len(b.queues))[:len(b.queues)]
	for i, q := range b.queues {
		p := &b.records[i]
		p.Data, p.Continues = b.buf[from:b.ends[i]], true
		if q != nil {
			p.Queue = q.Next()
		}
		if i == 0 && b.expected != nil {
			p.Expected = b.expected
		}
		if access != reserve.None { // in each record, because the first one may be left out as a duplicate
			p.Access = access
		}
		// A deletion restarts its queues at offset 0. No other append may come between the record and that restart.
		if b.submitted && ms[i].QueueID == work.DeletionQueue && ms[i].Topic == JournalTopic {
			p.Effect = s.effectOfDeletion(b.deleted)
		}
		from = b.ends[i]
	}
	return nil
}

// writeRecords appends those records of a batch that are no duplicates.
func (s *Store) writeRecords(ctx context.Context, b *appendBatch, ms []*message.Message, now int64) error {
	put := (*commitlog.Appender).Append
	if b.buffered && !b.replicas.waits() { // else replicas could get the records only after the write of their batch
		put = (*commitlog.Appender).Buffer
	}
	if b.refusal != nil { // a batch of duplicates still succeeds, because it needs no space
		put = refusing(b.refusal)
	}
	err := s.putRecords(ctx, b, ms, put, now)
	// Full segments stay open until they are synced. At the limit of open files, sync them and try again.
	if err != nil && mapfile.AtLimit(err) && s.appender.Commit(ctx, s.appender.End()) == nil {
		err = s.putRecords(ctx, b, ms, put, now)
	}
	return err
}

// conclude completes a successful write, and sets the end of the batch. A duplicate waits for its original, which may
// still lack its sync or its replicas.
func (s *Store) conclude(b *appendBatch, first *message.Message) error {
	if b.keys.Duplicates == 0 { // duplicates prove nothing about space
		s.health.RecordAppend(int64(len(b.buf)), nil)
	} else if !b.buffered { // an asynchronous append may have buffered the originals
		if err := s.appender.Publish(); err != nil {
			return appendError(first, err)
		}
	}
	b.end = 0
	for i, q := range b.queues {
		if original, isDuplicate := b.keys.Original(i); isDuplicate {
			b.end = max(b.end, s.endOfOriginal(original))
			continue
		}
		b.end = max(b.end, b.records[i].End())
		if q != nil {
			q.SetExists()
		}
	}
	return nil
}

// concludeFailure returns the error of a failed write, and reports it to the health monitor if it may affect others.
func (s *Store) concludeFailure(b *appendBatch, first *message.Message, err error) error {
	if errors.Is(err, ErrConflict) {
		return b.conflict(first)
	}
	if b.refusal != nil || errors.Is(err, errOriginalUnread) { // the batch has not reached the appender
		return err
	}
	if !errors.Is(err, reserve.ErrNoInodes) { // without inodes, other queues still have space
		s.health.RecordAppend(int64(len(b.buf)), err)
	}
	return appendError(first, err)
}

// appendError describes an error of the appender for a batch that begins with a message.
func appendError(first *message.Message, err error) error {
	if errors.Is(err, commitlog.ErrTooLarge) {
		err = fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return fmt.Errorf("append to %s/%d: %w", first.Topic, first.QueueID, mapfile.Explained(err))
}

// putFunc is Append or Buffer of the appender.
type putFunc func(*commitlog.Appender, []commitlog.Record, int64) error

// refusing returns a putFunc that fails.
func refusing(err error) putFunc {
	return func(*commitlog.Appender, []commitlog.Record, int64) error { return err }
}

// putRecords passes the records of a batch to the appender. Their queues may have been deleted, and removed from the
// table, since they were looked up.
func (s *Store) putRecords(
	ctx context.Context, b *appendBatch, ms []*message.Message, put putFunc, now int64,
) (err error) {
	for {
		if b.keys.HasKeys() {
			err = s.putUnique(b, ms, put, now)
		} else {
			err = put(s.appender, b.records, now)
		}
		if err == nil || !errors.Is(err, generation.ErrRemoved) {
			return err
		}
		for i, q := range b.queues {
			if q == nil {
				continue
			}
			b.queues[i], err = s.writable(ctx, q.Topic(), q.ID())
			if err != nil {
				return err
			}
			b.records[i].Queue = b.queues[i].Next()
		}
	}
}

// encode adds the record of an admitted message to a batch.
func (s *Store) encode(ctx context.Context, b *appendBatch, m *message.Message, now int64) error {
	if b.rule().IgnoresMaxBody {
		m = work.Fit(m, s.options.RecordCRC)
	}
	given := *m
	if given.BornTimestamp == 0 {
		given.BornTimestamp = now
	}
	if !given.BornHost.IsValid() {
		given.BornHost = s.options.StoreHost
	}
	from := len(b.buf)
	b.buf = message.AppendRecord(b.buf, &given, s.options.StoreHost, s.options.RecordCRC)
	if size := int64(len(b.buf) - from); size+framing.BlankSize > s.log.SegmentSize() {
		return fmt.Errorf("%w: record has %d bytes, segments have %d", ErrInvalid, size, s.log.SegmentSize())
	}
	if s.window != nil {
		s.window.Prepare(&b.keys, b.buf[from:])
	}
	var q *consumequeue.Queue
	if isQueued(m) {
		var err error
		if q, err = s.queueOf(ctx, b, m); err != nil {
			return err
		}
	}
	b.ends = append(b.ends, len(b.buf))
	b.queues = append(b.queues, q)
	return nil
}

// isQueued reports whether a message gets an entry in its queue.
func isQueued(m *message.Message) bool {
	t := m.SysFlag & message.SysFlagTransactionMask
	return t == 0 || t == message.SysFlagCommit
}

// queueOf returns the writable queue of the next message of a batch. Most often that is the queue of the last one.
func (s *Store) queueOf(ctx context.Context, b *appendBatch, m *message.Message) (*consumequeue.Queue, error) {
	if n := len(b.queues); n > 0 {
		if q := b.queues[n-1]; q != nil && q.ID() == m.QueueID && q.Topic() == m.Topic {
			return q, nil
		}
	}
	return s.writable(ctx, m.Topic, m.QueueID)
}

// writable returns a queue whose next offset is known.
func (s *Store) writable(ctx context.Context, topic string, id int32) (*consumequeue.Queue, error) {
	q := s.queues.Get(topic, id)
	if q == nil {
		q = s.dispatch.EnsureQueue(topic, id)
	}
	if q.Next() != nil {
		return q, nil
	}
	// The end is stable: the queue gets no messages before its next offset is set.
	end, err := s.appendOffset(ctx, q)
	if err != nil {
		s.dispatch.ForgetUnused(q)
		return nil, fmt.Errorf("append to %s/%d: %w", topic, id, err)
	}
	s.appender.Lock()
	defer s.appender.Unlock()
	if q.Next() == nil {
		q.SetNext(end)
	}
	return q, nil
}

// appendOffset returns the end of a queue for its first append. It updates the queue's condition AppendBlocked.
func (s *Store) appendOffset(ctx context.Context, q *consumequeue.Queue) (int64, error) {
	dir := consumequeue.Dir(s.paths.ConsumeQueue(), q.Topic(), q.ID())
	_, end, err := q.Bounds(ctx)
	switch {
	case err == nil:
		s.health.Unblock(dir)
	case !s.closed.Load() && !mapfile.AtLimit(err):
		s.health.Block(dir, err, func() error {
			return s.whileOpen(func() error {
				_, _, err := q.Bounds(context.Background())
				return err
			})
		})
	}
	return end, err
}
