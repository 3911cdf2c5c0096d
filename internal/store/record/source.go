// Package record reads single records of a store and verifies them. It serves every reader but the pulls of package
// getmessage, which map resident records, and the scans of the log.
//
// It reads with system calls, and only [Source.Value] touches mapped pages of the log. It applies no trims: see
// package view.
//
// Invariant: a record is given up only after its queue entry was rebuilt, and after a wait for its repair.
package record

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/framing"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/internal/store/rewinds"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

// Source is the log of a store for its readers. Its methods may be called concurrently.
type Source struct {
	Log *commitlog.Log
	// ReadAhead serves [Source.At] and [Source.Stream].
	ReadAhead *readahead.Cache
	// LastRewind returns the last truncation or deletion.
	LastRewind func() *rewinds.Rewind
	// AwaitRepair waits for the repair of the record at a physical offset, and reports whether to read it once more.
	AwaitRepair func(ctx context.Context, off int64) (again bool, err error)
	// IsAwaited reports whether accepted work waits for a node that may still repair that record. It may be nil.
	IsAwaited func(off int64) bool
}

// ErrAwaited comes with the corruption of a record that another node may still repair. A reader that would give the
// record up for good tries again later instead.
var ErrAwaited = errors.New("another node, or a missing segment, may have the record intact")

// await waits for the repair of a record. isAwaited is from before the next read, because a repair ends the wait for
// all nodes.
func (s *Source) await(ctx context.Context, off int64) (again, isAwaited bool, err error) {
	again, err = s.AwaitRepair(ctx, off)
	return again, s.IsAwaited != nil && s.IsAwaited(off), err
}

// markAwaited adds ErrAwaited to a corruption if isAwaited is set.
func markAwaited(err error, isAwaited bool) error {
	c, isCorrupt := errors.AsType[*message.CorruptionError](err)
	if !isAwaited || !isCorrupt {
		return err
	}
	return &message.CorruptionError{File: c.File, Offset: c.Offset, Err: fmt.Errorf("%w; %w", c.Err, ErrAwaited)}
}

// At reads the record at a physical offset into buf or a larger buffer, which it returns for the next call.
// Neighbouring records on disk share their reads. If only a checksum is wrong, the view is valid beside the error.
func (s *Source) At(ctx context.Context, off int64, buf []byte) (message.View, []byte, error) {
	found := false
	if !s.isResident(off) {
		buf, found = s.ReadAhead.Lookup(off, buf)
	}
	if found {
		if v, ok := decodeAt(buf, off); ok {
			return v, buf, nil
		}
	}
	v, buf, err := s.readVerified(off, 0, buf)
	if !errors.Is(err, message.ErrCorrupt) || s.IsBlank(off, buf) {
		return v, buf, err
	}
	again, isAwaited, failed := s.await(ctx, off)
	if again {
		v, buf, err = s.readVerified(off, 0, buf)
	}
	return v, buf, cmp.Or(failed, markAwaited(err, isAwaited))
}

// Value is [Source.At] for a record with a known size, in a new buffer. It is for records that are read again and again
// in any order, so it leaves them in the page cache. It copies a resident one without a system call, in half the time.
func (s *Source) Value(ctx context.Context, off int64, size int32) (message.View, error) {
	buf := s.copyResident(off, int64(size))
	if buf == nil {
		_, buf, _ = s.Log.ReadCached(off, size, nil) // At gets the error
	}
	if v, ok := decodeAt(buf, off); ok {
		return v, nil
	}
	v, _, err := s.At(ctx, off, nil)
	return v, err
}

// copyResident returns some bytes of the log, or nil unless they are known to be in the page cache.
func (s *Source) copyResident(off, size int64) (copied []byte) {
	base, data, mapping, err := s.Log.Map(off)
	if err != nil {
		return nil
	}
	defer mapping.Release()
	if at := off - base; at+size <= int64(len(data)) && (off >= s.Log.Fresh() || isInMemory(mapping, at, size)) {
		_ = mapfile.Guard(func() { // the system call gets the error
			from := data[at : at+size]
			to := make([]byte, len(from)) // faster than bytes.Clone, which rounds the capacity up and clears the rest
			copy(to, from)
			copied = to
		})
	}
	return copied
}

// IsBlank reports whether bytes at a physical offset begin the blank at the end of their segment.
func (s *Source) IsBlank(off int64, b []byte) bool {
	if len(b) < framing.BlankSize {
		return false
	}
	size, magic := framing.Size(b)
	return magic == framing.MagicBlank && (off+int64(size))%s.Log.SegmentSize() == 0
}

// readVerified is [commitlog.Log.ReadRecord] that also compares checksums. If only those fail, the view is valid.
func (s *Source) readVerified(off int64, size int32, buf []byte) (message.View, []byte, error) {
	v, buf, err := s.Log.ReadRecord(off, size, buf)
	if err != nil {
		return v, buf, err
	}
	if err := v.Check(); err != nil {
		return v, buf, s.Log.Corruption(off, err)
	}
	return v, buf, nil
}

// isResident reports whether a byte of the log is known to be in the page cache.
func (s *Source) isResident(off int64) bool {
	if off >= s.Log.Fresh() {
		return true
	}
	base, _, mapping, err := s.Log.Map(off)
	if err != nil {
		return false
	}
	defer mapping.Release()
	return isInMemory(mapping, off-base, 1)
}

func isInMemory(mapping pagecache.Mapping, at, size int64) bool {
	presence, _ := mapping.Lookup(at, size)
	if presence == pagecache.Unknown {
		presence = mapping.Query(at, size).Presence
	}
	return presence == pagecache.InMemory
}

// decodeAt decodes and verifies bytes that should be exactly the record at a physical offset.
func decodeAt(record []byte, off int64) (message.View, bool) {
	v, err := message.Decode(record)
	return v, err == nil && int(v.Size()) == len(record) && v.CheckAt(off) == nil
}

// End returns the physical offset after a record.
func End(v *message.View) int64 { return v.PhysicalOffset() + int64(v.Size()) }
