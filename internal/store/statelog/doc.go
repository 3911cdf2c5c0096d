// Package statelog keeps the states on which all nodes must agree in step with the commit log: trims, deletions, the
// offsets of groups, the topics, and the settings of a broker.
//
// Each change of such a state is a record in one queue of work.JournalTopic. So it is synced, replicated, confirmed,
// truncated and repaired like a message. As in a state machine of raft, a [Reader] restores the snapshot of its state,
// and then applies the confirmed records in their order. A [State] supplies those two steps and its snapshot. This
// package deals with all that can happen to the log:
//
//   - Hidden records, above the high watermark, are not applied. A master that builds on them asks for them.
//   - After a truncation or a start-over, the state is restored and the remaining records are applied again.
//   - A corrupt record is skipped with a warning, and no snapshot claims it. After its repair, the state is restored.
//   - Before retention deletes a segment, the log is synced and all snapshots are saved. The records of a state
//     that is not open, or cannot be saved, move to a file: see [Log.Carry].
//
// Invariant: after [Reader.CatchUp], a state has all confirmed records that are intact, and none of a truncated log.
//
// Reader.mu is held while the methods of its state run, and is locked before the locks of the store.
//
// # Adding a state
//
// A new state needs a queue of its own in internal/store/work/cost.go, and a [State] like the one in
// internal/store/trim/file.go. Choose this package if a change must be confirmed like a message, and be taken back with
// its epoch. Such a change needs a master, but keeps no segment, because the snapshot replaces its record. There are
// two other places for state that nodes share:
//
//   - The journal of package schedule is for state that must change atomically with a message, such as a timer or a
//     receipt. It has no snapshot file, so it keeps segments, and is copied forward as retention proceeds.
//   - A document of package replication is for state that any node may change, and whose loss is harmless or made up
//     for, such as plain commits and the addresses of nodes. It has no order with the log, and only a flush of the
//     whole table confirms it.
package statelog
