package replication

import (
	"encoding/binary"
	"fmt"
)

// RocketMQ's replication protocol. All numbers are big-endian:
//
//	slave → master   8  report: physical offset of the end of the slave's log
//	master → slave   8  physical offset of the body
//	                 4  length of the body, which lies within one segment; 0: heartbeat
//	                    body: a part of the log
const (
	reportSize    = 8
	rocketHead    = 12
	maxRocketBody = 4<<20 - rocketHead // RocketMQ's slaves have buffers of 4 MiB
)

// bodyReader extracts the log from the stream of a master.
type bodyReader struct {
	segment int64 // size of this node's segments
	next    int64 // physical offset of the next byte; 0: the first head decides

	head       [rocketHead]byte
	headBytes  int // received bytes of head
	remaining  int // bytes of the current body that were not received yet
	heartbeats int // since the last body
}

// append reads b, the next bytes of the stream, and appends their part of the log to log. Errors wrap errWire or
// errSegmentSize; the body of an invalid head is not appended.
func (r *bodyReader) append(log, b []byte) ([]byte, error) {
	for len(b) > 0 {
		if r.remaining > 0 {
			n := min(r.remaining, len(b))
			log = append(log, b[:n]...)
			r.next += int64(n)
			r.remaining -= n
			b = b[n:]
			continue
		}
		n := copy(r.head[r.headBytes:], b)
		r.headBytes += n
		b = b[n:]
		if r.headBytes < rocketHead {
			return log, nil
		}
		r.headBytes = 0
		if err := r.readHead(int64(binary.BigEndian.Uint64(r.head[:])), int32(binary.BigEndian.Uint32(r.head[8:]))); err != nil {
			return log, err
		}
	}
	return log, nil
}

// readHead validates a head.
func (r *bodyReader) readHead(off int64, n int32) error {
	switch {
	case off < 0 || n < 0 || n > maxRocketBody:
		return fmt.Errorf("%w: body of %d bytes at the physical offset %d", errWire, n, off)
	case r.next != 0 && off != r.next:
		return fmt.Errorf("%w: body at the physical offset %d instead of %d", errWire, off, r.next)
	case n == 0:
		r.heartbeats++
		return nil
	case r.next == 0 && off%r.segment != 0, off%r.segment+int64(n) > r.segment:
		return fmt.Errorf("%w: the body [%d, %d) is not within one segment of %d bytes", errSegmentSize, off, off+int64(n), r.segment)
	}
	r.next, r.remaining, r.heartbeats = off, int(n), 0
	return nil
}
