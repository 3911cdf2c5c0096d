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
// # Durability
//
// [Written] messages survive a crash of the process. The log is synced every half second, so a power cut can lose the
// newest messages, including some that consumers have seen. [Flushed] messages survive a power cut, and consumers see
// them only after the sync. After a failed sync, appends fail with [ErrFailed] until the store is reopened, and reads
// continue.
//
// # Waiting for messages
//
// [Store.Pull] and [Store.PullAny] wait for a batch. [Store.Follow] and [Store.FollowLog] iterate over single records,
// each with the position to resume from, which a progress.Bookmark keeps on disk. [Store.Register] holds long polls
// without a goroutine for each. All work on slaves and in read-only stores.
//
// # Replication
//
// A store is a master, or a slave with a copy of its master's log. Package replication connects them and sets their
// roles. [Store.Replica] is the interface that it uses.
//
// # How a store is opened
//
//  1. List the segments. Unsupported features of RocketMQ are refused. Unexpected files and missing segments are noted.
//  2. Read the state file and the queue table. They hold if they belong to RocketMQ's checkpoint file, because otherwise
//     a RocketMQ broker has written to the store since. If the log ends before the position that they name, a part of it
//     is missing: [ErrLogMissing].
//  3. Read the log from the last checkpoint on, and dispatch its records to queues and index. Without a valid state file,
//     read from a segment near the end (Options.CheckBytes). An invalid record below the durable offset is corrupt and is
//     skipped. Above it, an invalid record ends the log.
//  4. Complete a truncation, deletion or StartOver that a dead process had begun.
//
// The files of a queue are read when it is first used.
//
// # Locks
//
// In a writable store, locks are taken in this order: writer.retainMu, writer.using (held for reading by appends and by
// each step of retention), checkpointMu, dispatcher.mu, indexer.mu, the appender's lock, the locks of a queue, the locks
// of the log, and those of the waiters. Close, SetRole, SetRetention and Truncate lock writer.using for writing.
// writer.measureMu comes
// before the appender's lock and conditions.mu. Only the callbacks Filter.MatchEntry
// and Events.Failed run with a lock held.
//
// A pull takes no lock if its queue has messages. At the end of a queue, it takes dispatcher.mu if the log has records to
// dispatch.
package warmlog
