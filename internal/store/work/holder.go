package work

import (
	"context"
	"fmt"
	"math"
	"slices"
)

// Nothing is the physical offset of a holder that needs no record.
const Nothing = math.MaxInt64

// Holder has accepted work in the messages of a topic outside of the journal, such as delay levels. The keep point of
// the journal covers those messages, so that slaves and reopened stores keep them, too.
//
// Oldest and Release are called by the master's retention, without the lock of the journal. They pass class on to
// their writes, which may need the headroom of a full disk.
type Holder interface {
	// Topic returns the topic in which the work waits.
	Topic() string
	// Oldest returns the physical offset of the oldest record that the holder needs, or [Nothing]. After an error,
	// no segment is deleted.
	Oldest(ctx context.Context, class Class) (int64, error)
	// Release appends the work below a physical offset again, with writes to the journal.
	Release(ctx context.Context, class Class, below int64) error
	// Claims returns the work that is not done. It must not block.
	Claims() []Claim
}

// Claim is unfinished work in a queue of a holder's topic. The ledger sets aside the disk space to append each of its
// messages again, with [HeldRecords] records of the journal.
type Claim struct {
	QueueID int32
	From    int64 // the messages from this queue offset on wait
	// Messages below From that wait, too, and the size of their records.
	Messages, Bytes int64
}

// AddHolder registers a holder.
func (l *Ledger) AddHolder(h Holder) {
	l.mu.Lock()
	defer l.mu.Unlock()
	holders := append(slices.Clone(l.Holders()), h)
	l.holders.Store(&holders)
	l.Invalidate()
}

// Holders returns the registered holders. The caller must not change the slice.
func (l *Ledger) Holders() []Holder {
	if holders := l.holders.Load(); holders != nil {
		return *holders
	}
	return nil
}

// OldestHeld returns the physical offset of the oldest record that a holder needs, or [Nothing].
func (l *Ledger) OldestHeld(ctx context.Context, class Class) (int64, error) {
	held := int64(Nothing)
	for _, h := range l.Holders() {
		oldest, err := h.Oldest(ctx, class)
		if err != nil {
			return 0, fmt.Errorf("find the oldest work in %s: %w", h.Topic(), err)
		}
		held = min(held, oldest)
	}
	return held, nil
}

// IsHeld reports whether a holder has its work in a topic.
func (l *Ledger) IsHeld(topic string) bool {
	return slices.ContainsFunc(l.Holders(), func(h Holder) bool { return h.Topic() == topic })
}

// Hold lowers the keep point of the journal to a physical offset, unless it is lower. A holder calls it with its oldest
// record when work begins to wait, without the lock of the journal. It writes nothing if the keep point stays.
func (l *Ledger) Hold(ctx context.Context, physical int64) error {
	if j := l.Journal(); j != nil {
		return j.LowerKeepPoint(ctx, physical)
	}
	return nil
}
