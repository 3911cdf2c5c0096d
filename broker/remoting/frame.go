package remoting

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// ErrFrame means that received bytes are not a valid frame. The connection is closed, because the start of the next
// frame is unknown.
var ErrFrame = errors.New("invalid frame")

const prefixSize = 8 // bytes before the header

// Limits of a header. RocketMQ's headers have up to 30 fields. The longest holds the properties of a message: up to
// 32 KiB, where JSON may need six bytes for one.
const (
	maxHeader = 256 << 10 // bytes
	maxFields = 128
)

// Decode decodes a frame without its first four bytes, the length. c.Body points into b; c.Fields is reused.
func Decode(b []byte, c *Command) error {
	if len(b) < 4 {
		return fmt.Errorf("%w of %d bytes", ErrFrame, len(b))
	}
	encoding, n := Encoding(b[0]), int(binary.BigEndian.Uint32(b)&0xffffff)
	if b = b[4:]; n > len(b) {
		return fmt.Errorf("%w: the header has %d bytes, %d are left", ErrFrame, n, len(b))
	}
	if n > maxHeader {
		return fmt.Errorf("%w: the header has %d bytes, the limit is %d", ErrFrame, n, maxHeader)
	}
	var err error
	switch encoding {
	case JSON:
		err = decodeJSON(b[:n], c)
	case Binary:
		err = decodeBinary(b[:n], c)
	default:
		err = fmt.Errorf("%w: unknown encoding %d of the header", ErrFrame, encoding)
	}
	c.Body = b[n:]
	return err
}

// AppendHead appends a frame without its body, which has the given number of bytes. If the header cannot be encoded as
// Binary, it is encoded as JSON.
func AppendHead(b []byte, c *Command, body int) []byte {
	at := len(b)
	b = append(b, make([]byte, prefixSize)...)
	encoding := c.Encoding
	if encoding == Binary && c.canBinary() {
		b = appendBinary(b, c)
	} else {
		encoding = JSON
		b = appendJSON(b, c)
	}
	n := len(b) - at - prefixSize
	binary.BigEndian.PutUint32(b[at:], uint32(4+n+body))
	binary.BigEndian.PutUint32(b[at+4:], uint32(encoding)<<24|uint32(n))
	return b
}

// Append appends a frame.
func Append(b []byte, c *Command) []byte { return append(AppendHead(b, c, len(c.Body)), c.Body...) }

// reader reads frames. A frame is valid until the next call of next.
type reader struct {
	r         io.Reader
	max       int                   // bytes of a frame
	addMemory func(bytes int) error // called before buf grows, and after it was freed
	buf       []byte
	from, to  int  // buf[from:to] is unread
	filled    bool // the last read has filled buf, so the socket probably had more
}

const (
	minBuffer     = 4 << 10  // bytes
	maxIdleBuffer = 32 << 10 // bytes; a larger buffer is freed when it is empty
)

// hasFrame reports whether a complete frame is buffered.
func (r *reader) hasFrame() bool {
	unread := r.buf[r.from:r.to]
	return len(unread) >= 4 && int64(len(unread)) >= 4+int64(binary.BigEndian.Uint32(unread))
}

// next returns the next frame without its length.
func (r *reader) next() ([]byte, error) {
	if err := r.fill(4); err != nil {
		return nil, err
	}
	n := int64(binary.BigEndian.Uint32(r.buf[r.from:]))
	if n > int64(r.max) || n < 4 {
		return nil, fmt.Errorf("%w of %d bytes, the limit is %d", ErrFrame, n, r.max)
	}
	if err := r.fill(4 + int(n)); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	b := r.buf[r.from+4 : r.from+4+int(n)]
	r.from += 4 + int(n)
	return b, nil
}

// fill reads until n bytes are buffered. The buffer grows with the received bytes, not with n. For a peer that sends
// many small frames it grows up to maxIdleBuffer, so that one system call reads more of them.
func (r *reader) fill(n int) error {
	if r.from == r.to {
		r.from, r.to = 0, 0
		if len(r.buf) > maxIdleBuffer {
			r.free()
		}
	}
	for r.to-r.from < n {
		if r.from > 0 { // only a part of one frame moves
			copy(r.buf, r.buf[r.from:r.to])
			r.from, r.to = 0, r.to-r.from
		}
		if err := r.grow(n); err != nil {
			return err
		}
		m, err := r.r.Read(r.buf[r.to:])
		r.filled = r.to+m == len(r.buf)
		if r.to += m; err != nil && r.to-r.from < n {
			if r.to > r.from && errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
	}
	return nil
}

// grow extends the buffer if it is full, or was too small for the last read. The next frame needs n bytes.
func (r *reader) grow(n int) error {
	var more int
	switch {
	case r.to == len(r.buf):
		more = max(minBuffer, min(3*len(r.buf), n))
	case r.filled && len(r.buf) < maxIdleBuffer:
		more = min(len(r.buf), maxIdleBuffer-len(r.buf))
	default:
		return nil
	}
	if err := r.addMemory(more); err != nil {
		return err
	}
	r.buf = append(r.buf, make([]byte, more)...)
	return nil
}

// free gives up the buffer.
func (r *reader) free() {
	_ = r.addMemory(-len(r.buf)) // fails only for positive values
	r.buf, r.from, r.to = nil, 0, 0
}
