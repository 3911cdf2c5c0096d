package turns

import "github.com/warmlog/warmlog/getmessage"

// Place returns the physical offset at which the pull after a batch reads from a disk, or [Resident]. Call it
// before the batch is released.
func Place(b *getmessage.Batch) int64 {
	d := &b.Decision
	if !d.Cold || d.Reason == getmessage.NextInMemory || b.NextOffset >= b.MaxOffset {
		return Resident
	}
	records := b.Records()
	switch {
	case len(records) == 0:
		return Resident
	case d.From > 0:
		return d.From
	}
	return records[len(records)-1].PhysicalOffset() // cold records are copies, and cannot fault
}
