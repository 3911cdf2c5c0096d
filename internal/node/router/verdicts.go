package router

import (
	"math"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
)

const (
	// activeFor is how long a consumer counts as reading after the answer to a pull.
	activeFor = 15 * time.Second
	// The table has room for about 60,000 pairs of a group and a queue, in 1.5 MiB.
	verdictBuckets, verdictWays = 1 << 14, 8
	// maxReported keeps the Info of a node within one part of a document.
	maxReported = 2000
)

// queueKey is a hash of a group and a queue, which is the same at all nodes.
type queueKey uint64

// These stand for the queue in the keys of readers of a whole topic.
const (
	anyQueue  = -1 // pops
	loopQueue = -2 // loops of node.Node.Consume
)

func keyOf(group, topic string, queue int32) queueKey {
	mixed := xxhash.Sum64String(group) ^ bits.RotateLeft64(xxhash.Sum64String(topic), 31) + uint64(queue)
	high, low := bits.Mul64(mixed, 0x9e3779b97f4a7c15)
	return queueKey(high ^ low)
}

// note is the last verdict of a node on a group in a queue; 0: none. Nodes exchange notes, so the layout is fixed:
//
//	bits 24-63  the same bits of the queueKey
//	bits 8-23   the lower bits of the public id of the node for the next pull
//	bit 7       set if the consumer is not active; always 0 in the table
//	bits 0-6    the Reason
type note uint64

const (
	noteKeyShift      = 24
	noteIdle     note = 1 << 7
)

func newNote(key queueKey, next int64, reason Reason) note {
	return note(key)>>noteKeyShift<<noteKeyShift | note(uint16(next))<<8 | note(reason)
}

func (n note) isOf(key queueKey) bool  { return n>>noteKeyShift == note(key)>>noteKeyShift }
func (n note) names(public int64) bool { return uint16(n>>8) == uint16(public) }
func (n note) reason() Reason          { return Reason(n & (noteIdle - 1)) }

// is reports whether the consumer is active, and the verdict has an effect.
func (n note) is(e effect) bool { return n&noteIdle == 0 && n.reason().effect() == e }

// findNote returns the note of a key in a sorted list, or 0.
func findNote(sorted []note, key queueKey) note {
	if i, _ := slices.BinarySearch(sorted, newNote(key, 0, 0)); i < len(sorted) && sorted[i].isOf(key) {
		return sorted[i]
	}
	return 0
}

// Report has the verdicts of a node, for the status pages of the others.
type Report struct {
	Notes []note `json:"notes,omitempty"` // in ascending order
	// Partial is set if there are more than maxReported. Those of consumers at the end of the log are omitted first.
	Partial bool `json:"partial,omitempty"`
}

// verdicts has the last note for each group in each queue, in constant memory. In a full bucket a new note displaces
// the one that has been idle for longest. Pulls take no lock, and read no clock: times are seconds since began, as of
// the last tick.
type verdicts struct {
	began   time.Time
	now     atomic.Uint32
	changed atomic.Bool // the report is out of date
	buckets *[verdictBuckets]bucket

	mu       sync.Mutex
	reported Report // guarded by mu
	expires  uint32 // when the first active consumer of reported becomes idle; guarded by mu
}

type bucket struct {
	notes [verdictWays]atomic.Uint64
	until [verdictWays]atomic.Uint32 // when the consumer becomes idle
}

func newVerdicts(now time.Time) *verdicts {
	return &verdicts{began: now, buckets: new([verdictBuckets]bucket), expires: math.MaxUint32}
}

func (v *verdicts) second(t time.Time) uint32 {
	return uint32(min(max(t.Sub(v.began)/time.Second, 0), math.MaxInt32))
}

func (v *verdicts) tick(now time.Time) { v.now.Store(v.second(now)) }

// put stores a verdict. waitsUntil is the deadline of a long poll that begins; zero: the pull is answered.
func (v *verdicts) put(key queueKey, next int64, reason Reason, waitsUntil time.Time) {
	now := v.now.Load()
	until := now + uint32(activeFor/time.Second)
	if !waitsUntil.IsZero() {
		until += max(v.second(waitsUntil), now) - now
	}
	n, b := newNote(key, next, reason), &v.buckets[key%verdictBuckets]
	for {
		way, old := b.find(key)
		before := b.until[way].Load()
		if before != until {
			b.until[way].Store(until)
		}
		if old != n && !b.notes[way].CompareAndSwap(uint64(old), uint64(n)) {
			continue // another pull has taken the place
		}
		if (old != n || before <= now) && !v.changed.Load() {
			v.changed.Store(true)
		}
		return
	}
}

// find returns the place of a key, or else the place to displace, with its note.
func (b *bucket) find(key queueKey) (way int, old note) {
	earliest := uint32(math.MaxUint32)
	for i := range b.notes {
		n := note(b.notes[i].Load())
		if n == 0 || n.isOf(key) { // places are taken in order, and never freed
			return i, n
		}
		if until := b.until[i].Load(); until < earliest {
			way, old, earliest = i, n, until
		}
	}
	return way, old
}

// get returns the note of a key, or 0.
func (v *verdicts) get(key queueKey) note {
	b := &v.buckets[key%verdictBuckets]
	way, n := b.find(key)
	switch {
	case n == 0 || !n.isOf(key):
		return 0
	case b.until[way].Load() <= v.now.Load():
		return n | noteIdle
	}
	return n
}

// abandon ends the long poll of a consumer that has left.
func (v *verdicts) abandon(key queueKey) {
	b := &v.buckets[key%verdictBuckets]
	if way, n := b.find(key); n != 0 && n.isOf(key) {
		b.until[way].Store(v.now.Load())
		v.changed.Store(true)
	}
}

// report returns the result of the last renewReport.
func (v *verdicts) report() Report {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.reported
}

// renewReport collects the notes of active consumers, and of those that were sent to a slave.
func (v *verdicts) renewReport() {
	now := v.now.Load()
	v.mu.Lock()
	expires := v.expires
	v.mu.Unlock()
	if !v.changed.Swap(false) && now < expires {
		return
	}
	var urgent, others []note
	expires = math.MaxUint32
	for i := range v.buckets {
		b := &v.buckets[i]
		for way := range b.notes {
			n, until := note(b.notes[way].Load()), b.until[way].Load()
			if n == 0 {
				break
			}
			if until > now {
				// Not later than activeFor: the answer to a long poll moves the time back.
				expires = min(expires, until, now+uint32(activeFor/time.Second))
			} else {
				n |= noteIdle
			}
			switch reason := n.reason(); {
			case until <= now && reason.effect() != masterSends:
			case until <= now, reason == Resident, reason == WithinThreshold, reason == Popped, reason == Consumes:
				others = appendBounded(others, n)
			default:
				urgent = appendBounded(urgent, n)
			}
		}
	}
	all := slices.Concat(urgent, others)
	report := Report{Notes: all[:min(len(all), maxReported)], Partial: len(all) > maxReported}
	slices.Sort(report.Notes)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.reported, v.expires = report, expires
}

// appendBounded keeps one note more than a report takes, which shows that it is partial.
func appendBounded(list []note, n note) []note {
	if len(list) > maxReported {
		return list
	}
	return append(list, n)
}
