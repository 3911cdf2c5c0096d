// Package readahead reads records that are not in the page cache, once for all readers that need them.
//
// A pull passes the places of its records to [Cache.Read], and gets a copy of them. Readers never hold shared memory
// between calls, so a slow or stopped one keeps nothing from the others. docs/page-cache.md gives the reasons for the
// design.
//
//	read.go, lookup.go     the steps of a read by queue, and by physical offset
//	pins.go                pins the extents that a reader copies from
//	stream.go, streams.go  where the readers are, how fast they move, and which part of the log each one claims
//	convoy.go              keeps fast readers of one scan together
//	plan.go, costs.go      scan or exact reads, and how far ahead
//	memory.go, arena.go    the budget: which extents are kept and evicted
//	load.go, disk.go       reads into the arena, and past it
//
// # Invariants
//
//   - An extent contains only bytes that were below the high watermark, and is found only with the file that it
//     was read from.
//   - A frame is neither reused nor unmapped while a read fills it or a reader copies from it.
//   - If the cache cannot supply a record, the reader reads it alone. Only that read reports errors.
//
// # Locks
//
// Cache.mu → the lock of an iosched.Line. Methods of Log, Queue and Filter are called without a lock.
package readahead
