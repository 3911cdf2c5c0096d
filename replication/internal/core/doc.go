// Package core decides which node of a replication group leads, and which records a node may remove.
//
// Invariant: a node begins an epoch only after a take-over has shown that its log has all confirmed records, or after
// an operator has accepted the loss. The rule is in proof.go, and evidence.go decides whose log counts for it.
//
// A new epoch needs as many slaves as the last one, unless an operator lowers the number (acks.go, restore.go,
// defaults.go). If it needs any, the new master hides the end of its log from consumers until it is sure that no later
// master can replace those records: see safeEnd. Otherwise a consumer could process a message that the next fail-over
// removes.
//
// A [Core] has no goroutine, I/O or clock. Its driver calls [Core.Step] with each [Event], and executes the returned
// actions in their order. Package replication drives it with a store, sockets and a lease, and package sim with a model
// of them. The bytes of the log never pass through it.
//
// # The driver
//
//   - It delivers an [Observed] first, before each other event, after each step that has returned actions, and at least
//     once in each [Core.Interval].
//   - It completes a [Change] before the next action. If one fails, it skips the other changes of that step, and
//     delivers [Failed].
//   - It runs each other action in the background, and delivers its result as an event.
//   - It sends other nodes a [Core.Report] only after all changes so far are complete.
//
// # A take-over
//
// The start of a configured master, a promotion and an election take the same steps:
//
//	survey   ask the other nodes for their reports, and change nothing unless the proof can succeed
//	grant    get a [Term]: from the configuration, the operator or the lease
//	fence    ask again; a node saves the term before it answers, and acknowledges nothing for earlier ones
//	copy     make the log equal to the best one among the answers
//	begin    check the proof, and begin an epoch
//
// A master that restarts keeps its term. In static mode it also keeps asking the known nodes that do not follow it. So
// two masters that reach each other become one, and the later term wins.
//
// # Why a majority is enough
//
// With a lease, an in-sync set of n members has s = (n−1)/2 spare ones, rounded down. Each leader keeps this invariant:
// in each set that the lease has or may have, at most s members have never stored a given confirmed record.
//
//   - A new record is confirmed only when the leader and all but s members of each such set have it: see [Quorum]. A
//     set counts from before the leader sends it to the lease, until the lease has answered that it has a later one.
//   - A new set is sent only when all but s of its members have the log up to where it ended when records began to need
//     that set: see haveJoined. The leader's log has the records of earlier terms, by the next paragraph.
//
// A candidate gets its term together with the set that is in force. It needs s+1 members that have saved that term, and
// that still have all they have stored: see setEvidence. Two things follow:
//
//   - An earlier leader confirms no further record, because more than s members no longer acknowledge any. For the same
//     reason it gets no [Quorum.Unreplaced] after the new epoch has begun.
//   - Each confirmed record is on one of those s+1 members. The candidate copies the best of their logs, which is the
//     one that has reached the latest epoch, and then the longest. That log has the record: either it is from the same
//     epoch and no shorter, or from a later one, whose leader began with the record. A leader confirms an inherited
//     record only together with the start of its own epoch, so no log of an epoch in between can outrank it.
//
// The leader of the last term can take the place of the s+1 members, because it has stored each record itself. No step
// depends on a timer. The lease and the promises only keep a replaced leader from accepting messages that it cannot
// confirm.
//
// # The nodes of a group
//
// A take-over must count each other node once. identity.go tells a node that has a new name from a copy of its store,
// copies.go keeps such a copy away from its original group, and removal.go takes a node out of the count. fence.go
// handles the terms that other nodes report, also for a master that has forgotten its promotion. handover.go has the
// planned end of a leadership.
package core
