// Package indexer keeps the key index of a store in line with its log. Package keyindex has the files and the searches.
//
// A write of keys changes the whole slot table of an index file, and can wait for the disk. So dispatch only collects
// keys in memory, and [Indexer.WriteLoop] and checkpoints write them. If a write fails, or is so slow that the buffer
// fills up, the indexer skips the keys of all further records. The next [Indexer.Sync] reads them from the log.
//
// A checkpoint in the background stops reading skipped keys when the next one is due, so the index can stay behind for
// long. Store.Checkpoint and Close wait until it is complete.
//
// Searches also read the parts of the log whose index files are lost or corrupt, except those in the [KeylessSet].
// Checkpoints record the largest keyless ranges, for the next Open and for read-only stores. If none are recorded, as
// in a store of RocketMQ, the first search has to find them.
//
// Invariant: the files, followed by the buffer, have the keys of the log in physical order and without a gap, up to the
// first skipped record. Searches read the log from there on. The buffer has a fixed limit.
//
// Crash: keys are durable below the offset that Sync has returned, which the checkpoint records. A kill loses the
// buffer, and a power cut any page that was written since. [Indexer.Open] keeps the files up to the first record whose
// keys they may lack, and adds the rest from the log. That rule is in open.go, and survey.go of package keyindex checks
// the files for it.
//
// Locks are taken in this order: Indexer.fileMu, Indexer.mu, KeylessSet.mu. fileMu is held during waits for the disk,
// so dispatch and searches never take it. The functions that Collect and Exclusive call may take the locks of the
// tombstones, the appender and the queues.
package indexer
