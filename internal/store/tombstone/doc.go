// Package tombstone records which queues of a store were deleted, and where in the log. The log keeps the records of a
// deleted queue until they expire. A tombstone hides them from readers, and from dispatch when it rebuilds a queue.
//
// A deletion is a record in work.DeletionQueue, and its tombstones lie at the end of that record. They pass three
// stages:
//
//  1. Written: the log has the record. A master numbers the next messages from 0, and does no more work for the queues.
//  2. Applied: the record is confirmed, and dispatch has reached it. Readers see the deletion.
//  3. Saved: the file warmlog/deleted, the snapshot of the applied records, has the tombstones.
//
// A store can also have tombstones without a record. All that those need is in unrecorded.go.
//
// Invariant: a queue has at most one applied tombstone, and its records below that physical offset are deleted.
//
// Crash: the file is saved after the records are on disk, and before a checkpoint passes them. So the next Open finds
// each deletion in the file, or dispatches its record again.
//
// Locks: readers take none. Table.fileMu is held during syncs, and is locked before Table.mu. The latter is held
// without I/O, and is locked after the locks of dispatch and of the appender.
package tombstone
