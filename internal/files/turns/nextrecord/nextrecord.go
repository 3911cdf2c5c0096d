// Package nextrecord derives the place of a queue for package turns from its last batch. It is a package of its own
// because getmessage imports turns.
package nextrecord

import (
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/turns"
)

// Place returns the physical offset at which the pull after a batch reads from a disk, or [turns.Resident]. Call it
// before the batch is released.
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
