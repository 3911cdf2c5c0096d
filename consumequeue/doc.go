// Package consumequeue is the index of one queue of a topic: the position of each message in the commit log. It is the
// queue of a warmlog.Store, for programs that build their own store: see docs/engine.md.
//
//	queue offset   0        1        2        3        4        5
//	               ├────────┼────────┼────────┼────────┼────────┤
//	file           │ consumequeue/T/0/000…000 │ …/000…060       │   3 entries per file here,
//	                                                                300,000 by default
//	entry, 20 bytes, big-endian
//	0   8   physical offset of the record
//	8   4   size of the record
//	12  8   tag code: hash of the tag, or time of delivery in the schedule topic
//
// The files have one size, and are named for the offset of their first byte in the queue. If the first message has an
// offset above 0, because the log began later, the entries before it in its file are {0, 0x7FFFFFFF, 0}. Source:
// ConsumeQueue of RocketMQ.
//
// [Queue.Append] keeps new entries in memory, and [Queue.Flush] writes them. A *Queue is a getmessage.Queue.
//
// A queue is derived from its [Log]. If an entry does not refer to its message, [Queue.Rebuild] reads the log between
// the nearest valid entries, and replaces those in between. A queue also asks the log before it overwrites entries, so
// wrong [Options] give an error and destroy nothing.
//
// The implementation, and what only a store needs, is in internal/files/consumequeue.
package consumequeue
