package keyindex

import "slices"

// batch puts buffered keys into the order of the slot table, so that each of its pages is visited once. Its memory is
// reused.
type batch struct {
	order []placed // by page of the slot; the keys of one page are in the order of the log
	ends  []int32  // for each page of the file, the end of its keys in order
	prev  []int32  // for each key, the previous entry of its chain: see link
}

// placed is a key with its slot.
type placed struct {
	slot int32
	key  int32 // position in the batch
}

// pageOf returns the page of the file that holds a slot.
func pageOf(l Layout, slot int32) int64 { return l.SlotAt(slot) / minBlock }

// arrange fills the batch with a counting sort.
func (b *batch) arrange(keys []pending, l Layout) {
	pages := int(pageOf(l, l.Slots-1)) + 1
	b.ends = slices.Grow(b.ends[:0], pages)[:pages]
	clear(b.ends)
	for i := range keys {
		b.ends[pageOf(l, keys[i].hash%l.Slots)]++
	}
	next := int32(0)
	for page, count := range b.ends {
		b.ends[page] = next
		next += count
	}
	b.order = slices.Grow(b.order[:0], len(keys))[:len(keys)]
	for i := range keys {
		slot := keys[i].hash % l.Slots
		end := &b.ends[pageOf(l, slot)]
		b.order[*end] = placed{slot, int32(i)}
		*end++
	}
}

// slotRun is a part of the slot table in memory, with the keys that belong into it.
type slotRun struct {
	table []byte
	first int32 // slot at the beginning of table
	keys  []placed
}

// at returns the bytes of a slot.
func (r *slotRun) at(slot int32) []byte { return r.table[slotSize*(slot-r.first):] }

// eachRun reads the pages of a file's slot table that have keys of the batch, and calls visit for each run of adjacent
// ones. A full batch needs every page of a table of default size: that takes 80 reads into buf for 20 MB.
func (b *batch) eachRun(f *file, buf []byte, visit func(*slotRun) error) error {
	var run slotRun
	done := int32(0)
	for page := 0; page < len(b.ends); {
		if b.ends[page] == done {
			page++
			continue
		}
		end := page + 1
		for end < len(b.ends) && b.ends[end] > b.ends[end-1] && (end-page)*minBlock < len(buf) {
			end++
		}
		from := max(int64(page)*minBlock, f.Layout.SlotAt(0))
		to := min(int64(end)*minBlock, f.Layout.EntryAt(0))
		run = slotRun{buf[:to-from], int32((from - HeaderSize) / slotSize), b.order[done:b.ends[end-1]]}
		if err := f.read(run.table, from); err != nil {
			return err
		}
		if err := visit(&run); err != nil {
			return err
		}
		page, done = end, b.ends[end-1]
	}
	return nil
}

// link sets the previous entry of each key, which is the newest one of its chain. The first key gets the number first.
// link returns the number of slots that were empty. It changes no file.
func (b *batch) link(f *file, buf []byte, keys []pending, first int32) (used int32, err error) {
	b.prev = slices.Grow(b.prev[:0], len(keys))[:len(keys)]
	err = b.eachRun(f, buf, func(run *slotRun) error {
		for _, p := range run.keys {
			if n := int32(be.Uint32(run.at(p.slot))); n < 0 || n >= first {
				return f.corruption(f.Layout.SlotAt(p.slot), ErrSlot, "it holds %d of %d entries", n, first-1)
			}
		}
		for _, p := range run.keys {
			prev := int32(be.Uint32(run.at(p.slot)))
			if prev == 0 {
				used++
			}
			b.prev[p.key] = prev
			be.PutUint32(run.at(p.slot), uint32(first+p.key))
		}
		return nil
	})
	return used, err
}
