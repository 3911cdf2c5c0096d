// Package memo has the data that a store keeps in a getmessage.Request and a getmessage.Batch from one pull to the
// next. The types are plain fields of those two, and have no methods. Package pulls of the store works with them.
package memo

import (
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/turns"
	"github.com/warmlog/warmlog/message"
)

// DefaultMessages is the MaxMessages of a request that sets none.
const DefaultMessages = 32

// Mark is the place of a reader after a pull. The zero value matches no request.
type Mark struct {
	Generation *generation.Generation // nil: the queue was unknown
	Group      string
	From, Next int64 // the pull has covered the queue offsets between these

	// Abandoned is the offset of an earlier generation that the reader was moved from, until the reader gets an answer.
	// A caller whose pull has timed out may ask for it again. 0: none.
	Abandoned int64
	Borrowed  bool // the request came without a mark, so the batch has to keep this one
}

// Reader names a consumer group in a queue.
type Reader struct {
	Group, Topic string
	QueueID      int32
}

// Batch is what a batch remembers of its pulls.
type Batch struct {
	// Last is the mark of the last pull, and Others has those of other readers. They serve a caller that makes a new
	// request for each pull.
	Last   Mark
	Others map[Reader]Mark

	// Turn is the index of the request that the next pull of several queues tries first; 0: a random one.
	Turn  int
	Order *turns.Order // nil before the first pull of several queues
	// Missed is set by a pull that needed records of a slave that were not requested yet.
	Missed bool
}

// SetRecords gives an empty *getmessage.Batch records that another node has read. Package getmessage sets it, because
// it has no other way to keep the function out of its public API.
var SetRecords func(batch interface{ Records() []message.View }, records []message.View)
