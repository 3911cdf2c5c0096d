package retention

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/store/view"
	"github.com/warmlog/warmlog/message"
)

// meters compare queues with their sizes, by the generation of each queue. With them, a check reads only the entries
// that have arrived or left since the last one (TestRepeatedChecksOfSizesReadOnlyTheChanges).
type meters map[*generation.Generation]*meter

// meter compares one queue with a size.
type meter struct {
	size     Size
	fitsUpTo int64 // the end at which the queue had no excess
	// The records of the messages from one offset to another have these bytes. Only a size in bytes needs them.
	from, to, bytes int64
}

// forgetEnded drops the meters of deleted and truncated queues.
func (all meters) forgetEnded() {
	maps.DeleteFunc(all, func(g *generation.Generation, _ *meter) bool { return g.Ended() })
}

// isWithin reports whether a queue evidently has no excess. It reads nothing.
func (all meters) isWithin(q view.Queue, size Size) bool {
	end, ok := q.KnownEnd()
	if !ok || size.Bytes == 0 && end <= size.Messages {
		return ok
	}
	m := all[q.Generation()]
	return m != nil && m.size == size && m.fitsUpTo == end
}

// of returns the meter of a generation, which is nil for a queue that was just being added.
func (all meters) of(g *generation.Generation, size Size) *meter {
	m := all[g]
	if m == nil || m.size != size {
		m = &meter{size: size}
	}
	if g != nil {
		all[g] = m
	}
	return m
}

// measure returns the offset at which a queue has to begin, and its end. The newest message always fits. The bytes of
// the messages that only other nodes have are unknown, so those stay until the messages of this log exceed the size.
func (m *meter) measure(ctx context.Context, q view.Queue) (first, end int64, err error) {
	low, end, err := q.Bounds(ctx)
	if err != nil {
		return 0, 0, err
	}
	if m.size.Messages > 0 {
		first = max(end-m.size.Messages, 0)
	}
	if m.size.Bytes == 0 {
		return first, end, nil
	}
	if err := m.cover(ctx, q, low, end); err != nil {
		*m = meter{size: m.size}
		return 0, 0, err
	}
	if m.from > low {
		first = max(first, m.from)
	}
	return first, end, nil
}

// cover moves the meter to the longest run of messages that fits into the size, and that ends with the queue.
func (m *meter) cover(ctx context.Context, q view.Queue, low, end int64) error {
	if m.to <= low || m.dropOldest(ctx, q, func() bool { return m.from < low }) != nil { // the file may have expired
		m.from, m.to, m.bytes = low, low, 0
	}
	// From the end on, so that the size limits the reads.
	var added int64
	for off := end; off > m.to; {
		sizes, err := readSizes(q, max(m.to, off-sizesPerRead), off)
		if err != nil {
			return err
		}
		for _, listed := range slices.Backward(sizes) {
			size, err := m.sizeOf(ctx, q, off-1, listed)
			if err != nil {
				return err
			}
			if added+size > m.size.Bytes && off < end {
				m.from, m.to, m.bytes = off, end, added
				return nil
			}
			added, off = added+size, off-1
		}
	}
	m.to, m.bytes = end, m.bytes+added
	return m.dropOldest(ctx, q, func() bool { return m.bytes > m.size.Bytes && m.from < end-1 })
}

// dropOldest takes the oldest messages off the meter while a condition holds, which it does not for an empty one.
func (m *meter) dropOldest(ctx context.Context, q view.Queue, while func() bool) error {
	for while() {
		sizes, err := readSizes(q, m.from, min(m.from+sizesPerRead, m.to))
		if err != nil {
			return err
		}
		for i := 0; i < len(sizes) && while(); i++ {
			size, err := m.sizeOf(ctx, q, m.from, sizes[i])
			if err != nil {
				return err
			}
			m.from, m.bytes = m.from+1, m.bytes-size
		}
	}
	return nil
}

// trustedShare is the part of a size up to which the entry of a message is trusted. Entries have no checksum, and one
// with a wrong size could make a trim remove the whole queue.
const trustedShare = 16

// sizeOf returns the size of a message whose entry lists one, or has none if that is 0. A corrupt record has no size.
func (m *meter) sizeOf(ctx context.Context, q view.Queue, off, listed int64) (int64, error) {
	if listed > 0 && listed <= m.size.Bytes/trustedShare {
		return listed, nil
	}
	v, err := q.Reader().Header(ctx, off)
	if errors.Is(err, message.ErrCorrupt) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	return int64(v.Size()), nil
}

// sizesPerRead is the number of entries that a meter reads at once.
const sizesPerRead = 4096

// readSizes returns the sizes in the entries of the messages between two offsets, and 0 for a missing entry.
func readSizes(q view.Queue, from, to int64) (sizes []int64, err error) {
	sizes = make([]int64, to-from)
	var entries []byte
	for off := from; off < to; off += max(int64(len(entries)/consumequeue.EntrySize), 1) {
		if entries, err = q.Entries(off, to-off, entries); err != nil {
			return nil, err
		}
		for i := range int64(len(entries) / consumequeue.EntrySize) {
			if e := consumequeue.Decode(entries[i*consumequeue.EntrySize:]); e.Real() {
				sizes[off-from+i] = int64(e.Size)
			}
		}
	}
	return sizes, nil
}
