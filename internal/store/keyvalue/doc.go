// Package keyvalue keeps the tables of package kv: the last value of each key, in the commit log.
//
// A table is queue 0 of a topic whose name begins with consumequeue.TablePrefix. Each set or delete is a record there
// (record.go), so it is synced, replicated and truncated like a message, and can be part of an atomic batch. The
// version of a value is the physical offset of that record plus one. So no version returns after a table was dropped.
//
// Each node reads the confirmed records into a sorted index (index.go, replay.go). The index has the places of the
// values, and has no file. A master also remembers the records that are not confirmed yet, because it compares expected
// versions with all that it has written (table.go, write.go).
//
// # Retention
//
// A value must outlast its segment. So the log has marks, each with a keep point: all live values of all tables lie
// at or above that physical offset (marks.go). Retention deletes nothing from the newest keep point on, and a replay
// begins there. The master raises the keep point by appending the values below it again, with their versions
// (copies.go). A slave or a tool thus needs only the newest mark to keep the tables. A summary before the mark tells a
// watcher whether a change has left the log (summary.go).
//
// # Old state
//
// The replication of a store decides whether its log is current, and reads wait for that (currency.go).
//
// # Corruption
//
// A replay cannot skip a corrupt record, because an older value of its key would take its place. If the key of the
// record is intact, the index has that key as lost. Otherwise the index has a hole, and each key that the record may
// have changed counts as lost. The tag of a record is a hash of its key, and the queue has a copy of it. So a hole
// usually concerns one key. Without that tag, it concerns all keys that have not changed since.
//
// Invariant: a mark follows the copies that it relies on, in the same term. A log that has a mark has those, too.
//
// Locks are taken in this order: Tables.preparing, Tables.writing, table.reading, table.mu or Tables.mu. An append
// holds the store's gate, and takes Tables.writing between the locks of deduplication and of the appender. No lock is
// held while a reader waits for a repair.
package keyvalue
