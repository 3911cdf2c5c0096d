// Package readahead reads records that are not in the page cache, once for all readers that need them.
//
// A pull passes the places of its records to [Cache.Read], and gets a verified copy of them. Readers never hold
// shared memory between calls, so a slow or stopped one keeps nothing from the others.
//
// The records of all queues alternate in the log, so one cache reads for all readers of a store. A stream is a reader
// that moves through a queue, whose entries list the bytes that it needs next. The cache adds up the cost of exact
// reads for the streams near a place, and compares it with the cost of a scan. It measures both from its own reads: a
// volume with 3,000 reads and 131 MB a second scans 44 kB in the time of one request, so a scan is cheaper there if the
// wanted records are closer than that. Exact reads are submitted together, with io_submit where the system has it.
//
// Each stream claims the part of the log that it will reach soon, so slow and stopped readers claim little of the
// budget. If the budget has no room, a reader reads its records alone. A store gives a quarter of
// Options.ReadAheadBytes to the entries of queues, which are copied in blocks that grow for a sequential reader.
//
// # Why buffers of its own
//
// The alternative is a window of the page cache that is dropped behind its last reader. Options.KeepCold reads through
// the page cache without even paying for the drop, and is slower with many queues: the kernel allocates, charges and
// maps each page, and every pull has to ask whether its records have arrived. Pages in such a window would also count
// as resident, and keep a lagging consumer at the master.
//
// # Files
//
//	read.go, lookup.go     the steps of a read by queue, and by physical offset
//	sorted.go              asks the backlog cache first
//	pins.go, copy.go       pin the extents of a reader; copy and verify its records
//	stream.go, streams.go  where the readers are, how fast they move, and which part of the log each one claims
//	convoy.go              keeps fast readers of one scan together
//	plan.go, costs.go      scan or exact reads, and how far ahead
//	memory.go, arena.go    the budget: which extents are kept and evicted
//	load.go, disk.go       reads into the arena, and past it
//
// # Invariants
//
//   - An extent contains only bytes that were below the high watermark, and is found only with the file that it
//     was read from. A truncation replaces the file and empties the cache. A pull checks the bounds of the log
//     first, so it cannot reach the extents of a deleted segment. FuzzReads and FuzzColdReads test these edges.
//   - A frame is neither reused nor unmapped while a read fills it or a reader copies from it.
//   - If the cache cannot supply a record, the reader reads it alone. Only that read reports errors.
//
// # Locks
//
// Cache.mu → the lock of an iosched.Line. Methods of Log, Queue and Filter are called without a lock.
package readahead
