package pulls

import (
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/turns"
)

// Round begins a round of n requests with a batch, at the one whose turn it is.
func Round(b *getmessage.Batch, n int) turns.Round {
	var order *turns.Order // one request needs none
	if n > 1 {
		if b.Memo.Order == nil {
			b.Memo.Order = new(turns.Order)
		}
		order = b.Memo.Order
	}
	return order.Round(b.Memo.Turn, n)
}

// EndRound ends a round of several requests at the one that has filled the batch, or has failed.
func EndRound(b *getmessage.Batch, round *turns.Round) { b.Memo.Turn = round.End(Place(b)) }

// TakeMissed reports whether a pull with a batch has needed records of a slave that were not requested yet, since the
// last call. The other queues of the reader then probably miss their records, too.
func TakeMissed(b *getmessage.Batch) bool {
	missed := b.Memo.Missed
	b.Memo.Missed = false
	return missed
}

// Place returns the physical offset at which the pull after a batch reads from a disk, or [turns.Resident]. Call
// it before the batch is released.
func Place(b *getmessage.Batch) int64 {
	d := &b.Decision
	if !d.Cold || d.Reason == getmessage.NextInMemory || b.NextOffset >= b.MaxOffset {
		return turns.Resident
	}
	records := b.Records()
	switch {
	case len(records) == 0:
		return turns.Resident
	case d.From > 0:
		return d.From
	}
	return records[len(records)-1].PhysicalOffset() // cold records are copies, and cannot fault
}
