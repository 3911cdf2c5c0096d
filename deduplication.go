package warmlog

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/internal/store/dedup"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
)

// Deduplication makes retries of appends safe. Within a window, a second append of the same unique key to a topic
// writes nothing. It returns the place of the first message with [Appended].Duplicate, once that message is as durable
// and replicated as the caller asks. Only the keys are compared. The zero value is off, and costs nothing.
//
// The unique key is message.Message.UniqueKey, or the property UNIQ_KEY. It is taken while the log has its message:
// after a crash or fail-over that has lost the message, or a deletion of its queue, the key is free again. Give all
// nodes of a group the same settings. [PutOptions].UniqueKey gives one key to a whole batch.
//
// Some messages repeat a key on purpose, and are never duplicates: deliveries of timers and delay levels, commits and
// rollbacks of transactions, dead letters of groups, messages with ReconsumeTimes above 0, messages for topics that
// begin with %RETRY% or %DLQ%, and those of [Replica.Submit] and of Forward and Complete in package group. For results
// that have the key of their input, see [PutOptions].Commit.
//
// In the store of package broker, a message from one of RocketMQ's clients is a duplicate only if it has the same body.
// The store recognizes those messages by their property CLUSTER. For others that you append to it, only keys are
// compared.
//
// A key belongs to the topic, so the first message may be in another queue than its duplicate. A trim does not free a
// key: a consumer may trim a message while its producer still retries. A record that is corrupt when the store opens
// has no key until it is repaired from a replica. Keys are known only to one store and its slaves, so a retry at
// another broker group is stored again.
type Deduplication struct {
	// Window is the time for which a key is remembered, by Options.Clock. Make it longer than producers retry. Open
	// reads the part of the log that lies within it. 0: off.
	//
	// Open needs the records to find the keys again. So a segment within the window stays although all its messages
	// were trimmed or deleted, even on a full disk. The store remembers the window, so this also holds while a tool
	// opens it without the option. The limits of [Retention] delete such a segment all the same.
	//
	// A slave notes the keys as it copies them, so a promotion reads nothing. The clocks of the nodes need not agree: a
	// slave dates the newest copied message by its arrival, and earlier ones by their distance to that one. A key can
	// stay taken for longer than the window at a slave whose clock is behind, or that has copied it late. If a node's
	// own clock is set forward, the step counts as time that has passed.
	Window time.Duration
	// MaxBytes limits the memory of the window, from 64 KiB to 16 GiB. A key takes 64 bytes, whatever its length. An
	// eighth of MaxBytes is allocated at once, and the rest as needed. If it is too little, the oldest keys are
	// forgotten early: see [DeduplicationShortened]. 0: 256 MiB, for 4 million keys.
	MaxBytes int64
}

const (
	minWindowBytes     = 64 << 10
	defaultWindowBytes = 256 << 20
	maxWindowBytes     = 16 << 30
)

// validate returns an error if a field is invalid.
func (d Deduplication) validate() error {
	switch {
	case d.Window != 0 && d.Window < time.Millisecond:
		return fmt.Errorf("Options.Deduplication.Window is %v, must be 0 or at least 1ms", d.Window)
	case d.MaxBytes != 0 && (d.MaxBytes < minWindowBytes || d.MaxBytes > maxWindowBytes):
		return fmt.Errorf("Options.Deduplication.MaxBytes is %d, must be 64 KiB to 16 GiB", d.MaxBytes)
	}
	return nil
}

// DeduplicationStats describe the window of [Deduplication].
type DeduplicationStats struct {
	Keys       int   // that are remembered
	Duplicates int64 // messages that were left out since Open
	// Window is the time for which all keys are known: Deduplication.Window, unless [DeduplicationShortened] is set.
	Window time.Duration
}

// openWindow reads the unique keys of the newest records, unless deduplication is off.
func (s *Store) openWindow(ctx context.Context) error {
	o := s.options.Deduplication
	if o.Window == 0 {
		return nil
	}
	s.window = dedup.New(dedup.Options{
		Log: s.log, Timeline: s.timeline, Span: o.Window, MaxBytes: cmp.Or(o.MaxBytes, defaultWindowBytes),
		ClientMark: parts.SetupOf(&s.options).ClientMark,
		IsWaiting: func(topic []byte) bool {
			return string(topic) == JournalTopic || string(topic) == message.ScheduleTopic || string(topic) == halfTopic
		},
		IsDeleted: func(topic []byte, queue int32, physical int64) bool {
			deleted := s.tombstones.Written()
			return deleted.IsDeleted(topic, queue, physical) || deleted.IsDeleted(topic, AllQueues, physical)
		},
	})
	end := s.appender.Written()
	return s.window.Load(ctx, s.bulkRecords(), end, func(bytes int64) {
		s.options.Events.Progress(Progress{"reading unique keys", bytes, end - s.log.Min()})
	})
}

// putUnique passes the records of a batch to the appender, without its duplicates.
func (s *Store) putUnique(b *appendBatch, ms []*message.Message, put putFunc, now int64) error {
	review := func() error { return s.reviewDuplicates(b, ms) }
	if b.inherited != nil {
		b.keys.Keeps = b.inherited.keeps
	}
	return s.window.Append(&b.keys, b.records, b.submitted, now, review, func(records []commitlog.Record) error {
		return put(s.appender, records, now)
	})
}

// reviewDuplicates applies the options of Put to a batch with duplicates, before anything is written. It is the one
// place where keys and the expected end meet. The caller holds the lock of the window.
func (s *Store) reviewDuplicates(b *appendBatch, ms []*message.Message) error {
	if b.commit != nil {
		ms = ms[:len(ms)-1] // the record of the commit is written beside duplicates, too
	}
	if b.commit != nil && b.key == nil && b.expected == nil && b.inherited == nil {
		return errInputUnread
	}
	if b.key != nil {
		if err := b.key.leaveOut(&b.keys, len(ms)); err != nil {
			return err
		}
	}
	if b.expected == nil || b.isRetryAt(b.expected.End, ms) {
		return nil
	}
	return s.refuseTakenKey(b)
}

// endOfOriginal returns the physical offset for which the append of a duplicate waits. The end of the original is not
// enough: a crash that takes the rest of its batch takes it, too. The high watermark and the end of the log never lie
// within a batch.
func (s *Store) endOfOriginal(p dedup.Place) int64 {
	if visible := s.log.Max(); p.End() <= visible {
		return visible
	}
	return s.appender.End()
}

// findDuplicate is parts.Parts.FindDuplicate.
func (s *Store) findDuplicate(m *message.Message) *parts.Duplicate {
	if s.window == nil {
		return nil
	}
	original, found := s.window.Find(*m, s.Now().UnixMilli())
	if !found {
		return nil
	}
	end, r := s.endOfOriginal(original), s.replicas.Load()
	return &parts.Duplicate{Original: original, Wait: func(ctx context.Context) (int, error) {
		s.window.CountDuplicate()
		if err := s.appender.Publish(); err != nil {
			return 0, err
		}
		return s.commitAll(ctx, end, r, StoreDefault)
	}}
}

// reviewWindow frees the memory of expired keys, and updates the condition DeduplicationShortened. It returns nil if
// deduplication is off.
func (s *Store) reviewWindow() *DeduplicationStats {
	if s.window == nil {
		return nil
	}
	status := s.window.Status(s.Now().UnixMilli())
	s.health.Update(health.DeduplicationShortened, "", status.Shortened)
	return &DeduplicationStats{Keys: status.Keys, Duplicates: status.Duplicates, Window: status.Span}
}
