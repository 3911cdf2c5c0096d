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
//   - Before retention deletes a segment, the log is synced and all snapshots are saved.
//
// Invariant: after [Reader.CatchUp], a state has all confirmed records that are intact, and none of a truncated log.
//
// Reader.mu is held while the methods of its state run, and is locked before the locks of the store.
package statelog
