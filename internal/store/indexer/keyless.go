package indexer

import (
	"errors"
	"slices"
	"sync"

	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/message"
)

// maxKeyless limits a KeylessSet. A store needs one range for each index file, and one more.
const maxKeyless = 256

// KeylessSet has the ranges of a log that are known to have no keys. Without it, each search would read the log before
// the first key, between two index files, and after the last key. The set follows the truncations of the log. Its zero
// value is empty, and its methods may be called concurrently.
type KeylessSet struct {
	mu      sync.Mutex // no other lock is taken while it is held
	ranges  keyindex.Keyless
	applied *rewinds.Rewind // nil before the first range
}

// Add adds a range, which may be empty. since was the last rewind before the records of the range were read.
func (k *KeylessSet) Add(r keyindex.Range, since *rewinds.Rewind) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.applied == nil {
		k.applied = since
	}
	k.applyRewindsLocked()
	for later := since.Next(); later != nil; later = later.Next() {
		r.To = min(r.To, later.LogEnd())
	}
	k.ranges = k.ranges.With(r).Largest(maxKeyless)
}

// Ranges returns the ranges. They never change.
func (k *KeylessSet) Ranges() keyindex.Keyless {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.applyRewindsLocked()
	return k.ranges
}

func (k *KeylessSet) applyRewindsLocked() {
	for k.applied != nil && k.applied.Outdated() {
		k.applied = k.applied.Next()
		k.ranges = k.ranges.Within(0, k.applied.LogEnd())
	}
}

// limit removes what lies outside of two physical offsets.
func (k *KeylessSet) limit(from, to int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ranges = k.ranges.Within(from, to)
}

// Keyless returns the keyless ranges. The indexer adds those that it has read, and so may searches.
func (x *Indexer) Keyless() *KeylessSet { return &x.keyless }

// addKeyless adds a range that the indexer has read. The caller holds one of its locks, which excludes a truncation.
func (x *Indexer) addKeyless(r keyindex.Range) { x.keyless.Add(r, x.options.Rewinds.Last()) }

// largestKeylessLocked returns the ranges for a checkpoint. The caller holds mu.
func (x *Indexer) largestKeylessLocked() (recorded layout.Keyless) {
	for i, r := range x.keyless.Ranges().With(x.keys.Keyless()).Largest(len(recorded)) {
		recorded[i] = r
	}
	return recorded
}

// restoreKeyless adds the ranges of the last checkpoint, except those that index files have come to cover.
func (x *Indexer) restoreKeyless(start Start, files []keyindex.Header) {
	for _, r := range start.Recorded.Keyless {
		covers := func(f keyindex.Header) bool { return f.BeginOffset <= r.From && r.To <= f.EndOffset }
		if !slices.ContainsFunc(files, covers) {
			x.addKeyless(keyindex.Range{From: r.From, To: min(r.To, start.Indexed)})
		}
	}
}

// bridge prepares a buffer for a record that may not follow the last one directly. Usually the blank at the end of a
// segment lies between them. Other bytes are corrupt or unread, and may turn out to be records with keys.
func (x *Indexer) bridge(b *keyindex.Buffer, v *message.View) {
	end, at := b.End(), v.PhysicalOffset()
	switch {
	case end >= at:
	case x.isBlank(end, at):
		b.Pass(at)
	default:
		x.addKeyless(b.Keyless()) // the buffer forgets it
	}
}

// isBlank reports whether a blank fills the log between two physical offsets.
func (x *Indexer) isBlank(from, to int64) bool {
	if to%x.records.Log.SegmentSize() != 0 {
		return false
	}
	_, head, err := x.records.Log.ReadRecord(from, framing.BlankSize, nil)
	if !errors.Is(err, message.ErrCorrupt) || len(head) < framing.BlankSize {
		return false
	}
	size, magic := framing.Size(head)
	return magic == framing.MagicBlank && int64(size) == to-from
}
