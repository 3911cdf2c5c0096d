package repair

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/message"
)

const (
	// maxQueues limits the queues whose messages are sent with a corrupt range, so that they fit into a frame.
	maxQueues = 1 << 14
	// maxZeros is the size of a range above which the zeros at the end of its segment are not written.
	maxZeros = 8 << 20
	// readSize is the size of a read in bytes.
	readSize = 1 << 20
)

// Export prepares a corrupt range for a follower. It adds the messages that the queues have in it, and returns its
// bytes without the zeros at their end: a corrupt blank can be nearly as large as its segment.
func (r *Repairer) Export(ctx context.Context, listed corrupt.Range) (corrupt.Range, []byte, error) {
	d := r.o.Dispatcher
	d.CatchUp()
	if d.Offset() >= listed.To {
		listed.Messages = d.MessagesIn(ctx, listed.From, listed.To, maxQueues)
	}
	var all []byte
	for at := listed.From; at < listed.To; at += readSize {
		b, err := r.Read(at, min(at+readSize, listed.To))
		if err = errors.Join(err, ctx.Err()); err != nil {
			return listed, nil, err
		}
		if b = bytes.TrimRight(b, "\x00"); len(b) > 0 {
			all = append(padded(all, at-listed.From), b...)
		}
	}
	return listed, all, nil
}

// padded appends zeros to a slice that has fewer than n bytes.
func padded(b []byte, n int64) []byte { return append(b, make([]byte, max(0, n-int64(len(b))))...) }

// Validate returns an error if a range that another node has sent cannot be a part of this log.
func (r *Repairer) Validate(received corrupt.Range) error {
	size := r.log.SegmentSize()
	base := received.From - received.From%size
	left := base + size - received.To
	valid := received.From >= 0 && base <= received.Previous && received.Previous <= received.From &&
		received.From < received.To && received.Size() >= framing.BlankSize && (left == 0 || left >= framing.BlankSize)
	room := received.Size() / framing.MinSize
	var sum int64 // a record can be in several queues, whose names it then contains
	for _, m := range received.Messages {
		sum += m.Count
		valid = valid && m.Count > 0 && m.Count <= room && sum <= received.Size()
	}
	if !valid {
		return fmt.Errorf("invalid corrupt range from %d to %d, with segments of %d bytes",
			received.From, received.To, size)
	}
	return nil
}

// Import appends the result of a leader's Export to the log of a follower.
func (r *Repairer) Import(ctx context.Context, received corrupt.Range, b []byte) error {
	if err := r.Validate(received); err != nil {
		return err
	}
	size, end := r.log.SegmentSize(), r.o.Appender.End()
	begins := len(r.log.Segments()) == 0 && received.From%size == 0
	if received.From != end && !begins || int64(len(b)) > received.Size() {
		return fmt.Errorf("%w: %d corrupt bytes at %d, the log ends at %d",
			commitlog.ErrDiscontinuous, len(b), received.From, end)
	}
	if received.To%size == 0 && received.Size() > maxZeros {
		b = padded(b, framing.BlankSize)
	} else {
		b = padded(b, received.Size())
	}
	err := r.o.WhileOpen(func() error { return r.list.Add(received) })
	if err == nil {
		err = r.o.AppendRaw(ctx, received.From, b)
	}
	if r.o.Appender.End() < received.To {
		return errors.Join(err, r.o.WhileOpen(func() error { return r.list.Replace(received) }))
	}
	r.warn("corrupt bytes of the master are stored as they are", "error", Describe(r.log, received))
	return err
}

// Salvage appends the beginning of bytes that a follower has refused, from a leader that has no Export: the valid
// records, or else a corrupt range. That must be shown to be at its place, by the head of its record or by a later
// record of the segment. Salvage returns the number of appended bytes.
func (r *Repairer) Salvage(ctx context.Context, off int64, b []byte) (int, error) {
	size := r.log.SegmentSize()
	items, end := parse(off, b, size, isNeverValid).items, off
	for ; len(items) > 0 && items[0].from == end && items[0].to <= off+int64(len(b)); items = items[1:] {
		end = items[0].to
	}
	if end > off {
		return int(end - off), r.o.AppendRaw(ctx, off, b[:end-off])
	}
	found := corrupt.Range{Previous: off, From: off}
	if v, err := message.Decode(b); err == nil && v.PhysicalOffset() == off {
		found.To = off + int64(v.Size())
	} else if len(items) > 0 && !beginsWithBlank(b[:items[0].from-off]) {
		found.To = items[0].from
	}
	if r.Validate(found) != nil {
		return 0, nil
	}
	return int(found.Size()), r.Import(ctx, found, b[:found.Size()])
}

// beginsWithBlank reports whether bytes begin with a blank. If that is invalid, the leader may have smaller segments.
func beginsWithBlank(b []byte) bool {
	return len(b) >= framing.BlankSize && binary.BigEndian.Uint32(b[4:]) == framing.MagicBlank
}

func isNeverValid(int64) bool { return false }
