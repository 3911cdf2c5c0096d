package warmlog

import (
	"context"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
)

// A node can forward a call to its master, which may fail before it has answered. The node then asks the next master,
// and that one must know whether the call has taken effect. So the records of a call name it, and the master searches
// its log. That needs no memory for each call, and no window of time: see package internal/node/calls.

// forwarded hides the call in [PutOptions].
type forwarded = parts.CallAccess

// markCall names the call of a batch in the record of its next message, which begins at an index of the buffer.
//
// The name in the first record is enough, unless that record may be left out as a duplicate. So each record after one
// with a key has the name, too. A record of the journal never has it, because a replay would take it for one of another
// program: see work.IsJournalRecord.
func (b *appendBatch) markCall(m *message.Message, from int) error {
	index := len(b.ends)
	followsKey := index > 0 && b.keys.HasKeys() && b.keys.HasKey(index-1)
	if isOfJournal := m.Topic == JournalTopic && m.QueueID == 0; isOfJournal || b.isMarked && !followsKey {
		return nil
	}
	b.isMarked = true
	var value [work.MaxCallBytes]byte
	var ok bool
	if b.buf, ok = framing.AddCall(b.buf, from, b.call.AppendTo(value[:0], index)); !ok {
		const format = "%w: a forwarded message must leave %d of the %d bytes of its headers and properties free"
		return fmt.Errorf(format, ErrInvalid, len(framing.PropCall)+2+work.MaxCallBytes, message.MaxProperties)
	}
	return nil
}

// FindCalls implements [parts.Calls].
func (s inner) FindCalls(ctx context.Context, session uint64, from int64) (map[uint64][]parts.CallRecord, error) {
	end := s.appender.End()
	if from < s.log.Min() {
		return nil, fmt.Errorf("%w: the log begins after %d", ErrGone, from)
	}
	if err := s.writeUpTo(ctx, end); err != nil {
		return nil, err
	}
	found := map[uint64][]parts.CallRecord{}
	var call work.Call // of the present batch
	var index int
	add := func(v *message.View, physical int64) error {
		if value := v.Property(framing.PropCall); value != nil {
			call, index = work.ParseCall(value)
		}
		if call.Session == session {
			record := parts.CallRecord{Index: index, Appended: parts.Appended(placeOf(v, physical))}
			found[call.Number] = append(found[call.Number], record)
		}
		if index++; !v.BatchContinues() {
			call = work.Call{}
		}
		return nil
	}
	fail := func(corruption *message.CorruptionError, _, _ int64) error { return corruption }
	err := s.records.ReadWith(ctx, s.log.Scan(min(from, end), end, true), end, add, fail)
	return found, s.explained(err)
}

// Burst implements [parts.Calls].
func (s inner) Burst() (end func()) { return s.acks.Burst() }

// writeUpTo makes the files have the log up to a physical offset. A Flushed store has to sync it for that.
func (s *Store) writeUpTo(ctx context.Context, end int64) error {
	if err := s.appender.Publish(); err != nil || s.appender.Written() >= end {
		return err
	}
	return s.appender.Commit(ctx, end)
}

func placeOf(v *message.View, physical int64) Appended {
	return Appended{
		QueueOffset: v.QueueOffset(), PhysicalOffset: physical, Size: v.Size(), StoreTimestamp: v.StoreTimestamp(),
		QueueID: v.QueueID(),
	}
}
