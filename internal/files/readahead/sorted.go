package readahead

import "context"

// Sorted has copies of some records, in which those of a queue lie side by side.
type Sorted interface {
	// Read returns the records of the first n spans without gaps, or nil. It reads the disk for the first need of them.
	Read(ctx context.Context, name Name, spans []Span, need int) (_ *Buffer, n int)
}

// readSorted returns the leading records of which Options.Sorted has intact copies, or nil. Any other record is read
// from the log, which alone can tell that it is corrupt.
func (c *Cache) readSorted(ctx context.Context, name Name, spans []Span, need int) (*Buffer, int) {
	if c.sorted == nil {
		return nil, 0
	}
	buf, n := c.sorted.Read(ctx, name, spans, need)
	if buf == nil {
		return nil, 0
	}
	if buf.verify(name, spans[:n]); buf.intact == 0 {
		buf.Release()
		return nil, 0
	}
	return buf, buf.intact
}
