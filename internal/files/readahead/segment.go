package readahead

import (
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/pagecache"
)

// segment is the visible part of a file of the log.
type segment struct {
	base, end int64
	// file identifies the file, and is only compared. After a truncation, another file has other bytes at the same
	// offsets.
	file   pagecache.Mapping
	align  int64 // of reads
	direct bool  // it can be read in batches
}

// segmentAt returns the segment that contains a physical offset.
func (d *disk) segmentAt(off int64) (segment, error) {
	base, data, mapping, err := d.log.Map(off)
	if err != nil {
		return segment{}, err
	}
	defer mapping.Release()
	seg := segment{base: base, end: base + int64(len(data)), file: mapping, align: pagecache.Sector}
	// Direct reads delay the writes to their file. So the segment must be full, or the log idle.
	if file, ok := mapping.(*mapfile.File); ok && d.direct &&
		(file.Size() == int64(len(data)) || d.log.Fresh() == seg.end) {
		align := mapfile.BatchAlignment(file)
		seg.align = max(seg.align, align)
		seg.direct = align > 0
	}
	return seg, nil
}

// floor rounds a physical offset down to a multiple of unit within the file. unit is a power of two.
func (s segment) floor(off, unit int64) int64 { return s.base + (off-s.base)&^(unit-1) }

// ceil rounds a physical offset up likewise, at most to the end.
func (s segment) ceil(off, unit int64) int64 { return min(s.floor(off+unit-1, unit), s.end) }

// leading returns the spans that end within the segment.
func (s segment) leading(spans []Span) []Span {
	for len(spans) > 0 && spans[len(spans)-1].To > s.end {
		spans = spans[:len(spans)-1]
	}
	return spans
}
