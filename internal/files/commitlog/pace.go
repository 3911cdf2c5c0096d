package commitlog

import "time"

// Distances between the end of the log and the prepared space. They are short, because zeros are written for
// nothing if they are synced before records overwrite them, and because a sync writes the whole piece that
// contains a record. So the distance is the amount that arrives within milliseconds, and pieces are small at
// low rates. Where the file system has large folios, a piece becomes one folio, and one of maxPiece bytes a huge page:
// the writer and each reader map it with a single fault.
const (
	minPiece      = 16 << 10
	maxPiece      = 2 << 20
	pieceShare    = 256 // of the bytes that arrive within a second
	distanceShare = 64  // of the bytes that arrive within a second
	maxDistance   = 8 << 20
	minAhead      = 128 << 10
	minReserved   = reserveStep / 2
	leadInSync    = 4 // during a sync, space is allocated only when this part of the usual lead is left
	segmentShare  = 8 // the next segment is created when this part of the current one is left
	zeroDistance  = 16 << 20
	zeroShare     = 8 // of the bytes that were appended so far
	minZeroPiece  = 256 << 10
	pageSize      = 4096
	pollInterval  = 2 * time.Millisecond
	ratePeriod    = 32 * time.Millisecond // over which the rate is averaged
	lastingPeriod = time.Second           // over which the lasting rate is averaged
)

// pace has the rate of appends and the lasting rate, in bytes per second.
type pace struct{ rate, lasting float64 }

// after returns the pace after some bytes have arrived within a time.
func (p pace) after(bytes int64, within time.Duration) pace {
	average := func(rate float64, period time.Duration) float64 {
		return (rate*period.Seconds() + float64(max(0, bytes))) / (period + within).Seconds()
	}
	return pace{average(p.rate, ratePeriod), average(p.lasting, lastingPeriod)}
}

// burstPiece is the largest piece of a burst, in bytes. A huge page needs a free block of its size. A virtual machine
// returns such blocks to its host, and their first use then takes seven times as long as that of smaller ones.
// A lasting load uses up the smaller blocks anyway, and huge pages then save a tenth of the kernel's time.
const burstPiece = 256 << 10

// piece returns how many zeros are written at once in Written mode.
func (p pace) piece() int64 {
	return min(pieceFor(int64(p.rate)), max(burstPiece, pieceFor(int64(p.lasting))))
}

// ahead returns how many bytes to prepare, up to a limit: as many as were appended so far. A busy log reaches the limit
// within milliseconds, and a quiet one stays small.
func (p *preallocator) ahead(limit int64) int64 {
	return min(max(p.a.End()-p.since.Load(), minAhead), limit)
}

// pieceFor returns how many zeros are written at once at a rate of bytes per second. It is a power of two.
func pieceFor(rate int64) int64 {
	piece := int64(minPiece)
	for piece < min(rate/pieceShare, maxPiece) {
		piece *= 2
	}
	return piece
}

// An append of minWrite bytes or more is written by a system call in Written mode, too. That costs less than small
// pieces or small pages do. It is copied into the mapping if pieceAppends of its size fit into the piece for the rate,
// and the file has large folios: those are prepared on another processor, and the copy takes a fifth of the time of the
// call.
const (
	minWrite     = 16 << 10
	pieceAppends = 4
)

// prefersWrite reports whether an append of n bytes should bypass the mapping.
func (p *preallocator) prefersWrite(n int64) bool {
	return n >= minWrite && (n >= p.maxMapped.Load() || p.hasSmallPages.Load())
}
