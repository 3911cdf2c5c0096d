package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/message"
)

// Durability is the kind of failure that a message survives once its append has returned.
type Durability uint8

const (
	// StoreDefault is the durability of the store: Options.Durability.
	StoreDefault Durability = iota
	// Written: the message survives a crash of the process. Consumers see it at once. A power cut can lose
	// the newest messages, including some that consumers have seen. New messages then reuse their offsets. A
	// consumer that is ahead of the queue gets getmessage.OffsetOverflowBadly until the queue has grown past
	// its offset.
	Written
	// Flushed: the message survives a power cut. In a store with this durability, consumers see a message
	// only after it is on disk.
	Flushed
)

// Appended is the place of an appended message.
type Appended struct {
	QueueOffset    int64
	PhysicalOffset int64
	Size           int32 // bytes of the record
	StoreTimestamp int64 // ms since 1970
	// Replicas is the number of other stores that had the message when its append returned. It is 0 unless
	// appends wait for replicas: see [Replica.SetReplicas].
	Replicas int
}

// Append appends a message, and returns once it has the store's durability.
//
// A retry after an error can store the message twice in two cases:
//
//   - After [ErrFailed] the message may be in the log, even without a place: its sync can fail after the write.
//   - If another error comes with a place, whose Size is not 0, the message is in the log, and can still become
//     durable and visible. Only the wait has failed: ctx has ended, or too few replicas have confirmed the message.
//
// After all other errors, such as [ErrInvalid], [ErrNoSpace], [ErrBusy], [ErrRole] and [ErrClosed], nothing was
// written, and no offset is used up. docs/durability.md has a table of the errors.
func (s *Store) Append(ctx context.Context, m *message.Message) (Appended, error) {
	return s.AppendWith(ctx, m, StoreDefault)
}

// AppendWith is [Store.Append] with a durability for this message. In a Flushed store all messages are
// flushed.
func (s *Store) AppendWith(ctx context.Context, m *message.Message, d Durability) (Appended, error) {
	b := batches.Get().(*appendBatch)
	defer b.giveBack()
	err := s.submit(ctx, b, d, nil, m)
	if err != nil {
		return Appended{}, err
	}
	at := b.result(0)
	at.Replicas, err = s.commitAll(ctx, b.end(), b.replicas, d)
	return at, err
}

// AppendAll appends messages one after the other, and returns once all are durable. Together they must be smaller
// than a segment. The errors are those of [Store.Append]: if one message is refused, none is appended.
//
// The batch is atomic, also across queues. Readers see all of its messages or none, and a crash, a power cut, a
// fail-over or [ErrFailed] keeps all or none. docs/durability.md has the limits, such as nodes of earlier releases.
func (s *Store) AppendAll(ctx context.Context, ms []*message.Message, d Durability) ([]Appended, error) {
	b := batches.Get().(*appendBatch)
	defer b.giveBack()
	if err := s.submit(ctx, b, d, nil, ms...); err != nil || len(ms) == 0 {
		return nil, err
	}
	all := make([]Appended, len(ms))
	for i := range all {
		all[i] = b.result(i)
	}
	held, err := s.commitAll(ctx, b.end(), b.replicas, d)
	for i := range all {
		all[i].Replicas = held
	}
	return all, err
}

// AppendAsync appends a message, and calls done once it is durable, or with an error. It does not wait for
// the disk, so that a producer can have up to 64 MiB of messages in flight.
//
// If the message is refused, done is called before AppendAsync returns. Otherwise goroutines of the store call it, in
// the order of the appends: messages that arrive in quick succession share one write. done must not block, and can be
// nil. Its errors are those of [Store.Append]. The caller may reuse m at once.
func (s *Store) AppendAsync(m *message.Message, d Durability, done func(Appended, error)) {
	if done == nil {
		done = func(Appended, error) {}
	}
	b := batches.Get().(*appendBatch)
	defer b.giveBack()
	many := false
	err := s.submit(context.Background(), b, d, func() { // within submit, so that Close waits for it
		many = s.acks.add(ack{b.end(), s.flushes(d), b.replicas, b.result(0), done})
	}, m)
	switch {
	case err != nil:
		done(Appended{}, err)
	case many: // commitAll delays the producer; done reports its error
		_, _ = s.commitAll(context.Background(), b.end(), b.replicas, d)
	}
}

// appendBatch holds the messages of one append.
type appendBatch struct {
	buf     []byte // encoded records
	ends    []int  // end of each record in buf
	records []commitlog.Record
	queues  []*consumequeue.Queue
	// replicas have admitted the messages. nil: appends wait for no other store.
	replicas *replicas
	admission
}

var batches = sync.Pool{New: func() any { return new(appendBatch) }}

// maxPooled is the largest buffer that is reused, in bytes.
const maxPooled = 1 << 20

func (b *appendBatch) giveBack() {
	if cap(b.buf) > maxPooled || cap(b.records) > maxPooled/64 {
		return
	}
	b.admission = admission{}
	clear(b.records)
	clear(b.queues)
	b.buf, b.ends, b.records, b.queues, b.replicas = b.buf[:0], b.ends[:0], b.records[:0], b.queues[:0], nil
	batches.Put(b)
}

func (b *appendBatch) result(i int) Appended {
	p := &b.records[i]
	return Appended{QueueOffset: p.QueueOffset, PhysicalOffset: p.Offset, Size: int32(len(p.Data)), StoreTimestamp: p.StoreTime}
}

// end returns the physical offset after the last record.
func (b *appendBatch) end() int64 { return b.records[len(b.records)-1].End() }

// submit writes messages to the log, or buffers them and calls then if that is not nil. Close waits for both.
func (s *Store) submit(ctx context.Context, b *appendBatch, d Durability, then func(), ms ...*message.Message) error {
	if d > Flushed {
		return fmt.Errorf("%w: durability is %d", ErrInvalid, d)
	}
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave() // deferred, because Options.Clock may panic
	err := s.write(ctx, b, then != nil, ms...)
	if err == nil && then != nil {
		then()
	}
	return err
}

// write writes messages to the log. The caller has entered the gate.
func (s *Store) write(ctx context.Context, b *appendBatch, buffered bool, ms ...*message.Message) error {
	err := s.tryWrite(ctx, b, buffered, ms)
	if err != nil {
		s.dispatch.ForgetUnused(b.queues...)
	}
	return err
}

// tryWrite is write, but leaves the new queues of refused messages in the table.
func (s *Store) tryWrite(ctx context.Context, b *appendBatch, buffered bool, ms []*message.Message) error {
	if err := s.admit(b); err != nil || len(ms) == 0 {
		return err
	}
	now := s.options.Clock().UnixMilli()
	for _, m := range ms {
		if err := s.encode(ctx, b, m, now); err != nil {
			return mapfile.Explained(err)
		}
	}
	if err := s.admitBytes(ctx, b, ms); err != nil {
		return err
	}
	from := 0
	for i, q := range b.queues { // the buffer does not move any more
		p := commitlog.Record{Data: b.buf[from:b.ends[i]], UsesHeadroom: b.priority == Compacting, Continues: true}
		if q != nil {
			p.Queue = q.Next()
		}
		b.records, from = append(b.records, p), b.ends[i]
	}
	put := (*commitlog.Appender).Append
	if buffered {
		put = (*commitlog.Appender).Buffer
	}
	err := s.putRecords(ctx, b, put, now)
	// Full segments stay open until they are synced. At the limit of open files, sync them and try again.
	if err != nil && mapfile.AtLimit(err) && s.appender.Commit(ctx, s.appender.End()) == nil {
		err = s.putRecords(ctx, b, put, now)
	}
	if err == nil || !errors.Is(err, reserve.ErrNoInodes) { // other queues still have space
		s.health.RecordAppend(int64(len(b.buf)), err)
	}
	if err != nil {
		if errors.Is(err, commitlog.ErrTooLarge) {
			err = fmt.Errorf("%w: %w", ErrInvalid, err)
		}
		return fmt.Errorf("append to %s/%d: %w", ms[0].Topic, ms[0].QueueID, mapfile.Explained(err))
	}
	for _, q := range b.queues {
		if q != nil {
			q.SetExists()
		}
	}
	return nil
}

// encode adds the record of a message to a batch.
func (s *Store) encode(ctx context.Context, b *appendBatch, m *message.Message, now int64) error {
	if err := m.Validate(s.options.RecordCRC); err != nil {
		return err
	}
	if err := s.admitMessage(b, m); err != nil {
		return err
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
	if size := int64(len(b.buf) - from); size+message.BlankSize > s.log.SegmentSize() {
		return fmt.Errorf("%w: record has %d bytes, segments have %d", ErrInvalid, size, s.log.SegmentSize())
	}
	var q *consumequeue.Queue
	if t := m.SysFlag & message.SysFlagTransactionMask; t == 0 || t == message.SysFlagCommit {
		var err error
		if q, err = s.writable(ctx, m.Topic, m.QueueID); err != nil {
			return err
		}
	}
	b.ends = append(b.ends, len(b.buf))
	b.queues = append(b.queues, q)
	return nil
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

// commitAll waits until the log is durable up to a physical offset, and enough replicas have it.
func (s *Store) commitAll(ctx context.Context, end int64, r *replicas, d Durability) (held int, err error) {
	if err := s.commit(ctx, end, d); err != nil || !r.waits() {
		return 0, err
	}
	return r.held(ctx, end)
}

// ack is an asynchronous append that is not complete.
type ack struct {
	end      int64
	flush    bool // it waits for a sync
	replicas *replicas
	at       Appended
	done     func(Appended, error)
}

// acks completes asynchronous appends once they are durable and enough replicas have them.
//
// It works in batches: one commit and one wait for replicas serve all appends that arrived during the
// previous batch. A batch waits for the previous one for maxBatchDelay at most. Otherwise a silent follower
// would delay appends by up to twice the timeout.
type acks struct {
	mu      sync.Mutex
	waiting []ack // in order of arrival; guarded by mu
	spare   []ack // the empty slice of a completed batch; guarded by mu
	bytes   int64 // of all incomplete appends; guarded by mu
	wake    chan struct{}

	// last is closed when all batches so far are complete; nil before the first. Used by run, and by Close
	// after run has returned.
	last chan struct{}
}

const (
	// maxWaiting bounds the bytes of incomplete appends.
	maxWaiting = 64 << 20
	// maxBatchDelay limits the wait for the previous batch. With a silent follower and the default timeout,
	// up to 300 batches wait at the same time.
	maxBatchDelay = 10 * time.Millisecond
)

// add adds an append. It returns true if the producer has to wait, because too many bytes are in flight.
func (a *acks) add(one ack) (many bool) {
	a.mu.Lock()
	a.waiting = append(a.waiting, one)
	a.bytes += int64(one.at.Size)
	many = a.bytes > maxWaiting
	first := len(a.waiting) == 1
	a.mu.Unlock()
	if first {
		select {
		case a.wake <- struct{}{}:
		default:
		}
	}
	return many
}

// run completes appends until ctx ends.
func (a *acks) run(ctx context.Context, s *Store) {
	delay := time.NewTimer(maxBatchDelay)
	defer delay.Stop()
	for {
		select {
		case <-a.wake:
		case <-ctx.Done():
			a.drain(s)
			return
		}
		a.begin(s)
		delay.Reset(maxBatchDelay)
		select {
		case <-a.last:
		case <-delay.C:
		}
	}
}

// drain completes all appends that wait.
func (a *acks) drain(s *Store) {
	a.begin(s)
	if a.last != nil {
		<-a.last
	}
}

// begin starts a batch with all appends that wait. Appends with different replicas get batches of their own.
func (a *acks) begin(s *Store) {
	a.mu.Lock()
	waiting := a.waiting
	a.waiting, a.spare = a.spare, nil
	a.mu.Unlock()
	for len(waiting) > 0 {
		n := 1
		for n < len(waiting) && waiting[n].replicas == waiting[0].replicas {
			n++
		}
		batch, before, done := waiting[:n], a.last, make(chan struct{})
		a.last, waiting = done, waiting[n:]
		reuse := len(waiting) == 0 && cap(batch) <= maxPooled/64
		go func() {
			defer close(done)
			if a.complete(s, batch, before); reuse {
				clear(batch)
				a.mu.Lock()
				defer a.mu.Unlock()
				a.spare = batch[:0]
			}
		}()
	}
}

// complete waits until a batch is durable and its replicas have it. Once before is closed, it calls the
// callbacks in order of arrival, which can differ from the order in the log.
func (a *acks) complete(s *Store, batch []ack, before <-chan struct{}) {
	end, flush, bytes := int64(0), int64(0), int64(0)
	for _, one := range batch {
		end, bytes = max(end, one.end), bytes+int64(one.at.Size)
		if one.flush {
			flush = max(flush, one.end)
		}
	}
	r := batch[0].replicas
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var held int
	var late error
	var waited sync.WaitGroup
	if r.waits() { // in parallel with the sync, because the timeout began with the append
		waited.Go(func() { held, late = r.held(ctx, end) })
	}
	failed := cmp.Or(s.appender.Publish(), s.appender.Commit(context.Background(), flush))
	if failed != nil {
		cancel()
	}
	waited.Wait()
	if before != nil {
		<-before
	}
	if late != nil { // the others would get the same error
		ctx, cancel = context.WithTimeout(ctx, 0)
		defer cancel()
	}
	a.mu.Lock()
	a.bytes -= bytes
	a.mu.Unlock()
	for _, one := range batch {
		err := failed
		switch {
		case err != nil || !r.waits():
		case one.end == end && (late != nil || flush == 0): // a replica can become necessary during a sync
			one.at.Replicas, err = held, late
		default:
			one.at.Replicas, err = r.held(ctx, one.end)
		}
		one.done(one.at, err)
	}
}

// flushes reports whether an append has to be synced.
func (s *Store) flushes(d Durability) bool { return d == Flushed || s.options.Durability == Flushed }
