package getmessage

import "io"

// WriteTo writes a prefix, which can be empty, and the records. It returns the number of written bytes.
//
// Deprecated: Use [Batch.WriteFrame].
func (b *Batch) WriteTo(w io.Writer, prefix []byte) (n int64, err error) {
	return b.WriteFrame(w, prefix)
}

// fillDeprecated sets the deprecated field from its successor. Only a pull that skips a record calls it.
func (b *Batch) fillDeprecated() { b.Damaged = b.Corrupt }

// resetDeprecated empties the deprecated field. Each pull calls it, so it stores only the length.
func (b *Batch) resetDeprecated() { b.Damaged = b.Damaged[:0] }
