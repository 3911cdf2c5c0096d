// Package dedup remembers the unique keys of the newest records of a log, so that a repeated append writes nothing.
//
// The window has no file. It is derived from the written log, visible or not: a master adds what it appends, a slave
// what it copies, and Open what it finds. So it knows a key exactly if the log has its record, whatever crash,
// truncation or promotion has happened. Only the limits of time and memory make it forget a record of the log.
// Package age tells how old a record is.
//
// Entries are in a ring, in the order of the log. A hash table has the newest entry of each bucket, and each entry the
// next older one, as in the key index. A chain ends at the first entry that has left the ring, so forgetting the oldest
// entry does not touch the table.
//
// key.go decides which messages are duplicates. Its callers add their own rules: the root's deduplication.go for Put,
// schedule/duplicate.go for timers, and broker/duplicates.go for RocketMQ's clients. The root also handles the
// key of a batch and keys with an expected end there, and the keys of results in commit.go.
//
// A duplicate returns only once the whole batch of its original is as durable and replicated as the caller asks. The
// original alone is not enough, because a crash that loses the rest of its batch removes the original, too.
package dedup

import (
	"fmt"
	"hash/maphash"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/age"
)

// KeyBytes is the memory for one key: its entry and a bucket.
const KeyBytes = int64(unsafe.Sizeof(entry{})) + 8

// Options configure a window.
type Options struct {
	Log      *commitlog.Log
	Timeline *age.Timeline
	Span     time.Duration // for which a record holds its key
	MaxBytes int64         // at least KeyBytes
	// ClientMark is the name of a property, or empty. The key of a record that has it includes the body.
	ClientMark string
	// IsWaiting reports whether the messages of a topic wait for another topic.
	IsWaiting func(topic []byte) bool
	// IsDeleted reports whether the queue of a record was deleted after it.
	IsDeleted func(topic []byte, queue int32, physical int64) bool
}

// Place is the place of a record with a key.
type Place struct {
	Physical    int64
	QueueOffset int64
	Time        int64 // store time in ms since 1970
	Size        int32 // bytes of the record; 0: no place
	Queue       int32 // of the destination
}

// End returns the physical offset after the record.
func (p Place) End() int64 { return p.Physical + int64(p.Size) }

// Window has the keys of the newest records. All methods may be called concurrently.
type Window struct {
	o        Options
	seeds    [2]struct{ topic, key maphash.Seed }
	bodySeed maphash.Seed

	mu      sync.Mutex // held from the search for a key until its record is appended; guards entries and buckets
	entries ring
	buckets []link // to the newest entry in each; as many as the window can have entries
	// copiedTime is the store time of the record before copiedEnd, if a slave has copied it, or 0. mu guards both.
	copiedEnd, copiedTime int64

	// Status reads these without mu.
	keys, duplicates                      atomic.Int64
	cutByMemory, cutByRetention, cutByAge cut
	// first is where the log began when the window did, with the store time of the records before it. nil: at offset 0.
	first atomic.Pointer[Place]
}

// New returns an empty window.
func New(o Options) *Window {
	w := &Window{o: o, entries: newRing(), buckets: make([]link, o.MaxBytes/KeyBytes)}
	useHugePages(w.buckets)
	w.bodySeed = maphash.MakeSeed()
	for i := range w.seeds {
		w.seeds[i].topic, w.seeds[i].key = maphash.MakeSeed(), maphash.MakeSeed()
	}
	return w
}

// begin returns the store time of the oldest record that holds its key at a time. Both are in ms since 1970.
func (w *Window) begin(now int64) int64 { return now - w.o.Span.Milliseconds() }

func (w *Window) bucket(d digest) *link {
	i, _ := bits.Mul64(d[0], uint64(len(w.buckets)))
	return &w.buckets[i]
}

// findLocked returns the number of the oldest entry that holds a key, or 0. An entry without a size belongs to the
// append in progress.
func (w *Window) findLocked(k *key, now int64) (oldest uint64) {
	for l := *w.bucket(k.digest); l.mayLeadTo(k.digest) && l.entry() >= w.entries.first; {
		n := l.entry()
		e := w.entries.at(n)
		if e.digest.isSameKey(k.digest) && (e.Size == 0 || w.holds(e, k, now)) {
			oldest = n
		}
		l = e.previous
	}
	return oldest
}

// holds reports whether an entry with a key still holds it.
func (w *Window) holds(e *entry, k *key, now int64) bool {
	return !w.isOld(&e.Place, now) && e.Physical >= w.o.Log.Min() && !w.o.IsDeleted(k.topic, e.Queue, e.Physical)
}

// isOld reports whether a record has left the window.
func (w *Window) isOld(p *Place, now int64) bool {
	begin := w.begin(now)
	return w.o.Timeline.IsOlder(p.End(), p.Time, begin, now) && w.copyTime(p, now) < begin
}

// timeOf returns the time from which the age of a record counts.
func (w *Window) timeOf(p *Place, now int64) int64 {
	return max(w.o.Timeline.TimeOf(p.End(), p.Time, now), w.copyTime(p, now))
}

// copyTime is age.Timeline.CopyTime for a place.
func (w *Window) copyTime(p *Place, now int64) int64 {
	return w.o.Timeline.CopyTime(p.Physical, p.End(), p.Time, now)
}

// cutOldLocked notes that the key of an old record is forgotten. A record from the future is old by its sighting.
// It is within the window again if the clock was behind, and is set forward.
func (w *Window) cutOldLocked(p *Place, now int64) {
	w.cutByAge.raise(min(p.Time, w.begin(now)))
	if p.Time > now+commitlog.MaxTimeLead {
		w.cutByAge.raiseLater(p.Time)
	}
}

// addLocked adds the newest entry, and returns its number.
func (w *Window) addLocked(d digest, p Place) uint64 {
	bucket, n := w.bucket(d), w.entries.end
	w.entries.push(entry{digest: d, Place: p, previous: *bucket})
	if bucket.entry() < w.entries.first {
		*bucket = 0
	}
	*bucket = bucket.with(n, d)
	return n
}

// undoLocked removes the newest entry.
func (w *Window) undoLocked() {
	e := w.entries.takeNewest()
	*w.bucket(e.digest) = e.previous
}

// forgetLocked removes the oldest entries while they exceed a limit, or the log has lost their records.
func (w *Window) forgetLocked(now int64) {
	logMin := w.o.Log.Min()
	for ; w.entries.len() > 0; w.entries.dropOldest() {
		p := &w.entries.at(w.entries.first).Place
		switch {
		case w.isOld(p, now):
			w.cutOldLocked(p, now)
		case w.entries.len() > len(w.buckets):
			w.cutByMemory.raise(w.timeOf(p, now))
		case p.Physical < logMin:
			w.cutByRetention.raise(w.timeOf(p, now))
		default:
			w.keys.Store(int64(w.entries.len()))
			return
		}
	}
	w.keys.Store(0)
}

// Truncate forgets the records at and above a physical offset.
func (w *Window) Truncate(off int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.truncateLocked(off)
}

func (w *Window) truncateLocked(off int64) {
	for w.entries.len() > 0 && w.entries.at(w.entries.end-1).Physical >= off {
		w.undoLocked()
	}
}

// Status describes a window.
type Status struct {
	Keys       int
	Duplicates int64         // since New
	Span       time.Duration // for which the window has all keys
	Shortened  error         // why Span is below that of the options, or nil
}

// Status describes the window at a time in ms since 1970. It frees the memory of expired keys, unless an append is in
// progress. It does not wait for that one, which may be logging a failure to a handler that asks for the status.
func (w *Window) Status(now int64) Status {
	if w.mu.TryLock() {
		w.forgetLocked(now)
		for _, c := range [...]*cut{&w.cutByMemory, &w.cutByRetention, &w.cutByAge} {
			c.follow(now)
		}
		w.mu.Unlock()
	}
	s := Status{Keys: int(w.keys.Load()), Duplicates: w.duplicates.Load(), Span: w.o.Span}
	cut, why := w.newestCut(now)
	if cut != 0 && cut >= w.begin(now) {
		s.Span = time.Duration(max(now-cut, 0)) * time.Millisecond
		s.Shortened = fmt.Errorf("duplicates are found for %v instead of %v: %s", s.Span, w.o.Span, why)
	}
	return s
}

// newestCut returns the time of the newest record whose key the window lacks, or 0, and the reason.
func (w *Window) newestCut(now int64) (cut int64, why string) {
	cut, why = w.cutByRetention.time.Load(), "retention has deleted older messages"
	if first := w.first.Load(); first != nil { // its lag is known only once the slave has caught up
		cut = max(cut, w.copyTime(first, now))
	}
	if byMemory := w.cutByMemory.time.Load(); byMemory >= cut {
		const format = "memory holds %d keys; raise Options.Deduplication.MaxBytes"
		cut, why = byMemory, fmt.Sprintf(format, len(w.buckets))
	}
	// Small corrections of the clock bring a few expired keys back into the window, which is not worth a warning.
	tolerance := min(commitlog.MaxTimeLead, w.o.Span.Milliseconds()/2)
	if byAge := w.cutByAge.time.Load(); byAge > cut && byAge > w.begin(now)+tolerance {
		cut, why = byAge, "older keys had expired before the clock was set back"
	}
	return cut, why
}
