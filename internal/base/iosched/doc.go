// Package iosched paces the background I/O of a store, so that the syncs of its log do not queue behind it.
//
// A disk serves requests roughly in order. A sync that arrives behind megabytes of read-ahead waits for all of them,
// and does so for each of its steps. While the log is being synced, background I/O therefore runs in turns of about
// a millisecond. docs/page-cache.md gives the reasons for the rules.
//
//	line.go       limits concurrent reads; consumer groups and kinds of work take turns
//	disk.go       admits background I/O in turns, and keeps them away from syncs
//	speed.go      how many bytes a turn has, and how often one begins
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
