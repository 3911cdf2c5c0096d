// Package tombstone records which queues of a store were deleted, and where in the log. The log keeps the records of a
// deleted queue until they expire. A tombstone hides them from readers, and from dispatch when it rebuilds a queue.
//
// Invariant: a queue has at most one tombstone, and its records below that physical offset are deleted. A change is on
// disk before it takes effect. There are two exceptions, which have types of their own: a [Deletion] has its queues on
// disk before their position, and a [Trial] is in effect before it is saved.
//
// Crash: each write of the file is atomic, so the next Open finds all tombstones of a change or none. An interrupted
// Deletion leaves tombstones without a position, which recovery passes to [Table.Truncate] or [Table.Decide]. An
// interrupted Trial leaves the former tombstones.
//
// Locks: readers take none. Table.mu orders the changes, and is held during syncs. The caller of a Deletion may take
// the locks of the journal, the appender and the queues while it is held.
package tombstone
