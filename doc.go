// Package warmlog is a storage engine for message brokers. It keeps a commit log with consume queues and a key index,
// in the file formats of Apache RocketMQ 4.9 to 5.5.
//
// # What to use for which task
//
//   - A log on one machine, such as an event store or an outbox: a [Store] of this package.
//   - Streams with consumer groups, or a broker with your own protocol: [github.com/warmlog/warmlog/node]. It adds
//     replication, a catalogue of topics, offsets and a consumer loop to a store. examples/redis serves Redis Streams
//     with it.
//   - Jobs that workers share and acknowledge one by one: [github.com/warmlog/warmlog/group].
//   - Delivery at a later time: [github.com/warmlog/warmlog/schedule].
//   - State beside the messages, such as sessions: [github.com/warmlog/warmlog/kv].
//   - A replicated log without consumer groups: [github.com/warmlog/warmlog/replication].
//   - A broker for RocketMQ's clients: [github.com/warmlog/warmlog/broker], or the command warmlog serve. For tests of
//     such clients: [github.com/warmlog/warmlog/warmlogtest].
//   - Reading the store of a running broker, also RocketMQ's: a [Store] with [Options.ReadOnly].
//   - Inspecting, verifying, repairing or comparing stores: [github.com/warmlog/warmlog/offline].
//   - Health checks, metrics and a status page: [github.com/warmlog/warmlog/metrics].
//
// The manual is in the repository. docs/tutorial.md builds a small broker, docs/concepts.md explains the terms,
// docs/store.md describes this package, and docs/guarantees.md says what a message survives.
//
// # A store
//
// A [Store] is a directory. Each message belongs to a numbered queue of a topic, and gets the next offset of that
// queue. [Open] locks the directory, and recovers it after a crash.
//
//	store, err := warmlog.Open(dir, warmlog.Options{})
//	placed, err := store.Append(ctx, &message.Message{Topic: "orders", Tags: "paid", Body: body})
//
//	for record, err := range store.Messages(ctx, "orders", 0, 0) { … } // queue 0, from offset 0
//
// Records are read-only views of the mapped log. Copy the bytes that you want to change or keep.
//
// # Appending
//
// Each task has one call, and each of these calls has an example.
//
//   - To append one message or an atomic batch: [Store.Put]. Its [PutOptions] have the durability and the conditions.
//   - To keep many appends in flight, in their order: [Store.PutAsync].
//   - To wait until all changes so far are as safe as an append: [Store.Sync].
//
// [Store.Append] is the short form of Put for one message, and allocates nothing.
// Your own data about a message belongs in its Headers, which can have any bytes.
//
// By default a store is [Flushed]: an append returns when its messages are synced, so they survive a power cut. Appends
// that wait at the same time share a sync, so do not loop over Append: call Put with many messages, or PutAsync.
// A [Written] store does not wait, and syncs every half second. A power cut can lose its newest messages, including
// some that consumers have seen.
//
// Some errors leave the message in the log, so a plain retry would store it twice. Set [Options.Deduplication] and give
// each message a UniqueKey, or pass Put the offset at which you expect the queue to end.
//
// # Reading
//
//   - To read a queue up to its end: [Store.Messages].
//   - To read a queue and wait for more: [Store.FollowFrom]. Each message comes with a [Position], which is safe to
//     save, so that the reader can resume after a restart.
//   - To do the same for all topics at once: [Store.FollowMessages].
//   - To read batches, as a server that passes them on: [Store.Get] returns at once, [Store.Pull] waits for a message,
//     and [Store.PullAny] waits for several queues.
//   - To search: [Store.FindByKey] and [Store.OffsetByTime].
//
// All of them also work on slaves and in read-only stores. [Store] lists the calls for tools, which read the raw log.
//
// # Which Pull
//
// Three types have a method Pull, each with its own request. They differ in where the read offset is kept:
//
//   - The caller: [Store.Pull] takes a [getmessage.Request], which names a queue and an offset.
//   - The node, as one offset for each group and queue: Node.Pull of package node takes a node.PullRequest. A consumer
//     in the node's own process uses Node.Consume instead, and needs no request.
//   - A work queue, for each message: Group.Pull of package group needs no request. A group.Request is only for taking
//     from one chosen queue, with Group.TakeFrom.
//
// # Deleting
//
// By default a store keeps every message. [Options.Retention] sets limits of age, size and disk use, and an age for
// each topic. [Store.Trim] removes the oldest messages of a queue, and [Store.DeleteTopic] a whole topic.
//
// # Callbacks
//
// What a callback may do depends on the locks that the store holds while it runs:
//
//   - Events.Failed, Options.Clock, Filter.MatchEntry and the methods of an [Observer] can run with any lock held. They
//     must neither block nor call the store.
//   - Retention holds its own lock while it waits for Retention.Readers and the events Expiring, Expired,
//     UnreadExpiring and UnreadExpired. They may call the store, except for [Store.Retain] and [Store.FlushArchive],
//     which would wait for that lock.
//   - Events.Deleted, Events.Closing, the handler of Options.Logger, and the callbacks of [Store.PutAsync] and
//     [Store.Register] run without a lock.
package warmlog
