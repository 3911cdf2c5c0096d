// Package takeover continues the work that a RocketMQ broker has left in a store: timer messages, popped messages
// without an acknowledgement, and the retry topics of pops.
//
// [Inspect] describes a store without changing it. It reads RocketMQ's files (files.go, obstacles.go) and its topics in
// the log (scan.go, timers.go, pops.go). An [Importer] writes the results of the same scan to the journal.
//
// Invariant: work counts as done only if the log or RocketMQ's saved progress shows that. In doubt a message is
// delivered again.
//
// Crash: the progress of an import is a table of the journal, and advances in the same record as each timer. So every
// master with the log can continue it, and repeating it changes nothing. The master serves no pop or recall, and
// retention deletes no segment, before the import is complete.
//
// The handles of imported timers and pops stay valid. A message in a retry topic of pops gets all its attempts again.
// The lag of a group does not count imported messages.
//
// Sources: TimerMessageStore, TimerCheckpoint, PopReviveService, PopCheckPoint and ConsumerOrderInfoManager.
package takeover
