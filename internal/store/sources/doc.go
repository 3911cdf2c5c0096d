// Package sources knows which other nodes have messages below the log of this one, and where their queues begin.
// Package view makes one beginning for each queue of that. An [Archive] counts like a node that is a source.
//
// Each node deletes by its own limits, so the logs of a group begin at different offsets. A node whose limits keep much
// more than those of another one is a source: see rule.go. A source counts whether it runs or not, until it has
// deleted its messages or an operator gives it up. Any other node counts only while it runs. No node counts at a master
// that runs without replication, because none could ever answer.
//
// The state is no record of the log. It describes disks, which no truncation changes, and an operator must be able to
// change it while the group confirms nothing because its only slave is gone. So each node describes itself to the
// others, the master decides who is a source, and each node saves what it knows.
//
// Invariant: a beginning is never later than the first message that a counting node has. Outdated knowledge only makes
// readers ask or wait, whereas a later beginning would make them skip messages. So only a deletion at that node, a trim
// or an operator raises the beginning that a source has reported, and the passing of time does not. An answer that
// needs an absent source waits or fails, and is not stored.
//
// A name does not identify a store, so identity.go recognizes a source by the ID of its store. The table forgets
// removed nodes, except for sources, which must be given up.
//
// The table tells which nodes may have a record that is corrupt in this log: see donors.go. It also
// knows which records of the archive they have: see archive.go.
//
// To add a further kind of source, describe it as an [Older]. history.Fetcher then asks it.
//
// Crash: warmlog/sources is saved before a segment is deleted (TestAbsentSourceOutlastsRestartAndPromotion).
//
// Table.saving is locked before the gate of the store, and before Table.mu. A [Group] is called without them.
package sources
