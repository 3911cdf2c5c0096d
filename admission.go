package warmlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/headers"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// admission selects the limits that apply to an append.
type admission struct {
	class     work.Class
	submitted bool             // by inner.Submit
	commit    *message.Message // the record of PutOptions.Commit, or nil
	inherited inheritedKeys    // of the results of that commit; nil until they have duplicates
	term      int64            // in which that commit was checked
	deleted   func([]Deletion) // if not nil, gets the tombstones of each deletion record, under the appender's lock
	drains    bool             // see retryWithInput
	ended     error            // of admitContext
	refusal   error            // why the batch must write nothing, so that only duplicates succeed: see tryWrite
}

func (a *admission) rule() *work.Rule { return a.class.Origin.Rule() }

// admit returns an error if the store takes no append now. It sets the replicas of the batch.
// With mayBeDuplicate it does not refuse for the use of the disk yet, because a duplicate needs no space.
func (s *Store) admit(ctx context.Context, b *appendBatch, mayBeDuplicate bool) error {
	b.refusal = nil
	// The wait comes first, because its end can outdate the other checks. Writes that may exceed a limit of the disk
	// finish work or free space, so they do not wait here either.
	if !b.rule().IgnoresRefuseAbove && s.Role() == getmessage.Master {
		if err := s.health.Backlog().AwaitRoom(ctx); err != nil {
			return err
		}
	}
	if s.stopping.Load() && b.class.Origin != work.Saving {
		return ErrClosed
	}
	b.replicas = s.replicas.Load()
	if b.replicas != nil {
		err := b.replicas.admit()
		if err != nil && errors.Is(err, parts.ErrFullSlave) {
			s.work.NoteFullSlave()
		}
		if err != nil && (!b.class.ReplicasOptional || !errors.Is(err, parts.ErrTooFew)) {
			return err
		}
	}
	if s.Role() != getmessage.Master {
		return parts.Of(s).RefuseAsSlave(fmt.Errorf("%w: the store is a slave", ErrRole))
	}
	if b.commit != nil && b.term != s.term() {
		return fmt.Errorf("%w: the role has changed", ErrRole)
	}
	if err := s.health.Failure(); err != nil {
		return err
	}
	if err := s.health.CheckWritable(); err != nil && !b.rule().IgnoresRefuseAbove {
		if !mayBeDuplicate || !errors.Is(err, ErrNoSpace) {
			return err
		}
		b.refusal = err
		return nil
	}
	b.refusal = b.ended
	return s.busy()
}

// recordSlack is more than a record usually has beyond its minRecordSize, such as the names of its properties.
const recordSlack = 128

// minRecordSize returns a size in bytes that the record of a message has at least.
func minRecordSize(m *message.Message) int {
	size := framing.MinSize + len(m.Body) + len(m.Topic) + len(m.Keys) + len(m.Tags) + len(m.UniqueKey)
	if len(m.Headers) > 0 {
		size += headers.Size(m.Headers)
	}
	for _, p := range m.Properties {
		if p.Name != headers.Property { // Headers may replace it
			size += len(p.Name) + len(p.Value) + 1
		}
	}
	return size
}

// admitMessages returns an error if a message is invalid or forbidden, or if a segment cannot hold all of them. It
// comes before the first byte is copied, because a small input can name one large body many times. bytes is the size
// that the records have at least.
func (s *Store) admitMessages(b *appendBatch, ms []*message.Message) (bytes int, _ error) {
	segment := s.log.SegmentSize()
	for i, m := range ms {
		if b.rule().IgnoresMaxBody && m != nil {
			m = work.Fit(m, s.options.RecordCRC)
		}
		if err := m.Validate(s.options.RecordCRC); err != nil {
			return 0, err
		}
		if err := s.admitMessage(b, m); err != nil {
			return 0, err
		}
		size := minRecordSize(m)
		switch bytes += size; {
		case int64(size)+framing.BlankSize > segment:
			return 0, fmt.Errorf("%w: record has %d bytes, segments have %d", ErrInvalid, size, segment)
		case int64(bytes)+framing.BlankSize > segment:
			const format = "%w: %d bytes in %d records, segments of %d"
			return 0, appendError(ms[0], fmt.Errorf(format, commitlog.ErrTooLarge, bytes, i+1, segment))
		}
	}
	return bytes, nil
}

// admitMessage returns an error if the store forbids a valid message.
func (s *Store) admitMessage(b *appendBatch, m *message.Message) error {
	// A record in the queue of attachments has no effect unless the journal names it.
	if m.Topic == JournalTopic && m.QueueID != work.BodyQueue && !b.submitted && m != b.commit {
		return fmt.Errorf("%w: topic %s is reserved", ErrInvalid, JournalTopic)
	}
	if m.UniqueKey != "" && s.window == nil {
		return fmt.Errorf("%w: UniqueKey needs Options.Deduplication", ErrInvalid)
	}
	mayNameQueue := m.QueueID > 0 || len(m.Properties) > 0 // every topic has queue 0
	if isAccepted := b.rule().IgnoresMaxBody; mayNameQueue && s.catalog != nil && !isAccepted {
		if err := s.admitQueue(m); err != nil {
			return err
		}
	}
	n := len(m.Body)
	if n <= s.options.MaxBody {
		return nil
	}
	isOwnRecord := m.Topic == JournalTopic && b.rule().IgnoresRefuseAbove
	if isOwnRecord || b.rule().IgnoresMaxBody {
		return nil
	}
	return fmt.Errorf("%w: body has %d bytes, limit %d: see Options.MaxBody", ErrInvalid, n, s.options.MaxBody)
}

// admitQueue returns an error if a producer's message is for a queue that its topic must not have. A message that will
// wait is checked now, because its delivery cannot be refused. Retries and dead letters of a broker's groups have the
// queues that their consumers choose.
func (s *Store) admitQueue(m *message.Message) error {
	to := consumequeue.Named{Topic: m.Topic, ID: m.QueueID}
	if len(m.Properties) > 0 && trim.IsSystemTopic(m.Topic) {
		to = work.DestinationOf(m)
	}
	if to.ID <= 0 || work.IsRetryOrDeadLetter(to.Topic) {
		return nil
	}
	return s.catalog.CheckQueue(to.Topic, to.ID)
}

// admitBytes returns how much of the reserve the encoded messages may take, or an error if they need disk space that
// is set aside.
func (s *Store) admitBytes(ctx context.Context, b *appendBatch, ms []*message.Message) (reserve.Access, error) {
	if b.refusal != nil {
		return reserve.None, b.refusal
	}
	access, err := s.work.Admit(ctx, &work.Append{
		Origin: b.class.Origin, Messages: ms, Bytes: int64(len(b.buf)),
		HasInput: b.class.Input != nil, Drains: b.drains,
	})
	if err != nil {
		return access, fmt.Errorf("append to %s/%d: %w", ms[0].Topic, ms[0].QueueID, err)
	}
	return access, nil
}

// heldReserve is the part of a segment that a delayed message or half message leaves for the records that accompany
// its delivery, in bytes.
const heldReserve = 1024

// admitHeld returns an error if a new, encoded message waits for a delivery that would not fit into a segment.
func (s *Store) admitHeld(b *appendBatch, ms []*message.Message) error {
	limit := int(s.log.SegmentSize()) - heldReserve
	if len(b.buf) <= limit || b.class.Origin != work.New {
		return nil
	}
	from := 0
	for i, end := range b.ends {
		if end-from > limit && s.work.IsHeld(ms[i].Topic) {
			return fmt.Errorf("%w: a waiting record has %d bytes, segments allow %d", ErrInvalid, end-from, limit)
		}
		from = end
	}
	return nil
}

// admitKeys returns an error if the key index would take disk space that is set aside for accepted work.
func (s *Store) admitKeys(bytes int64) error {
	if s.work == nil { // during recovery
		return work.AdmitKeysOfRecovery(s.paths, bytes)
	}
	return s.work.AdmitKeys(bytes)
}

// busy returns ErrBusy if too many bytes are unsynced. From a quarter of that on, it requests a sync.
func (s *Store) busy() error {
	limit := s.options.MaxUnsynced
	if limit == 0 {
		return nil
	}
	a := s.appender
	unsynced := a.End() - a.Durable()
	if unsynced > limit/4 {
		s.checkpoints.RequestSync()
	}
	if unsynced > limit {
		return fmt.Errorf("%w: %d, limit %d", ErrBusy, unsynced, limit)
	}
	return nil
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
	if r := s.replicas.Load(); r.waits() && r.areNeeded != nil && r.areNeeded() {
		return ctx, err
	}
	return context.WithoutCancel(ctx), nil
}
