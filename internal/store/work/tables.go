package work

import "sync/atomic"

// TableCosts are the figures of the tables from which a master computes their disk space, in bytes. A full disk gets
// free only if the values in its oldest segment can be copied, and the user must be able to delete any key.
type TableCosts struct {
	// Bytes is the size of the live records. The headroom covers the copies of one segment.
	Bytes atomic.Int64
	// Deletes is the size of the records that delete all keys. Producers and consumers leave it.
	Deletes atomic.Int64
}

// hasTables reports whether the store has a table with a key.
func (l *Ledger) hasTables() bool { return l.options.Tables.Bytes.Load() > 0 }

// tableCopies returns the disk space for the copies of all values, with their queue entries and marks.
func (l *Ledger) tableCopies() int64 { return l.options.Tables.Bytes.Load() * 5 / 4 }
