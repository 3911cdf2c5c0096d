package getmessage

import (
	"context"
	"time"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

const (
	// maxGap is the largest gap between two records of a batch that one read spans. The gap contains records
	// of other queues.
	maxGap = 4 << 10
	// maxTrusted is the size up to which a record is read without checking its head first. The size comes from
	// the queue, which may be corrupt.
	maxTrusted = 1 << 20
	// minOverlap is the number of bytes that a read in the background shares with the read before.
	minOverlap = 8 << 10
)

// readCold makes the bytes of a record available by system call. The same read includes the next records of this batch.
func (s *scan) readCold(ctx context.Context, e consumequeue.Entry) error {
	if s.copied && e.Offset >= s.base && e.End() <= s.base+int64(len(s.data)) {
		return nil
	}
	buf := s.ahead.get(s.reader, s.mapping, e.Offset, e.End())
	if buf == nil {
		var err error
		if buf, err = s.read(ctx, e); err != nil {
			return err
		}
	}
	s.b.refs = append(s.b.refs, buf)
	s.base, s.data, s.copied = buf.from, buf.bytes, true
	if buf.end() < e.End() {
		return message.ErrTruncated
	}
	return nil
}

// read reads a record and the bytes after it in the segment. It reads whole blocks, which a device can write
// directly to the buffer.
func (s *scan) read(ctx context.Context, e consumequeue.Entry) (*buffer, error) {
	if buf := s.ahead.awaitNext(ctx, s.reader, s.mapping, e.Offset, e.End()); buf != nil {
		s.keep(buf, e)
		return buf, nil
	}
	if e.Size > maxTrusted {
		head, err := s.readBuffer(ctx, s.reader.group, e.Offset, message.BlankSize)
		if err != nil {
			return nil, err
		}
		defer head.Release()
		if size, _ := message.Size(head.memory); len(head.bytes) < message.BlankSize || size != e.Size {
			return nil, message.ErrOtherEntry
		}
	}
	const block = pagecache.Sector
	needed := s.extent(e) - e.Offset
	size := s.ahead.size(s.reader, e.Offset, needed)
	from := e.Offset - (e.Offset-s.segmentBase)%block
	to := max(e.Offset+needed, from+size)
	to = min(to+(block-(to-s.segmentBase)%block)%block, s.segmentEnd)
	buf, err := s.readBuffer(ctx, s.reader.group, from, to-from)
	if err == nil && size > needed {
		s.keep(buf, e)
	}
	return buf, err
}

// keep keeps a buffer for the reader's next pulls. If it has the full size, the next read starts in the background. Both
// overlap, so that the next buffer has the record that this one cuts, unless that is much larger than the record of e.
func (s *scan) keep(buf *buffer, e consumequeue.Entry) {
	s.ahead.put(s.reader, s.mapping, buf)
	overlap := (int64(e.Size)/minOverlap + 1) * minOverlap
	if len(buf.bytes) < maxReadAhead || overlap > maxReadAhead/4 || buf.end() >= s.segmentEnd {
		return
	}
	r, group, from := s.Reader, s.reader.group, buf.end()-overlap
	s.ahead.startNext(s.reader, s.mapping, func() *buffer {
		next, _ := r.readBuffer(context.Background(), group, from, maxReadAhead) // the pull that needs it reads again
		return next
	})
}

// readBuffer reads up to n bytes of one segment, when it is the turn of a consumer group.
func (r *Reader) readBuffer(ctx context.Context, group string, from, n int64) (*buffer, error) {
	began := time.Now()
	if err := r.scheduler.acquire(ctx, group); err != nil {
		return nil, err
	}
	defer r.scheduler.release()
	buf := newBuffer(int(n))
	read, err := r.Log.ReadCold(buf.bytes, from)
	if err != nil {
		buf.Release()
		return nil, err
	}
	if r.ColdRead != nil {
		r.ColdRead(read, time.Since(began))
	}
	buf.from, buf.bytes = from, buf.bytes[:read:read]
	return buf, nil
}

// extent returns the end of a read that begins with a record. The read includes the records that follow
// closely and fit into the batch.
func (s *scan) extent(e consumequeue.Entry) int64 {
	to := e.End()
	count, bytes := len(s.b.records)+1, s.b.Bytes+int64(e.Size)
	for rest := s.rest; len(rest) >= 2*consumequeue.EntrySize; {
		rest = rest[consumequeue.EntrySize:]
		next := consumequeue.Decode(rest)
		if s.filter != nil && !s.filter.MatchEntry(next.TagCode) {
			continue
		}
		if !next.Real() || next.Offset < to || next.Offset-to > maxGap || next.End() > s.segmentEnd || s.full(count, bytes, next) {
			break
		}
		to, count, bytes = next.End(), count+1, bytes+int64(next.Size)
	}
	return to
}
