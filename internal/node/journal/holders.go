package journal

// HolderIndex has the offsets of a table's receipts by their token. With it, counting and listing the receipts of one
// holder does not visit those of the others (BenchmarkHolders of package workqueue).
//
// It has no empty set. All receipts with tokens of the journal, which are not negative and have no holder, share the
// key 0. A nil index ignores changes.
type HolderIndex map[int64]*Offsets

// Holders returns the index of a table of receipts. The first call builds it, and the table maintains it from then on.
// So a group that never asks for holders does not pay for it. The index is not stored.
func (t *Table) Holders() HolderIndex {
	if t == nil {
		return nil
	}
	if t.holders == nil {
		t.holders = HolderIndex{}
		for row := range t.From(0) {
			t.holders.add(row.Token, row.ID)
		}
	}
	return t.holders
}

func (x HolderIndex) add(token, offset int64) {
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

// remove removes a receipt that was added.
func (x HolderIndex) remove(token, offset int64) {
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
