// Package warmlog is a storage engine for message brokers. It keeps a commit log with consume queues and a key index,
// in the file formats of Apache RocketMQ 4.9 to 5.5.
//
// A [Store] is a directory. [Open] locks it, recovers it if necessary, and continues at the end of the log:
//
//	store, err := warmlog.Open(dir, warmlog.Options{})
//	placed, err := store.Append(ctx, &message.Message{Topic: "orders", Tags: "paid", Body: body})
//
//	var batch getmessage.Batch
//	err = store.Get(ctx, &getmessage.Request{Group: "billing", Topic: "orders", Offset: 7}, &batch)
//	for _, record := range batch.Records() { … }
//	batch.Release()
//
// Records are views of the mapped log, without a copy. They stay valid until Release, even if their segment is deleted.
//
// With [Options.ReadOnly], Open takes no lock and changes nothing. Another process, or a RocketMQ broker, may be writing
// the store, and the reader follows it.
//
// The manual is in the directory docs of the repository. store.md describes this package.
//
// # Durability
//
// [Written] messages survive a crash of the process. The log is synced every half second, so a power cut can lose the
// newest messages, including some that consumers have seen. [Flushed] messages survive a power cut, and consumers see
// them only after the sync. After a failed sync, appends fail with [ErrFailed] until the store is reopened, and reads
// continue. [Store.Append] says which errors allow a retry.
//
// # Waiting for messages
//
// [Store.Pull] and [Store.PullAny] wait for a batch. [Store.Follow] and [Store.FollowLog] iterate over single records,
// each with the [Position] to resume from, which a progress.Bookmark keeps on disk for [Store.FollowFrom].
// [Store.Register] holds long polls without a goroutine for each. All work on slaves and in read-only stores.
//
// # Replication
//
// A store is a master, or a slave with a copy of its master's log. Package replication connects them and sets their
// roles. [Store.Replica] is the interface that it uses. Package node joins a store, its replication and the offsets of
// consumer groups: begin there if you write a broker.
//
// # Parts
//
// A Store is a facade. It appends, pulls, reads and searches itself. Its other state belongs to packages in the
// directory internal/store, each of which imports only those above it in this list:
//
//   - health: the conditions, the failure of the store, and the measurement of disks
//   - segments: file operations on the log outside of appends
//   - dispatch: the queues, the tombstones, the index writer and the dispatched offset
//   - checkpoint: the state file, the queue tables, and the syncs in the background
//   - recovery: the rules and steps of Open
//   - work: the records and the disk space that accepted work needs
//   - retention: the limits, and the deletion of segments
//
// # How a store is opened
//
//  1. Refuse the format of a later release, and unsupported features of RocketMQ.
//  2. Take the write lock, call Events.Locked, and open the state file. Complete a StartOver that a dead process had
//     begun.
//  3. List segments and queues. Unexpected files and missing segments are noted. Remove the files of deleted queues.
//  4. Inspect the state file, the queue table and the end of the log, and make a plan. The state holds if it belongs to
//     RocketMQ's checkpoint file, because otherwise a RocketMQ broker has written to the store since. If the log ends
//     before the position that it names, a part of the log is missing: [ErrLogMissing].
//  5. Read the log starting at the last checkpoint, and dispatch its records to queues and index. Without a valid state
//     file, start at a segment near the end (Options.CheckBytes). An invalid record below the durable offset is corrupt
//     and is skipped. Above it, an invalid record ends the log. A master's log ends before a batch that lacks its last
//     record. A slave hides that batch. Keys that the index lacks before the checkpoint are added first.
//  6. Move the bytes after the end of the log to quarantine, and open the log for appends. Complete a truncation that a
//     dead process had begun, and write a checkpoint if the next Open depends on it.
//
// A read-only store skips steps 2 and 6, and changes no file in the others. The files of a queue are read when it is
// first used.
//
// # Locks
//
// Each mutex of the store and its parts is locked only by its owner. Locks are taken in this order:
//
//  1. retention.Manager.mu, for a whole run of retention
//  2. gate.slow: for reading by deletions, [Store.Checkpoint] and each step of retention; for writing as gate.using
//  3. the lock of the tombstones, during a deletion
//  4. health.Monitor.measureMu, or the lock of a scheduler and then that of its journal, which deletions take, too
//  5. gate.using: for reading by appends; for writing by Close, SetRole, SetRetention, and the methods of [Replica]
//     that truncate the log or set its segment size
//  6. checkpoint.Writer.mu, during a checkpoint, and during those methods of [Replica]; or work.Ledger.mu
//  7. the locks of the dispatcher and of the index: see package dispatch
//  8. the locks of the appender: see package commitlog
//  9. the locks of a queue: see package consumequeue
//  10. dispatch.Dispatcher.listMu, health.Monitor.mu, acks.mu, Store.backgroundMu, and the locks of the log, the
//     waiters, the disk scheduler and the state file, each without the others
//
// No lock that an append, dispatch or a pull needs is held during a sync or an unlink. docs/durability.md lists the
// exceptions.
//
// A pull takes none of these locks if its queue has messages and its files are mapped. At the end of a queue, it
// writes buffered appends and dispatches the rest of the log, with the locks starting at dispatch.Dispatcher.mu.
//
// These callbacks can run with locks held, and must neither block nor call the store: Events.Failed, Options.Clock,
// Filter.MatchEntry, the methods of an [Observer], the function admit of [Replica.SetReplicas], and the handler of
// Options.Logger, which may call [Store.Stats] only.
//
// Retention holds its lock while it waits for Retention.Readers, Events.Expiring, Events.Expired and the function of
// [Replica.SetCompactor]. They may call the store, except for [Store.Retain]. Events.Deleted, Events.Closing and the
// callbacks of [Store.AppendAsync] and [Store.Register] run without a lock.
package warmlog
