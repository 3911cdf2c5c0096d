package offsets

import (
	"fmt"

	"github.com/warmlog/warmlog/internal/files/positions"
)

// Options.MaxBytes limits the offsets. The table also remembers deletions, so that no file and no other node brings a
// deleted group back. Those do not count, because no call removes them: package tables limits their number instead.

// size is the size of the table.
type size struct {
	bytes    int   // at the last measurement, and an estimate for later positions
	removals int64 // tables.Consumers.Removals before that measurement
}

// encode returns the file of the table, and its size.
func (t *Table) encode(source positions.Source) ([]byte, size) {
	removals, deletions := t.consumers.Removals(), t.consumers.DeletionBytes()
	text := t.consumers.File(source).Encode()
	return text, size{max(0, len(text)-deletions), removals}
}

// Reserve counts a position that is about to be added towards the size of the table, or returns [ErrFull].
func (t *Table) Reserve(p Position) error {
	if t.contains(p) {
		return nil
	}
	return t.reserve(p, 1)
}

// reserve is Reserve for a number of new positions with the topic and group of p.
func (t *Table) reserve(p Position, count int) error {
	bytes := count * (positionBytes + 2*(nameBytes(p.Topic)+nameBytes(p.Group)))
	if before := t.sizeFor(bytes); t.Admit != nil {
		if err := t.Admit(p, bytes, before); err != nil {
			return err
		}
	}
	t.sizeMu.Lock()
	defer t.sizeMu.Unlock()
	if t.size.bytes+bytes > t.options.MaxBytes {
		return fmt.Errorf("%w: it has %d bytes, the limit is %d", ErrFull, t.size.bytes, t.options.MaxBytes)
	}
	t.size.bytes += bytes
	return nil
}

// sizeFor is Size before some bytes are added. If they do not fit, it measures the room that deletions have made since
// the last save.
func (t *Table) sizeFor(bytes int) int {
	t.sizeMu.Lock()
	defer t.sizeMu.Unlock()
	if t.size.bytes+bytes > t.options.MaxBytes && t.size.removals != t.consumers.Removals() {
		_, t.size = t.encode(positions.Source{})
	}
	return t.size.bytes
}

// Size returns the bytes that count for Options.MaxBytes.
func (t *Table) Size() int {
	t.sizeMu.Lock()
	defer t.sizeMu.Unlock()
	return t.size.bytes
}

// positionBytes is the approximate size of a position in the file, besides the names, which occur twice.
const positionBytes = 64

// nameBytes returns the approximate size of a name in the file. An escaped byte takes up to six.
func nameBytes(name string) int {
	bytes := len(name)
	for _, c := range []byte(name) {
		if c <= '"' || c > '~' || c == '&' || c == '<' || c == '>' || c == '\\' {
			bytes += 5
		}
	}
	return bytes
}
