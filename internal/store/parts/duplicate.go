package parts

import (
	"context"

	"github.com/warmlog/warmlog/internal/store/dedup"
)

// Duplicate is the result of FindDuplicate in [Appends] for a message whose unique key is taken.
type Duplicate struct {
	Original dedup.Place
	// Wait counts the duplicate, and waits until the original has the store's durability. It returns the number of
	// replicas that have it.
	Wait func(context.Context) (replicas int, err error)
}

// Place returns the result of the append of a duplicate. If d is nil, the place of the original is no longer known.
func (d *Duplicate) Place() Appended {
	if d == nil {
		return Appended{Duplicate: true}
	}
	p := d.Original
	return Appended{
		QueueOffset: p.QueueOffset, PhysicalOffset: p.Physical, Size: p.Size, StoreTimestamp: p.Time,
		QueueID: p.Queue, Duplicate: true,
	}
}
