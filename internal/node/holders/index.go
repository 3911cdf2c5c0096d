// Package holders is the index of a table of receipts by their holders. With it, counting and listing the receipts of
// one holder does not visit those of the others (BenchmarkHolders of package group).
//
// Package group builds the index of a table when it first needs it, and the journal maintains it from then on. So a
// group that never asks for holders does not pay for it. The index is not stored.
package holders

// Index has the offsets of receipts by their token. It has no empty set. All receipts with tokens of the journal, which
// are not negative and have no holder, share the key 0. A nil Index ignores changes.
type Index map[int64]*Offsets

// Add adds a receipt.
func (x Index) Add(token, offset int64) {
	if x == nil {
		return
	}
	key := min(token, 0)
	set := x[key]
	if set == nil {
		set = &Offsets{}
		x[key] = set
	}
	set.add(offset)
}

// Remove removes a receipt that was added.
func (x Index) Remove(token, offset int64) {
	if x == nil {
		return
	}
	key := min(token, 0)
	set := x[key]
	set.remove(offset)
	if set.count == 0 {
		delete(x, key)
	}
}

// Slot has the index of the table that embeds it. It adds no exported name to that public type.
type Slot struct{ index Index }

func (s *Slot) slot() *Slot { return s }

// Of returns the place of a table's index, which is nil until it is built.
func Of(table interface{ slot() *Slot }) *Index { return &table.slot().index }
