package queuescan

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/message"
)

// memo has the messages of all queues in the parts of the log that were read. Two steps bound its size:
//
//  1. It omits the messages whose entries are right, because a queue seldom searches for those. Its size then depends
//     on the damage, and not on the length of the log.
//  2. If that is not enough, it evicts the queues with the most messages. They need another pass.
type memo struct {
	table  *consumequeue.Table
	limits limits

	mu      sync.Mutex // guards the following fields
	covered spans
	queues  map[consumequeue.Named]*history
	size    int // items of all queues
	// shrunk is the size after the last call of shrink.
	shrunk int
}

// limits are sizes of a memo, in items of 32 bytes.
type limits struct {
	unchecked int // a smaller memo is not compared with the queues
	max       int // a larger one evicts queues
}

var defaultLimits = limits{unchecked: 256 << 10, max: 4 << 20}

// item is a message of a queue.
type item struct {
	off   int64
	entry consumequeue.Entry
}

// history is what the memo has of one queue.
type history struct {
	items     []item // in physical order
	omitted   spans  // they have messages that are not in items
	isEvicted bool   // items and omitted stay empty
}

// search returns the index of the first item at or above a physical offset.
func (h *history) search(pos int64) int {
	return sort.Search(len(h.items), func(i int) bool { return h.items[i].entry.Offset >= pos })
}

// findings are the messages in one piece of the log, by queue.
type findings struct {
	topics map[string]string // saves an allocation for each record
	queues map[consumequeue.Named][]item
}

func (f *findings) add(place message.Place, e consumequeue.Entry) {
	if f.queues == nil {
		f.topics, f.queues = map[string]string{}, map[consumequeue.Named][]item{}
	}
	topic, ok := f.topics[string(place.Topic)]
	if !ok {
		topic = string(place.Topic)
		f.topics[topic] = topic
	}
	queue := consumequeue.Named{Topic: topic, ID: place.QueueID}
	f.queues[queue] = append(f.queues[queue], item{place.Offset, e})
}

func newMemo(table *consumequeue.Table, l limits) *memo {
	return &memo{table: table, limits: l, queues: map[consumequeue.Named]*history{}}
}

// covers reports whether the log was read at a physical offset, and up to which offset that answer holds.
func (m *memo) covers(pos int64) (isCovered bool, until int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.covered.at(pos)
}

// hasEvicted reports whether the log was read at a physical offset, but the messages of a queue were not kept.
func (m *memo) hasEvicted(queue consumequeue.Named, pos int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	isCovered, _ := m.covered.at(pos)
	h := m.queues[queue]
	return isCovered && h != nil && h.isEvicted
}

// recall returns the messages of a queue between two physical offsets, as far as it has all of them, and the offset
// where they end. That is from if the log has to be read there.
func (m *memo) recall(queue consumequeue.Named, from, to int64) (messages []item, end int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	isCovered, coveredTo := m.covered.at(from)
	h := cmp.Or(m.queues[queue], &history{})
	isOmitted, keptTo := h.omitted.at(from)
	if !isCovered || isOmitted || h.isEvicted {
		return nil, from
	}
	end = min(to, coveredTo, keptTo)
	return slices.Clone(h.items[h.search(from):h.search(end)]), end
}

// has reports whether the memo has a message with the place and size of an entry.
func (m *memo) has(queue consumequeue.Named, off int64, e consumequeue.Entry) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.queues[queue]
	if h == nil {
		return false
	}
	i := h.search(e.Offset)
	return i < len(h.items) && h.items[i].off == off && isSameRecord(h.items[i].entry, e)
}

// isSameRecord ignores the tag codes, as a queue does when it compares an entry with the log.
func isSameRecord(a, b consumequeue.Entry) bool { return a.Offset == b.Offset && a.Size == b.Size }

// remember adds the messages in a part of the log that was not covered.
func (m *memo) remember(part span, seen findings) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.covered = m.covered.with(part)
	for queue, items := range seen.queues {
		h := m.queues[queue]
		if h == nil {
			h = &history{}
			m.queues[queue] = h
		}
		if !h.isEvicted {
			h.items = slices.Insert(h.items, h.search(part.from), items...)
			m.size += len(items)
		}
	}
	// A comparison reads a file of each queue, so it waits for enough new messages.
	const itemsPerQueue = 16
	due := max(m.limits.unchecked, 2*m.shrunk, itemsPerQueue*len(m.queues))
	if m.size > min(due, m.limits.max) {
		m.shrink()
	}
}

// shrink omits the messages whose entries are right. It then evicts queues until a quarter of the limit is free.
// The caller holds mu.
func (m *memo) shrink() {
	m.size = 0
	for queue, h := range m.queues {
		if q := m.table.Get(queue.Topic, queue.ID); q != nil {
			m.omitRight(q, h)
		}
		m.size += len(h.items)
	}
	largestFirst := slices.SortedFunc(maps.Values(m.queues), func(a, b *history) int {
		return cmp.Compare(len(b.items), len(a.items))
	})
	for _, h := range largestFirst {
		if m.size <= m.limits.max-m.limits.max/4 {
			break
		}
		m.size -= len(h.items)
		*h = history{isEvicted: true}
	}
	m.shrunk = m.size
}

// omitRight removes the messages from the history of a queue that the queue has right entries for.
func (m *memo) omitRight(q *consumequeue.Queue, h *history) {
	var kept []item
	entries := entryReader{queue: q}
	for i, one := range h.items {
		e := entries.at(one.off, len(h.items)-i)
		if e.IsLost() || !isSameRecord(e, one.entry) {
			kept = append(kept, one)
			continue
		}
		h.omitted = h.omitted.with(span{m.omissionStart(h, kept, e.Offset), e.End()})
	}
	h.items = kept
}

// omissionStart returns where the span for an omitted message at a physical offset begins. The span continues the one
// before it, unless a kept message or an unread part of the log lies between them.
func (m *memo) omissionStart(h *history, kept []item, pos int64) int64 {
	i := sort.Search(len(h.omitted), func(i int) bool { return h.omitted[i].to > pos })
	if i == 0 {
		return pos
	}
	previousEnd := h.omitted[i-1].to
	isCovered, until := m.covered.at(previousEnd)
	hasKept := len(kept) > 0 && kept[len(kept)-1].entry.Offset >= previousEnd
	if !isCovered || until <= pos || hasKept {
		return pos
	}
	return previousEnd
}

// entryReader reads the entries of a queue in blocks.
type entryReader struct {
	queue     *consumequeue.Queue
	block     []byte
	first, to int64 // the offsets that the last read has asked for
}

// at returns the entry of an offset, or the zero Entry. The caller is likely to ask for up to n offsets in a row.
func (r *entryReader) at(off int64, n int) consumequeue.Entry {
	const maxBlock = 4096                                               // entries
	if off < 0 || off > math.MaxInt64/consumequeue.EntrySize-maxBlock { // the record is corrupt
		return consumequeue.Entry{}
	}
	if off < r.first || off >= r.to {
		r.first, r.to = off, off+int64(min(n, maxBlock))
		r.block, _ = r.queue.Read(off, r.to-off, r.block) // without an entry, the message stays in the memo
		if len(r.block) > 0 {                             // a read ends with its file
			r.to = off + int64(len(r.block)/consumequeue.EntrySize)
		}
	}
	if at := (off - r.first) * consumequeue.EntrySize; at < int64(len(r.block)) {
		return consumequeue.Decode(r.block[at:])
	}
	return consumequeue.Entry{}
}
