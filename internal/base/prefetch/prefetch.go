// Package prefetch asks the processor to load bytes into its cache. Unlike a load, a prefetch neither waits nor faults,
// whatever its address.
package prefetch

// Bytes prefetches a slice.
func Bytes(b []byte) { lines(b) }

// Heads prefetches the first n bytes of each record. Above 128 bytes it leaves gaps. entries are those of a consume
// queue, and data is a segment that begins at the physical offset base.
func Heads(data, entries []byte, base, n int64) { records(data, entries, -base, 0, n/2) }

// Tails is like [Heads] for n bytes that begin at a distance before the end of each record.
func Tails(data, entries []byte, base, distance, n int64) {
	records(data, entries, -base-distance, -1, n/2)
}
