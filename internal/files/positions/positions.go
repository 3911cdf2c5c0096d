// Package positions has the types that tie the offsets of consumer groups to a log, and no state. Package tables, the
// store and the node share them.
package positions

// Key identifies the offset of a group in a queue.
type Key struct {
	Topic, Group string
	Queue        int32
}

// Move is the reason why a running consumer must return to the offset of its group. Files and records have the values.
type Move uint8

const (
	// NotMoved is the usual state.
	NotMoved Move = iota
	// Reset moves the next pull, wherever it is.
	Reset
	// Replaced moves each pull beyond the offset, until the consumer has returned: the queue has other messages now.
	Replaced
)

// Entry is the state of a group in a queue, as nodes exchange it.
type Entry struct {
	Key
	Offset int64
	Epoch  int64 // in which the consumer was seen last; negative: unknown
	Stamp  int64 // see tables.Consumers
	Move   Move
	// Generation is a physical offset. Offset belongs to the queue as it was after all deletions up to there.
	Generation int64
	// Results is the physical offset after the last batch that has committed the group together with its results, or
	// after the record with its start. The entry counts only in a log with that batch. 0: there is none.
	Results int64
}

// Deletion deletes the entries of a topic, or of a group if Topic is empty, whose stamps are lower.
type Deletion struct {
	Topic, Group string
	Stamp        int64
	// Record is the physical offset after the record that has decided the deletion, or 0 if it needs none. The deletion
	// counts only in a log with that record.
	Record int64
}

// Changes are some entries and deletions.
type Changes struct {
	Entries   []Entry
	Deletions []Deletion
}

// IsEmpty reports whether there is no change.
func (c Changes) IsEmpty() bool { return len(c.Entries)+len(c.Deletions) == 0 }

// Source describes the log to which a saved or sent table belongs. A table can lack it, as those of RocketMQ do.
type Source struct {
	Epochs History `json:"epochs"`
	// Applied is the physical offset below which the table has all records of commits.
	Applied int64 `json:"applied"`
	// Fork is the place at which the log has changed its history, if the entries are not fitted to it yet.
	Fork *Fork `json:"fork,omitempty"`
	// LostCommits is the physical offset below which groups may have consumed more messages than the table shows.
	LostCommits int64 `json:"lostCommits,omitempty"`
	// LacksGroups is set if the table has begun empty, because its file was corrupt and had no backup.
	LacksGroups bool `json:"lacksGroups,omitempty"`
}

// Queues answers the questions of a table about its log. The table calls it with its lock held.
type Queues interface {
	// Generation returns the physical offset of the last deletion of a queue, if that is above known and complete.
	// Otherwise it returns known.
	Generation(topic string, queue int32, known int64) int64
	// NewGeneration returns the generation of a new entry. It includes the deletions that the log has forgotten,
	// because another node may still know them.
	NewGeneration(topic string, queue int32) int64
	// EndBelow reports whether an offset lies beyond the end of a master's queue, and returns that end.
	EndBelow(topic string, queue int32, offset int64) (end int64, isBeyond bool)
	// LacksEnd reports whether an epoch ends below the log, among the messages that a source still has.
	LacksEnd(epoch int64) bool
}

// Claim is a mark, with what the log knows about its history. The zero value is none.
type Claim struct {
	Mark
	IsForeign bool // the log cannot tell what is left of that history, so only the offset of the group counts
}

// Progress is the offset at which a consumer continues, with the generation and the stamp of its group.
type Progress struct {
	Offset, Generation, Stamp int64
	Exists                    bool // the group has an offset
	HasReturned               bool // this read has ended a reset, or the move after a deletion
	IsAhead                   bool // the group was moved, and is not known to have read up to Offset since
}

// Read is a read that names its group, and has led its consumer from one offset to another.
type Read struct {
	From, To int64
	IsPull   bool // a node has checked From before, and would have moved the consumer
	Leaves   bool // the consumer is sent to another node
}

// Outcome is the result of a commit.
type Outcome uint8

const (
	// Taken has changed the offset.
	Taken Outcome = iota
	// Overtaken is ignored, because the group was moved. The consumer needs no error: its next read reports the move,
	// or a later commit counts or fails.
	Overtaken
	// Moved is ignored for the same reason. The consumer is not known to pull, so nothing else tells it.
	Moved
	// Beyond is ignored, because the queue has not had the message before the offset.
	Beyond
	// Absent has had no effect, because the group has no offset, and the caller has not allowed to add one.
	Absent
)

// Filter changes an entry before it enters a table, or rejects it. own is the present entry, or nil. It is called with
// the lock of the table held.
type Filter func(e Entry, own *Entry) (_ Entry, ok bool)

// Filters select what a table takes from another one. Each may be nil.
type Filters struct {
	Entries Filter
	// Deletions gets the unknown deletions. If it rejects one, the later entries that it covers stay out, too.
	Deletions func(Deletion) bool
	// Seen gets all entries of the other table as they are, also those that change nothing.
	Seen func(Entry)
}
