package dedup

import (
	"context"
	"slices"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/store/age"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/message"
)

func placeOf(v *message.View, physical int64, k *key) Place {
	return Place{physical, v.QueueOffset(), v.StoreTimestamp(), v.Size(), k.queue}
}

// follow tells the timeline if a record at a physical offset has a lower store time than the previous one, which may be
// 0. It returns the store time. Dispatch would find the fall too late for the key of that record.
func (w *Window) follow(previous int64, v *message.View, physical, now int64) int64 {
	stored := v.StoreTimestamp()
	if stored < previous {
		w.o.Timeline.NoteFall(age.Fall{Physical: physical, From: previous, To: stored}, now)
	}
	return stored
}

// BeginLate records that an empty slave begins at a physical offset of its master's log, with some bytes. It lacks the
// earlier keys.
func (w *Window) BeginLate(off int64, b []byte, now int64) {
	first := now
	if v, err := message.Decode(b); err == nil {
		first = min(now, v.StoreTimestamp())
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cutByRetention.raise(first)
	w.first.Store(&Place{Physical: off, Size: 1, Time: first})
}

// Copied adds the records that a slave has appended at a physical offset, in place of those that it has had there. It
// stops at bytes that are neither a record nor a blank. now is in ms since 1970.
func (w *Window) Copied(off int64, b []byte, now int64) {
	w.mu.Lock()
	w.truncateLocked(off)
	newest := w.addCopiesLocked(off, b, now)
	isSaveDue := w.o.Timeline.NoteCopy(off, off+int64(len(b)), newest, now)
	w.forgetLocked(now)
	w.mu.Unlock()
	if isSaveDue {
		w.o.Timeline.SaveCopies()
	}
}

// addCopiesLocked adds the keys of copied records, and returns their highest store time, or 0.
func (w *Window) addCopiesLocked(off int64, b []byte, now int64) (newest int64) {
	if off != w.copiedEnd {
		w.copiedTime = 0
	}
	for len(b) >= framing.BlankSize {
		size, magic := framing.Size(b)
		if size < framing.BlankSize || int(size) > len(b) {
			break
		}
		if magic != framing.MagicBlank {
			v, err := message.Decode(b[:size])
			if err != nil {
				break
			}
			w.copiedTime = w.follow(w.copiedTime, &v, off, now)
			newest = max(newest, w.copiedTime)
			if k := w.keyOf(&v); k.exists() {
				w.addLocked(k.digest, placeOf(&v, off, &k))
			}
		}
		off, b = off+int64(size), b[size:]
		w.copiedEnd = off
	}
	return newest
}

// Load fills an empty window from the log below a physical offset. It calls progress with the bytes that it has read.
//
// Records can only be read forwards, from the beginning of a segment. Load takes the segments from the newest one back,
// so that it can stop at the first that is older than the window, or has more keys than memory holds. After a
// wrong clock, an old segment proves nothing about earlier ones, and Load dates each of them.
func (w *Window) Load(ctx context.Context, r segments.Reader, end int64, progress func(bytes int64)) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	clock, log := w.o.Timeline.Read(), w.o.Log
	if deleted := clock.TimeOfDeleted(); deleted > 0 {
		w.cutByRetention.raise(deleted)
		w.first.Store(&Place{Physical: log.Min(), Size: 1, Time: deleted})
	}
	later := newRing() // the keys of the segments that were read, in reverse order
	for _, segment := range slices.Backward(log.Segments()) {
		to := min(segment.End(), end)
		if to <= segment.Base {
			continue
		}
		if to <= log.Max() { // the timeline reads no hidden records
			time := clock.TimeAt(to)
			isOld := max(time, w.o.Timeline.CopyTime(segment.Base, to, time, clock.Now)) < w.begin(clock.Now)
			if isOld && !clock.HasStep(segment.Base, to) {
				w.cutByAge.raise(time)
				if clock.IsOrdered(log.Min(), to) {
					break
				}
				continue
			}
		}
		isFull, err := w.loadLocked(ctx, r, &later, segment.Base, to, clock.Now)
		if err != nil {
			return err
		}
		progress(end - segment.Base)
		if isFull {
			break
		}
	}
	for later.len() > 0 {
		e := later.takeNewest()
		w.addLocked(e.digest, e.Place)
	}
	return nil
}

// loadLocked adds the keys between two physical offsets to later ones, which are in reverse order. It reports whether
// memory has not held all of them.
func (w *Window) loadLocked(
	ctx context.Context, r segments.Reader, later *ring, from, to, now int64,
) (isFull bool, err error) {
	part := newRing()
	var previous int64
	err = r.Read(ctx, from, to, func(v *message.View, physical int64) error {
		previous = w.follow(previous, v, physical, now)
		if p := placeOf(v, physical, &key{}); w.isOld(&p, now) {
			w.cutOldLocked(&p, now)
		} else if k := w.keyOf(v); k.exists() {
			part.push(entry{digest: k.digest, Place: placeOf(v, physical, &k)})
		}
		if part.len()+later.len() > len(w.buckets) {
			isFull = true
			w.cutByMemory.raise(w.timeOf(&part.at(part.first).Place, now))
			part.dropOldest()
		}
		return nil
	}, nil)
	for part.len() > 0 {
		later.push(part.takeNewest())
	}
	return isFull, err
}

// Restore takes the keys between two physical offsets from the log again, because their records were repaired. A record
// must begin at from.
func (w *Window) Restore(ctx context.Context, r segments.Reader, from, to, now int64) error {
	var restored []entry
	err := r.Read(ctx, from, to, func(v *message.View, physical int64) error {
		k := w.keyOf(v)
		if p := placeOf(v, physical, &k); k.exists() && !w.isOld(&p, now) {
			restored = append(restored, entry{digest: k.digest, Place: p})
		}
		return nil
	}, nil)
	if err != nil || len(restored) == 0 {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.ContainsFunc(restored, w.lacksLocked) { // the usual case: the records were intact when they were added
		return nil
	}
	// Entries are in the order of the log, so the later ones make way.
	later := newRing() // in reverse order
	for _, e := range slices.Backward(restored) {
		for w.entries.len() > 0 && w.entries.at(w.entries.end-1).Physical >= e.Physical {
			if newest := *w.entries.at(w.entries.end - 1); newest.Physical > e.Physical {
				later.push(newest)
			}
			w.undoLocked()
		}
		later.push(e)
	}
	for later.len() > 0 {
		e := later.takeNewest()
		w.addLocked(e.digest, e.Place)
	}
	w.forgetLocked(now)
	return nil
}

// lacksLocked reports whether the window has no entry with the key and the place of another one.
func (w *Window) lacksLocked(wanted entry) bool {
	for l := *w.bucket(wanted.digest); l.mayLeadTo(wanted.digest) && l.entry() >= w.entries.first; {
		e := w.entries.at(l.entry())
		if e.digest == wanted.digest && e.Place == wanted.Place {
			return false
		}
		l = e.previous
	}
	return true
}
