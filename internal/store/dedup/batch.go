package dedup

import (
	"net/netip"
	"unsafe"

	"github.com/warmlog/warmlog/internal/base/prefetch"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/message"
)

// Batch has the keys of one append. The zero value is empty, and a batch can be reused after [Batch.Reset].
type Batch struct {
	items   []item             // one for each record
	fresh   []commitlog.Record // those that are no duplicates, if there are any duplicates
	hasKeys bool
	// Duplicates is the number of records that [Window.Append] has not appended.
	Duplicates int
	// Keeps, unless it is nil, reports whether record i is appended although its key is taken, either by an earlier
	// record of this batch or by another one. It is called with the lock of the window.
	Keeps func(i int, isTakenInBatch bool) bool
}

type item struct {
	key
	entry       uint64 // number of its own entry, or of the original's
	isDuplicate bool
	isQueued    bool // the original has an entry in the queue of its place
	original    Place
}

// Reset empties the batch.
func (b *Batch) Reset() {
	clear(b.items)
	clear(b.fresh)
	*b = Batch{items: b.items[:0], fresh: b.fresh[:0]}
}

// HasKeys reports whether the append needs the window.
func (b *Batch) HasKeys() bool { return b.hasKeys }

// HasKey reports whether record i has a key.
func (b *Batch) HasKey(i int) bool { return b.items[i].exists() }

// IsDuplicateAt reports whether record i is a duplicate of the message at an offset of a queue of its topic.
func (b *Batch) IsDuplicateAt(i int, queue int32, offset int64) bool {
	it := &b.items[i]
	return it.isDuplicate && it.isQueued && it.original.Queue == queue && it.original.QueueOffset == offset
}

// ShareFirstKey makes the records below n duplicates like the first one. They must have no keys of their own. Only the
// function review of [Window.Append] may call it.
func (b *Batch) ShareFirstKey(n int) {
	for i := 1; i < n; i++ {
		b.items[i].entry, b.items[i].isDuplicate = b.items[0].entry, true
		b.Duplicates++
	}
}

// Original returns the place of the earlier record, if record i is a duplicate.
func (b *Batch) Original(i int) (p Place, isDuplicate bool) {
	if b.Duplicates == 0 {
		return Place{}, false
	}
	return b.items[i].original, b.items[i].isDuplicate
}

// Prepare adds the key of the next record to a batch. It takes no lock.
func (w *Window) Prepare(b *Batch, record []byte) {
	v := message.ViewOf(record)
	k := w.keyOf(&v)
	b.items = append(b.items, item{key: k})
	if k.exists() {
		b.hasKeys = true
		// The table is far larger than a processor's cache. The miss then overlaps with the rest of the append.
		prefetch.Bytes(unsafe.Slice((*byte)(unsafe.Pointer(w.bucket(k.digest))), 1))
	}
}

// Append calls put with the prepared records that are no duplicates, unless there are none, and remembers their keys.
// put appends all records or none. If repeats is set, no record is a duplicate. now is in ms since 1970.
//
// If there are duplicates, Append calls review first, whose error refuses the whole batch. No key is taken in between.
// An original within the same batch has no place yet.
func (w *Window) Append(
	b *Batch, records []commitlog.Record, repeats bool, now int64,
	review func() error, put func([]commitlog.Record) error,
) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	end := w.entries.end
	w.reserveLocked(b, repeats, now)
	if err := b.putFresh(records, review, put); err != nil {
		for w.entries.end > end {
			w.undoLocked()
		}
		return err
	}
	for i := range b.items {
		switch it, r := &b.items[i], &records[i]; {
		case it.isDuplicate:
			it.original = w.entries.at(it.entry).Place
		case it.exists():
			w.entries.at(it.entry).Place = Place{r.Offset, r.QueueOffset, r.StoreTime, int32(len(r.Data)), it.queue}
		}
	}
	w.o.Timeline.EndCopies()
	if b.Duplicates > 0 {
		w.duplicates.Add(int64(b.Duplicates))
	}
	w.forgetLocked(now)
	return nil
}

// reserveLocked marks the duplicates of a batch. The other keys get entries without places at once, so that a key that
// occurs twice in the batch is found, too.
func (w *Window) reserveLocked(b *Batch, repeats bool, now int64) {
	b.Duplicates = 0
	first := w.entries.end // of the entries of this batch
	for i := range b.items {
		it := &b.items[i]
		it.isDuplicate = false
		if !it.exists() {
			continue
		}
		if !repeats {
			it.entry = w.findLocked(&it.key, now)
			it.isDuplicate = it.entry != 0 && (b.Keeps == nil || !b.Keeps(i, it.entry >= first))
		}
		if it.isDuplicate {
			e := w.entries.at(it.entry)
			it.original, it.isQueued = e.Place, e.Size > 0 && e.digest.isQueued()
			b.Duplicates++
		} else {
			it.entry = w.addLocked(it.digest, Place{})
		}
	}
}

// putFresh calls put with the records that are no duplicates, unless review fails, and copies their places back.
func (b *Batch) putFresh(records []commitlog.Record, review func() error, put func([]commitlog.Record) error) error {
	if b.Duplicates == 0 {
		return put(records)
	}
	if err := review(); err != nil || b.Duplicates == len(records) {
		return err
	}
	b.fresh = b.fresh[:0]
	for i, r := range records {
		if !b.items[i].isDuplicate {
			b.fresh = append(b.fresh, r)
		}
	}
	err := put(b.fresh)
	rest := b.fresh
	for i := range records {
		if !b.items[i].isDuplicate {
			records[i], rest = rest[0], rest[1:]
		}
	}
	return err
}

// Find returns the place of the earlier record with the key of a valid message. It is for a caller that orders its own
// appends, and makes them with repeats.
func (w *Window) Find(m message.Message, now int64) (p Place, isDuplicate bool) {
	k := w.keyOfMessage(m)
	if !k.exists() {
		return Place{}, false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	n := w.findLocked(&k, now)
	if n == 0 {
		return Place{}, false
	}
	return w.entries.at(n).Place, true
}

// HasKey reports whether a valid message can be a duplicate.
func (w *Window) HasKey(m message.Message) bool {
	k := w.keyOfMessage(m)
	return k.exists()
}

func (w *Window) keyOfMessage(m message.Message) key {
	body := m.Body // not worth a copy
	m.Body, m.BornHost = nil, netip.AddrPortFrom(netip.IPv4Unspecified(), 0)
	v := message.ViewOf(message.AppendRecord(nil, &m, m.BornHost, false))
	return w.keyWithBody(&v, body)
}

// CountDuplicate counts a message that a caller of [Window.Find] has left out.
func (w *Window) CountDuplicate() { w.duplicates.Add(1) }
