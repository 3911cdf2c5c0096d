package consumequeue

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/framing"
)

// ErrRebuilding is returned while a section of a queue is being rebuilt from the log. The bounds of the queue
// are known.
var ErrRebuilding = errors.New("the queue is being rebuilt")

// errTruncated stops a rebuild if its messages were removed from the queue.
var errTruncated = errors.New("the queue was truncated")

const (
	// maxTries limits how many entries are compared with the log to find a valid one.
	maxTries = 1024
	// inlineBytes is the size of the largest scan of the log for which a reader waits. A longer scan runs in the
	// background.
	inlineBytes = 16 << 20
	// maxRebuildEntries limits how many entries a rebuild collects before it writes them.
	maxRebuildEntries = 1 << 16
)

// section is a section of a queue that has to be rebuilt: the entries between two valid ones.
type section struct {
	generation     int   // of the queue when the section was found
	low, high      int64 // offsets of the valid entries around it
	previous, next Entry // the valid entries; previous is zero if there is none
	from, to       int64 // physical offsets between which its records are
	isLost         bool  // it is rebuilt to search again for a lost message
}

func (s *section) isShort() bool { return s.to-s.from <= inlineBytes }

// Rebuild is called for an offset within the bounds whose entry does not refer to its message. It rebuilds
// the entries between the nearest valid ones from the log. Afterwards the entry refers to the message, or is
// marked as lost. If much of the log has to be read and wait is false, that runs in the background, and the
// error is [ErrRebuilding]. With wait, it also searches again for a message that is marked as lost.
//
// Entries that are wrong again and again are rebuilt after growing pauses, during which the error is ErrRebuilding.
func (q *Queue) Rebuild(ctx context.Context, off int64, wait bool) error {
	if q.rebuilding.Load() != nil && !wait {
		return ErrRebuilding
	}
	q.rebuildMu.Lock()
	defer q.rebuildMu.Unlock()
	if err := q.checkFileSize(); err != nil {
		return err
	}
	q.files.reopen(off) // the file may have changed since it was read
	s, err := q.sectionAround(off, wait)
	if err != nil || s == nil {
		return err
	}
	pause, mustWait := q.last.pauseBefore(s), wait || q.o.Background == nil
	switch {
	case pause == 0 && (mustWait || s.isShort()):
		if err = q.rebuild(ctx, s); err == nil {
			q.last = q.last.followedBy(s)
		}
		return err
	case mustWait:
		return fmt.Errorf("%w: %s was wrong again after each of %d rebuilds; check its disk",
			ErrRebuilding, q.files.path(off-off%q.files.per), q.last.repeats+1)
	}
	if q.rebuilding.CompareAndSwap(nil, s) && !q.o.Background(q, func(ctx context.Context) {
		defer q.rebuilding.Store(nil)
		if !wake.Pause(ctx, pause) {
			return
		}
		q.rebuildMu.Lock()
		defer q.rebuildMu.Unlock()
		_ = q.rebuild(ctx, s) // the next reader tries again
		q.last = q.last.followedBy(s)
	}) {
		q.rebuilding.Store(nil)
	}
	return ErrRebuilding
}

// Available reports whether no rebuild runs in the background for an offset.
func (q *Queue) Available(off int64) bool {
	s := q.rebuilding.Load()
	return s == nil || off <= s.low || off >= s.high
}

// sectionAround returns the section around an offset that has to be rebuilt, or nil if its entry is valid. One that
// is marked as lost is rebuilt only with retryLost.
func (q *Queue) sectionAround(off int64, retryLost bool) (*section, error) {
	st, err := q.current()
	if err != nil || off < st.min || off >= st.max {
		return nil, err
	}
	r := q.reader(st)
	e := r.at(off)
	isLost := e.Real() && e.IsLost()
	if isLost && !retryLost || !isLost && r.valid(off) {
		return nil, r.err
	}
	s := r.sectionAround(off)
	s.isLost = isLost
	return s, r.err
}

// rebuildEntry is [Queue.Rebuild] for an entry that is known to be wrong, although it may refer to its message.
func (q *Queue) rebuildEntry(ctx context.Context, off int64) error {
	q.rebuildMu.Lock()
	defer q.rebuildMu.Unlock()
	q.files.reopen(off)
	st, err := q.current()
	if err != nil || off < st.min || off >= st.max {
		return err
	}
	r := q.reader(st)
	s := r.sectionAround(off)
	if r.err != nil {
		return r.err
	}
	return q.rebuild(ctx, s)
}

// sectionAround returns the section between the nearest valid entries before and after an offset.
func (r *reader) sectionAround(off int64) *section {
	q, st := r.q, r.st
	s := &section{generation: st.generation, low: st.min - 1, high: st.max, from: st.logMin, to: q.o.Log.Dispatched()}
	for at, n := r.previous(off-1, st.min), 0; at >= st.min && n < maxTries; at, n = r.previous(at-1, st.min), n+1 {
		if e := r.at(at); !e.IsLost() && r.valid(at) {
			s.low, s.previous, s.from = at, e, e.End()
			break
		}
	}
	s.next = Entry{Offset: s.to, Size: framing.MinSize}
	for at, n := r.next(off+1, st.max), 0; at < st.max && n < maxTries; at, n = r.next(at+1, st.max), n+1 {
		if e := r.at(at); !e.IsLost() && r.valid(at) {
			s.high, s.next, s.to = at, e, e.Offset
			break
		}
	}
	return s
}

// rebuild rebuilds a section. The caller holds rebuildMu.
func (q *Queue) rebuild(ctx context.Context, s *section) error {
	leave, err := q.o.turns.enter(ctx, s)
	if err != nil {
		return err
	}
	defer leave()
	st := q.state.Load()
	if st.generation != s.generation {
		return nil // the caller reads the queue again
	}
	b := builder{q: q, st: st, current: q.reader(st), files: q.fileReader(), first: s.low + 1, last: s.previous, begin: st.min, stored: st.min}
	err = q.messages(ctx, s, func(off int64, e Entry) error {
		if off >= s.high {
			return nil
		}
		if n := off - b.first; n < 0 { // the numbering began again
			b.restart(off, min(b.begin, off))
		} else if n < b.end()-b.first {
			b.entries = b.entries[:n*EntrySize]
		} else if err := b.addLost(off, e); err != nil {
			return err
		}
		b.last = e
		return b.add(e)
	})
	if err == nil {
		err = b.addLost(s.high, s.next)
	}
	if err == nil {
		err = b.flush()
	}
	if errors.Is(err, errTruncated) {
		return nil // the caller reads the queue again
	}
	return err
}

// messages calls found for the messages of a section that the log has, in physical order. If a queue offset is lower than
// the previous one, the numbering of the queue began again, or the offset is corrupt. It is accepted if the next message
// continues it, or if the section ends with it.
func (q *Queue) messages(ctx context.Context, s *section, found func(off int64, e Entry) error) error {
	next, doubt := s.low+1, int64(-1)
	var doubted Entry
	err := q.o.Log.Scan(ctx, q.topic, q.id, s.from, s.to, func(off int64, e Entry) error {
		switch {
		case off <= s.low:
			return nil
		case doubt >= 0 && off == doubt+1:
			if err := found(doubt, doubted); err != nil {
				return err
			}
		case off < next:
			doubt, doubted = off, e
			return nil
		}
		next, doubt = off+1, -1
		return found(off, e)
	})
	if err == nil && doubt >= 0 && doubt == s.high-1 {
		err = found(doubt, doubted)
	}
	return err
}

// builder collects the new entries of a section.
type builder struct {
	q              *Queue
	st             *state  // of the queue before the rebuild
	current, files *reader // read st, and only the files

	entries []byte
	first   int64 // offset of the first entry
	last    Entry // the valid entry before the next one, or zero if there is none

	begin, stored int64 // offset of the first message of the queue, as found and as in its state
}

// end returns the offset of the next entry.
func (b *builder) end() int64 { return b.first + int64(len(b.entries)/EntrySize) }

// restart continues at another offset, without the entries so far.
func (b *builder) restart(off, begin int64) {
	b.first, b.begin, b.entries = off, begin, b.entries[:0]
}

func (b *builder) add(e Entry) error {
	if b.entries = e.AppendTo(b.entries); len(b.entries) < maxRebuildEntries*EntrySize {
		return nil
	}
	return b.flush()
}

// addLost adds the entries of messages that the log does not have, up to an offset. next is the entry of that offset.
func (b *builder) addLost(to int64, next Entry) error {
	if b.last == (Entry{}) {
		// The log begins here. Messages before are lost only if an entry refers to their record, or if the log
		// has never lost a segment.
		off := b.current.next(b.first, to)
		for off < to && b.current.at(off).Offset < b.st.logMin {
			off = b.current.next(off+1, to)
		}
		if b.st.logMin == 0 && to <= next.Offset/framing.MinSize {
			off = b.first
		}
		b.first, b.begin = off, off
	} else if to-b.end() > (next.Offset-b.last.End())/framing.MinSize {
		// There is no room in the log for so many messages: the offsets before do not belong to this queue.
		b.restart(to, to)
	}
	for off := b.end(); off < to; off++ {
		e := b.current.at(off)
		if !e.Real() { // recovery did not count it
			e = b.files.at(off)
		}
		switch isOfRecord := e.Real() && e.Offset >= b.last.End() && e.End() <= next.Offset; {
		case isOfRecord && IsTable(b.q.topic): // the tag may be all that still tells which key the record has changed
			e = e.lostWithTag()
		case isOfRecord:
			e = e.Lost()
		case b.last != Entry{}: // a RocketMQ broker delivers this message twice, instead of garbage
			e = b.last.Lost()
		default:
			e = next.Lost()
		}
		if err := b.add(e); err != nil {
			return err
		}
	}
	return nil
}

// flush replaces entries of the queue by the collected ones: in the tail, and in the files. If these cannot be written,
// it keeps an image of the file in memory.
func (b *builder) flush() error {
	q, off, entries := b.q, b.first, b.entries
	b.first, b.entries = b.end(), b.entries[:0]
	q.fileMu.Lock()
	defer q.fileMu.Unlock()
	var st *state
	q.update(func(next *state) {
		if st = next; next.generation != b.st.generation {
			return
		}
		if next.min == b.stored { // otherwise it has changed since
			next.min, next.firstAt = b.begin, 0
		}
		if first := next.flushed(); off+int64(len(entries)/EntrySize) > first {
			next.tail = slices.Clone(next.tail)
			from := max(off, first)
			copy(next.tail[(from-first)*EntrySize:], entries[(from-off)*EntrySize:])
			entries = entries[:(from-off)*EntrySize]
		}
	})
	b.stored = b.begin
	if st.generation != b.st.generation {
		return errTruncated
	}
	q.protect(off, entries)
	switch {
	case len(entries) == 0:
		return nil
	case !q.o.ReadOnly && !q.closed:
		var err error
		if q.rebuilt, err = q.files.write(off, entries, st.min, q.rebuilt); err == nil {
			for at := off - off%q.files.per; at < off+int64(len(entries)/EntrySize); at += q.files.per {
				q.files.set(at, nil)
			}
			q.setDirty()
			return nil
		}
	}
	for len(entries) > 0 {
		at := off % q.files.per
		// The image ends with the queue: whole files would take 6 GB for 1,000 small queues.
		size := min(q.files.per, st.flushed()-(off-at))
		image, err := q.files.read(off-at, size, nil, false)
		if err != nil {
			return err
		}
		image = append(image, make([]byte, size*EntrySize-int64(len(image)))...)
		n := copy(image[at*EntrySize:], entries)
		q.files.set(off-at, image)
		off, entries = off+int64(n/EntrySize), entries[n:]
	}
	return nil
}
