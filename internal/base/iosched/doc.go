// Package iosched paces the background I/O of a store, so that the syncs of its log do not queue behind it.
//
// A disk serves requests roughly in order. A sync that arrives behind megabytes of read-ahead waits for all of them,
// and does so for each of its steps. While the log is being synced, background I/O therefore runs in turns of about
// a millisecond:
//
//   - A turn is short, so that a sync which meets one loses little. Where even the fastest sync is slow, turns are
//     longer, because most of their time would otherwise transfer nothing.
//   - A sync meets at most one turn. A turn that is due during a sync waits for its end.
//   - The rate of turns stays a little below the limit of the disk, because a cloud volume delays all requests once its
//     budget is used up.
//   - Reads and writes alternate, and so do consumer groups within the reads.
//
// Pulls from disk, the copy for a slave, scans, snapshots and the write-back before a checkpoint run in turns. Reads of
// resident bytes, of the last 4 MiB of the log and of a single record by its offset need none. Neither do the zeros
// ahead of a Flushed log: they pause during a sync, and turns yield to them. A slave also reads without turns while no
// append waits for its syncs: see spare.go.
//
// # Write-back
//
// A checkpoint cannot take turns for ever: it would fall behind a busy log without bound. But if it synced its files at
// once, the syncs of the log would wait for all their pages. So its [Urgency] grows with the log, in three steps:
//
//   - At first it takes turns. Clean parts of its files need none.
//   - After 32 MiB it hurries. It writes a piece of up to 8 files after each sync of the log, and turns yield to it.
//   - After 128 MiB, and on a full disk, it leaves the rest to its sync.
//
// # Files
//
//	line.go       limits concurrent reads; consumer groups and kinds of work take turns
//	disk.go       admits background I/O in turns, and keeps them away from syncs
//	speed.go      how many bytes a turn has, and how often one begins
//	spare.go      when the reads of a slave need no turns
//	limit.go      the rate limit that a user sets for a tool
//	writeback.go  dirty pages of other files, before their sync
//
// # Invariants
//
//   - A sync never waits for the scheduler, except that a long one lets the running piece end.
//   - A turn begins only after all I/O of the last one has ended.
//   - A turn begins between two syncs, or after it has waited for maxYield. So no work starves.
//   - Only turns with a known number of bytes change the rate. Write-back does not know how many pages are dirty.
//   - Without a recent sync or a rate limit, nothing waits.
//
// # Locks
//
// No other lock is taken with one of this package held, and none is held during I/O or a wait.
package iosched
