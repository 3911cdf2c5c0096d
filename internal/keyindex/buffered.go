package keyindex

import (
	"errors"
	"fmt"
	"slices"

	"github.com/warmlog/warmlog/message"
)

// Buffered are the keys that a [Writer] had not written when they were lent. They do not change, and may be used beside
// the writer. The zero value has none.
type Buffered struct {
	keys []pending
	last int64 // physical offset of the newest record that was added
}

// Buffered returns the keys that are not written yet. All earlier keys are in the files when it returns.
func (w *Writer) Buffered() Buffered {
	w.lent = true
	return Buffered{w.buf, w.last}
}

// dropBuffered keeps only a part of the buffered keys.
func (w *Writer) dropBuffered(from, to int) {
	if w.lent {
		w.buf, w.lent = slices.Clone(w.buf[from:to]), false
		return
	}
	w.buf = w.buf[:copy(w.buf, w.buf[from:to])]
}

// covered returns the part of the log whose keys are all buffered. Some keys of the first record may be in a file.
func (b Buffered) covered() Range {
	if len(b.keys) == 0 {
		return Range{}
	}
	return Range{b.keys[0].offset + 1, b.last + 1}
}

// buffered adds the results among the buffered keys, the newest first.
func (s *search) buffered() error {
	keys := s.q.Buffered.keys
	read := int64(-1) // physical offset of the record that was read last, which can have the key twice
	for i := len(keys) - 1; i >= 0 && len(s.found) <= s.q.Max; i-- {
		k := &keys[i]
		if k.hash != s.hash || k.offset == read || k.offset >= s.q.LogEnd || k.store < s.q.From || k.store > s.q.To {
			continue
		}
		if k.offset < s.q.LogMin {
			break
		}
		if s.budget -= recordCost; s.budget <= 0 {
			s.from = k.offset + 1
			break
		}
		if err := s.ctx.Err(); err != nil {
			return err
		}
		read = k.offset
		switch v, err := s.records.Record(k.offset); {
		case errors.Is(err, ErrGone), errors.Is(err, message.ErrCorrupt): // a scan would skip it, too
		case err != nil:
			return fmt.Errorf("keyindex: record at %d: %w", k.offset, err)
		case s.q.Matches(&v):
			s.found = append(s.found, k.offset)
		}
	}
	return nil
}
