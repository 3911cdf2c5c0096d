// Package calls passes the calls of any node to the master, and makes each take effect exactly once.
//
// A master can fail after it has written a record, and before it has answered. The caller cannot know whether the next
// master has that record, but the next master can: each call has a number within a random session, and its records name
// both (see work.Call). So a connection begins with these steps:
//
//  1. The caller names its session, and a position in the log from before its oldest open call.
//  2. The master ends the earlier connection of that session, and searches its log from that position on.
//  3. The caller sends all its open calls again. The master answers those that it has found once their records are
//     confirmed, and carries out the others.
//
// Invariant: no log has the records of a call twice. A master writes them only after it has searched its own log in the
// same term, and only one connection of a session writes at a time.
//
// A duplicate or a conflict has no record. If the log has a later ordered call, the master finds that answer again
// without a write: see [Call].IsPassed.
//
// All this takes no memory for finished calls, and no clock. If retention has deleted the searched part of the log, or
// if it is corrupt, the call fails with [ErrUnknownOutcome].
//
// Each failure that another master or a later moment may cure ends the connection, and so leads to those three steps.
// The one exception is a refusal for too few slaves, after which an unordered call is repeated alone: a trim or an
// acknowledgement behind it may be what frees the disk of a slave.
//
// A node has two sessions, each with one connection (lane.go). The ordered one carries the calls of PutAsync, of which
// none may pass an earlier one, or leave a gap behind a refused one (halts.go). The master is its own caller through a
// pipe, so it needs no other code (server.go).
package calls
