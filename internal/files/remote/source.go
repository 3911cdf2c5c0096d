// Package remote gets the records of a master's queues from a copy of its log, so that a backlog does not compete with
// appends for the master's disk. It also gets the records that the master has deleted, and a copy still has.
//
// A [Source] is such a copy. It is the slaves or the archive. A [Cache] asks it for runs of consecutive messages
// of one queue, verifies them, and requests the next run while a reader processes the last one. So a round trip costs a
// sequential reader no time, and the master reads neither its log nor the entries of the queue. A reader of many
// queues would still wait for the first run of each in turn, so [Cache.Sweep] requests those together.
//
// sweep.go and prefetch.go decide how many queues are requested at once. Their callers are backlog.go in the root
// package, and node/consume_fetch.go. The slave's answer is in internal/store/supply.
//
// Invariant: a reader gets a record only if it passes its checksums, names the requested queue and offset, and lies
// between the queue's floor and the high watermark. No run outlasts the generation of its queue.
//
// Locks: only Filter.MatchEntry, and the argument of Cache.Abandon, are called with Cache.mu held.
package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/message"
)

// Name identifies a consumer group in a queue.
type Name = readahead.Name

// Expired stands for the physical offset of a record that lies below the beginning of the log.
const Expired = -1

// Supplier answers requests from one copy of a log. It is called concurrently.
type Supplier interface {
	// Fetch answers a request. If a reader has waited for it in vain, ctx ends with the cause [ErrLate].
	Fetch(ctx context.Context, r *Request) (Answer, error)
}

// Source is all copies of a log. It passes each request to one of them.
type Source interface {
	Supplier
	// Has reports whether to ask for a reader's records from a physical offset within the log on. It must not block.
	// For expired messages [Store.Oldest] decides.
	Has(reader Name, physical int64) bool
}

// ErrLate is the error of a request that was not answered in time.
var ErrLate = errors.New("no answer in time")

// ErrNoCopy is the error of a request for expired messages, if no copy has them any more. It is no failure.
var ErrNoCopy = errors.New("no copy has the messages")

// MaxBytes is the highest Request.MaxBytes, and MaxRejected the highest length of Request.Rejected.
const (
	MaxBytes    = 1 << 20
	MaxRejected = 32
)

// Request asks for consecutive messages of a queue.
type Request struct {
	Name
	Offset, End int64 // queue offsets of the first message, and after the last visible one
	// Physical is at or shortly before the record of the first message, or [Expired].
	Physical int64
	// Floor is the physical offset below which the queue is trimmed or deleted. The source may not know that yet.
	Floor int64
	// Dispatched is the physical offset up to which the source must know the log, with its trims and deletions.
	Dispatched int64
	MaxBytes   int     // of the records; the last one may exceed it
	Rejected   []int64 // tag codes of messages that the source may omit
	// FirstOnly asks only for Answer.First. The source may leave the other fields empty.
	FirstOnly bool
	// IsRecord asks for one expired record instead. Offset and Answer.First are then physical offsets, and the request
	// names no queue.
	IsRecord bool
}

// Answer has messages of a queue from the requested offset on.
type Answer struct {
	// First is the offset of the first message that the source has above the floor. If that lies beyond the requested
	// one, the answer has nothing else.
	First int64
	Next  int64 // offset after the last message that the answer includes or omits
	// Records are the encoded records, without gaps. Neither side changes them.
	Records []byte
	// Corrupt is set instead of Records if the requested message is corrupt at the source. It names the place. The
	// messages up to Next are corrupt, too.
	Corrupt *Corruption
}

// Corruption describes a corrupt record of a source.
type Corruption struct {
	File   string `json:"file"`
	Offset int64  `json:"offset"`
	Reason string `json:"reason"`
	Cause  error  `json:"-"` // replaces Reason within a process
}

func (c *Corruption) asError() *message.CorruptionError {
	cause := fmt.Errorf("%w at a slave: %q", message.ErrCorrupt, c.Reason)
	return &message.CorruptionError{File: c.File, Offset: c.Offset, Err: cmp.Or(c.Cause, cause)}
}
