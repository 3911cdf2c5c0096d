// Package pulls has what a store adds to the pulls of package getmessage: the options for the reads of a node, the
// marks by which a reader notices a new generation of its queue, and the turns of a reader of several queues.
//
// It has no state of its own. Marks and turns are in the caller's request and batch: see package memo.
package pulls

import "github.com/warmlog/warmlog/getmessage"

// Options tell a store who reads. The zero value is the read of a user.
type Options struct {
	getmessage.Fetch
	// IsOwn is set if a node or a work queue reads for a group. They move their consumers themselves, so the store does
	// not report the read to the table of offsets.
	IsOwn bool
	// IsOfWorkQueue is set if the offset is from the state of a work queue.
	IsOfWorkQueue bool
	// IsWatched is set if the reader has a watcher of the queue, and waits for that after each batch. The store then
	// leaves the rest of the log to the dispatcher, so the MaxOffset of a batch with records can be too low.
	IsWatched bool
}
