package replication

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"
)

// greeting is the first message of a slave. It cannot be a report of RocketMQ's protocol, because an offset is never
// negative. A RocketMQ master reads it as a report, which does no harm.
const greeting = "\x80warmlog"

// kind is the type of a frame.
type kind byte

const (
	kindHello     kind = 1 + iota // from the slave: JSON of hello
	kindRefuse                    // from either end, before it closes the connection: JSON of refusal
	kindWait                      // from either end: a heartbeat before the slave follows
	kindWelcome                   // from the master: where the slave continues, JSON of welcome
	kindLog                       // from the master: logHead and a part of the log, or the head of a commitlog.LongBlank; without either, a heartbeat
	kindAck                       // from the slave: ack, also as a heartbeat
	kindDeletions                 // from the master: queues that were deleted at this offset of the log, as JSON
	kindDocument                  // from either end: JSON of Document
	kindProof                     // from either end: nonces and MACs, see Security.mac and logRange.mac

	kindDocumentHead // from either end: JSON of documentHead; the data follow in parts
	kindDocumentPart // from either end: the next bytes of that document
	kindDocumentAck  // from either end: the number of handled frames of documents, in 8 bytes
	kindNumbering    // from the slave after the welcome, and from the master in answer: JSON of numbering
	kindCompare      // from either end, after the welcome: its bytes of the compared range; see compare.go
	kindCorrupt      // from the master: JSON of corruptPart
	kindFetch        // from either end: JSON of fetch
	kindBytes        // from either end: the answer to a fetch

	// Only on the connection for fetches: see supply.go.
	kindRead     // from the master: JSON of read
	kindReadHead // from the slave: JSON of readHead
	kindReadPart // from the slave: the next bytes of the records of that answer

	kindStream // from either end of the connection of a caller: the next bytes; see calls.go

	kindEnd // follows the last kind
)

// Head of a frame. All numbers are big-endian:
//
//	 0  8  xxhash64 of the rest of the frame
//	 8  4  length of the content
//	12  1  kind
//	13  3  0
const (
	headSize  = 16
	hashBytes = 8
)

const (
	maxProof     = 1 << 10   // bytes of a frame before both ends are authenticated
	maxHello     = 256 << 10 // bytes of a follower's hello
	maxFrame     = 16 << 20  // bytes of other frames; documents are the largest
	blockSize    = 256 << 10 // bytes of the log in one frame
	logHeadSize  = 24
	ackSize      = 24
	logFrameSize = headSize + logHeadSize + blockSize
)

// seal writes the head of a frame. Its content must be complete.
func seal(b []byte, k kind) []byte {
	binary.BigEndian.PutUint32(b[8:], uint32(len(b)-headSize))
	b[12], b[13], b[14], b[15] = byte(k), 0, 0, 0
	binary.BigEndian.PutUint64(b, xxhash.Sum64(b[hashBytes:]))
	return b
}

// encode returns a frame with a JSON value.
func encode(k kind, v any) ([]byte, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	return seal(append(make([]byte, headSize, headSize+len(text)), text...), k), nil
}

// frames reads frames.
type frames struct {
	r   io.Reader
	max int // bytes of a frame
	buf []byte
}

// next returns the content of the next frame. It is valid until the next call. If the frame is invalid, the error wraps
// errWire.
func (f *frames) next() (kind, []byte, error) {
	if usual := min(headSize+f.max, logFrameSize); cap(f.buf) < usual {
		f.buf = make([]byte, usual)
	}
	head := f.buf[:headSize]
	if _, err := io.ReadFull(f.r, head); err != nil {
		return 0, nil, err
	}
	n := int(binary.BigEndian.Uint32(head[8:]))
	k := kind(head[12])
	if n > f.max || k == 0 || k >= kindEnd || head[13]|head[14]|head[15] != 0 {
		return 0, nil, fmt.Errorf("%w: kind %d, %d bytes", errWire, k, n)
	}
	// The buffer grows with the received bytes: the length alone must not reserve memory.
	for have := headSize; have < headSize+n; {
		to := min(headSize+n, max(cap(f.buf), 2*have))
		if to > cap(f.buf) {
			f.buf = append(make([]byte, 0, to), f.buf[:have]...)
		}
		m, err := io.ReadFull(f.r, f.buf[have:to])
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return 0, nil, err
		}
		have += m
	}
	b := f.buf[:headSize+n]
	if want := binary.BigEndian.Uint64(b); xxhash.Sum64(b[hashBytes:]) != want {
		return 0, nil, fmt.Errorf("%w: wrong checksum: kind %d, %d bytes", errWire, k, n)
	}
	return k, b[headSize:], nil
}

// decode decodes the JSON value of a frame.
func decode[T any](k kind, b []byte) (v T, err error) {
	if err := json.Unmarshal(b, &v); err != nil {
		return v, fmt.Errorf("%w: kind %d: %w", errWire, k, err)
	}
	return v, nil
}

// logHead precedes the bytes of the log in a frame:
//
//	 0  8  physical offset of the first byte; in a heartbeat, of the next one that will be sent
//	 8  8  high watermark of the sender
//	16  8  time on the sender's clock, which the receiver returns in its next acknowledgement
type logHead struct{ off, visible, clock int64 }

func (h logHead) put(b []byte) {
	binary.BigEndian.PutUint64(b, uint64(h.off))
	binary.BigEndian.PutUint64(b[8:], uint64(h.visible))
	binary.BigEndian.PutUint64(b[16:], uint64(h.clock))
}

func decodeLog(b []byte) (logHead, []byte, error) {
	if len(b) < logHeadSize {
		return logHead{}, nil, fmt.Errorf("%w: %d bytes of the log", errWire, len(b))
	}
	at := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[i:])) }
	h := logHead{at(0), at(8), at(16)}
	if h.off < 0 || h.visible < 0 || h.off > h.off+int64(len(b)) {
		return h, nil, fmt.Errorf("%w: physical offset %d, high watermark %d", errWire, h.off, h.visible)
	}
	return h, b[logHeadSize:], nil
}

// ack has the ends of a slave's log, as physical offsets, and the clock of the last logHead; eight bytes each.
type ack struct{ written, flushed, clock int64 }

func (a ack) frame() []byte {
	b := make([]byte, headSize, headSize+ackSize)
	b = binary.BigEndian.AppendUint64(b, uint64(a.written))
	b = binary.BigEndian.AppendUint64(b, uint64(a.flushed))
	return seal(binary.BigEndian.AppendUint64(b, uint64(a.clock)), kindAck)
}

func decodeAck(b []byte) (a ack, err error) {
	if len(b) != ackSize {
		return a, fmt.Errorf("%w: an acknowledgement of %d bytes", errWire, len(b))
	}
	a = ack{int64(binary.BigEndian.Uint64(b)), int64(binary.BigEndian.Uint64(b[8:])), int64(binary.BigEndian.Uint64(b[16:]))}
	if a.flushed < 0 || a.written < a.flushed {
		return a, fmt.Errorf("%w: log written up to %d, flushed up to %d", errWire, a.written, a.flushed)
	}
	return a, nil
}
