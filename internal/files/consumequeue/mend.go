package consumequeue

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/warmlog/warmlog/internal/files/layout"
)

// The number of bytes that an operation counts for in the budget of [Queue.Mend].
const (
	seekCost = 128 << 10 // a listing or random read
	statCost = 4 << 10
)

// Mend checks the files of a writable queue with known bounds, and repairs them as a reader would. A reader repairs
// only the entries that it needs, while a RocketMQ broker would trust all. The changes are complete after the next
// [Queue.Flush], or with [ErrRebuilding] when the rebuild in the background has ended.
//
// It reads all entries only of the files that were changed at or after a time, such as that of the last checkpoint.
// Mend stops after reading about budget bytes, and returns the rest of them. Nothing may be appended during the call.
func (q *Queue) Mend(ctx context.Context, since time.Time, budget int64) (left int64, err error) {
	if err := q.checkWritable(); err != nil {
		return budget, err
	}
	m := mender{q: q, ctx: ctx, budget: budget - seekCost}
	if err := m.mendNames(); err != nil {
		return m.budget, err
	}
	st, err := q.current()
	if err != nil {
		return m.budget, err
	}
	err = m.mendHead(st)
	if err == nil {
		err = m.mendEnd(st)
	}
	for end := st.flushed(); err == nil && end > st.min && m.budget > 0; {
		begin := max(st.min, (end-1)-(end-1)%q.files.per)
		m.budget -= statCost
		info, failed := os.Stat(q.files.path(begin - begin%q.files.per))
		if failed != nil || !info.ModTime().Before(since) {
			err = m.mendEntries(begin, end)
		}
		end = begin
	}
	if err == nil { // an expired file may no longer be the last one
		_, err = q.Expire()
	}
	return m.budget, err
}

// mender is a call of Mend.
type mender struct {
	q      *Queue
	ctx    context.Context
	budget int64
}

// mendNames frees the names that no file has, removes files whose names do not fit the size, and corrects sizes.
func (m *mender) mendNames() error {
	q, f := m.q, &m.q.files
	q.fileMu.Lock()
	defer q.fileMu.Unlock()
	names, err := os.ReadDir(f.dir)
	if errors.Is(err, syscall.ENOTDIR) {
		return errors.Join(layout.MoveAside(filepath.Dir(f.dir), fs.ModeDir), layout.MoveAside(f.dir, fs.ModeDir))
	}
	if missing(err) {
		return nil
	}
	for _, name := range names {
		if _, ok := layout.ParseFileName(name.Name()); ok && !name.Type().IsRegular() {
			err = errors.Join(err, layout.MoveAside(filepath.Join(f.dir, name.Name()), 0))
		}
	}
	if err != nil {
		return err
	}
	_, wrongSizes, err := f.list()
	for _, wrong := range wrongSizes {
		base, _ := layout.ParseFileName(filepath.Base(wrong.File))
		if base%(f.per*EntrySize) != 0 {
			err = errors.Join(err, os.Remove(wrong.File))
			continue
		}
		err = errors.Join(err, f.resize(wrong.File))
		f.set(base/EntrySize, nil)
	}
	return err
}

// mendHead replaces wrong entries before the first message by fillers. The log no longer has their records.
func (m *mender) mendHead(st *state) error {
	q := m.q
	end := min(st.min, st.flushed())
	if end == 0 {
		return nil
	}
	first := (end - 1) - (end-1)%q.files.per
	if st.min < st.max {
		first = st.min - st.min%q.files.per
	}
	if _, err := q.Expire(); err != nil || first >= end {
		return err
	}
	head, err := q.files.read(first, end-first, nil, true)
	m.budget -= int64(len(head))
	if err != nil || len(head) > 0 && isExpired(head, st.logMin) {
		return err
	}
	defer q.KeepNumbering()
	q.fileMu.Lock()
	defer q.fileMu.Unlock()
	q.rebuilt, err = q.files.write(first, repeat(Filler, end-first), st.min, q.rebuilt)
	q.setDirty()
	return err
}

// isExpired reports whether encoded entries are fillers, followed by entries in order below a physical offset.
func isExpired(entries []byte, logMin int64) bool {
	last := int64(-1)
	for b := range slices.Chunk(entries, EntrySize) {
		switch e := Decode(b); {
		case (e == Filler || e == unknown) && last < 0:
		case !e.Real() || e.Offset >= logMin && !e.IsLost() || e.Offset <= last && !e.IsLost():
			return false
		default:
			last = e.Offset
		}
	}
	return true
}

// mendEnd makes the next flush remove entries and files after the end of the queue.
func (m *mender) mendEnd(st *state) error {
	f := &m.q.files
	firsts, _, err := f.list()
	if err != nil || len(firsts) == 0 {
		return err
	}
	first := st.max - st.max%f.per
	rest, err := f.read(st.max, max(f.dataEnd(first)-st.max, 0), nil, true)
	m.budget -= int64(len(rest))
	if err != nil || zero(rest) && firsts[len(firsts)-1] <= st.max {
		return err
	}
	return m.q.Trim()
}

// mendEntries rebuilds the wrong entries between two offsets of one file. It compares the first and the last one with
// the log, and the others with each other.
func (m *mender) mendEntries(begin, end int64) error {
	q := m.q
	entries, err := q.files.read(begin, end-begin, nil, true)
	m.budget -= 2*seekCost + int64(len(entries))
	last, logEnd := int64(-1), q.o.Log.Dispatched()
	for off := begin; off < end && err == nil && m.budget > 0; off++ {
		var e Entry
		if at := (off - begin) * EntrySize; at < int64(len(entries)) {
			e = Decode(entries[at:])
		}
		isOrdered := e.Real() && e.End() <= logEnd && (e.Offset > last || e.IsLost())
		if isOrdered && off != begin && off != end-1 {
			last = e.Offset
			continue
		}
		var changed bool
		if !isOrdered && off > begin { // either of the two can be wrong
			changed, err = m.rebuild(off - 1)
		}
		if err == nil && !changed {
			changed, err = m.rebuild(off)
		}
		if last = e.Offset; err == nil && changed {
			entries, err = q.files.read(begin, end-begin, entries, true)
			m.budget -= int64(len(entries))
			last, off = -1, max(off, q.state.Load().min-1)
		}
	}
	return err
}

// rebuild rebuilds the section around an offset if its entry is wrong, and reports whether it was.
func (m *mender) rebuild(off int64) (bool, error) {
	s, err := m.q.sectionAround(off, false)
	if err != nil || s == nil {
		return false, err
	}
	m.budget -= min(s.to-s.from, inlineBytes) / logShare
	return true, m.q.Rebuild(m.ctx, off, false)
}

// logShare makes a scan of the log count less than the files: it is needed only after a fault.
const logShare = 16
