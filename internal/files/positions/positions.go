// Package positions gives a node access to those parts of progress.Consumers that tie offsets to its log. It has the
// types that both share, and no state.
package positions

import (
	"time"

	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/generation"
)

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
	Stamp  int64 // see progress.Consumers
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

// Source describes the log to which a saved or sent table belongs. Tables of RocketMQ and of releases up to 0.4 have
// none.
type Source struct {
	Epochs History `json:"epochs"`
	// Applied is the physical offset below which the table has all records of commits.
	Applied int64 `json:"applied"`
	// Fork is the place at which the log has changed its history, if the entries are not fitted to it yet.
	Fork *Fork `json:"fork,omitempty"`
	// LostCommits is the physical offset below which groups may have consumed more messages than the table shows.
	LostCommits int64 `json:"lostCommits,omitempty"`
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

// Table is a progress.Consumers, whose file has the type File. Its methods may be called concurrently.
type Table[File any] interface {
	// SetQueues connects the table with a log.
	SetQueues(Queues)
	// SetWake sets a function that is called whenever a group is moved or goes back in a queue, from whatever source.
	// It is called with the lock of the table held.
	SetWake(func(Key))
	// SetSetback sets a function that is called like that of SetWake, whenever a group gets its first offset in a
	// topic, or a lower one.
	SetSetback(func(topic string))
	// NoteNewEpoch is called when the log has got a new epoch, which it may still hide. The earlier reads and requests
	// for offsets may concern other messages, so they no longer make a commit count.
	NoteNewEpoch()
	// NoteLoss is called for an epoch before which the log may have lost messages that consumers have read.
	NoteLoss(epoch int64)
	// ShowEpoch is progress.Consumers.SetEpoch without NoteNewEpoch, for the epoch in which the visible log ends.
	ShowEpoch(epoch int64, ends func(topic string, queue int32, epoch int64) (offset int64, ok bool))
	// File returns the table as the content of a file.
	File(Source) File
	// DeletionBytes returns how much of that file describes deleted topics and groups.
	DeletionBytes() int
	// Removals returns the number of offsets that were removed since the table was created.
	Removals() int64
	// SourceOf returns the source in a file, or nil. isOwn is false if RocketMQ has written the file.
	SourceOf(File) (_ *Source, isOwn bool)
	// Merge is progress.Consumers.Merge with filters, which depend on the source of the file.
	Merge(from File, filtersFor func(*Source) Filters) (moved []string)

	// Commit is progress.Consumers.Commit. It also returns the offset of the group, or for Beyond the end of the queue.
	Commit(k Key, offset int64, mayAdd bool) (_ Outcome, at int64)
	// CommitMarked is Commit for the offset of a claim. It is Moved if the mark is outdated, and never Overtaken.
	CommitMarked(k Key, m Claim, mayAdd bool) (_ Outcome, at int64)
	// Check returns Moved for an outdated mark, with the offset to continue at, and else Taken. It changes nothing.
	Check(k Key, m Claim) (_ Outcome, at int64)
	// Pull is progress.Consumers.Resume. A claim that is not zero has the offset, and decides on it.
	Pull(k Key, offset int64, m Claim) Progress
	// Advance is Commit for a batch that was read with a mark. It is Overtaken if that is outdated, or if the group is
	// no longer within the batch.
	Advance(k Key, from Mark, to int64) (_ Outcome, at int64)
	// Continue is Pull for a consumer that reads at the offset of its group.
	Continue(k Key) Progress
	// Begin gives a group whose consumer pulls an offset, if it has none.
	Begin(k Key, offset int64)
	// BeginAll is Begin for several queues of one group and topic. It adds all entries if the group has no offset in
	// the topic, and else none. It ignores their stamps.
	BeginAll([]Entry)
	// ResultsAbove returns the highest Results of a group's entries in a topic, if that is above a physical offset.
	ResultsAbove(topic, group string, physical int64) (highest int64, isAbove bool)
	// IsFormer reports whether a group has had offsets in a topic when that was deleted.
	IsFormer(topic, group string) bool
	// Reading is progress.Consumers.Resume for a consumer that cannot be moved. It only notes that one has returned.
	Reading(k Key, offset int64)
	// Read notes that a reader without a group gets the messages between two offsets. It takes no lock unless a group
	// was moved or has returned since the last read of that generation.
	Read(read *generation.Generation, from, to int64)
	// Ask returns the offset of a group to a caller that may continue there. isConsumer is set if that is known.
	Ask(k Key, isConsumer bool) (offset int64, found bool)
	// Blocks reports whether only a move keeps a commit from changing the offset. It then also returns that move, which
	// is NotMoved for a new epoch, and the time since the table has entered its epoch.
	Blocks(k Key, offset int64) (isBlocked bool, _ Move, epochAge time.Duration)
	// Propose returns the entry after a commit from one offset to another, and changes nothing. Unless the outcome is
	// Taken, the offset of the entry is that which Commit returns. isProven is set if the consumer has the message that
	// the queue has before to, so that it needs no pull.
	Propose(k Key, from, to int64, isProven bool) (Entry, Outcome)
	// NextDeletion returns the stamp that deletes the present entries of a topic, or of a group if topic is empty.
	NextDeletion(topic, group string) (stamp int64)
	// WithdrawDeletions takes back the deletions whose records end above a physical offset, with the entries since. It
	// reports whether there were any.
	WithdrawDeletions(end int64) bool

	// Apply merges changes that are in the log. It returns the groups as Merge does.
	Apply(Changes, Filter) (moved []string)
	// Find returns the entries for which match returns true.
	Find(match func(Entry) bool) []Entry
	// Replace replaces an entry, or removes it if next is nil. It does nothing if the entry has changed since Find.
	Replace(found Entry, next *Entry) bool
	// Fit moves the groups in deleted queues back to 0, and those of earlier epochs back to the ends of these.
	// Otherwise that happens at the next use of each.
	Fit()

	// The following methods return what the log lacks, and count it as recorded. If no record is written, the caller
	// passes it to Untake. Each includes the deletions that the log lacks.

	// TakeAll takes the entries that have changed since the table was loaded.
	TakeAll() Changes
	// Take takes one entry.
	Take(Key) Changes
	// TakeQueues takes the entries of all groups in some queues.
	TakeQueues([]consumequeue.Named) Changes
	// Untake undoes a call of the above.
	Untake(Changes)
	// ForgetRecords is called after the log may have lost records.
	ForgetRecords()
}

// Access is embedded in progress.Consumers. It adds no exported name to it.
type Access[File any] struct{ table Table[File] }

// NewAccess returns the access to a table.
func NewAccess[File any](t Table[File]) Access[File] { return Access[File]{t} }

func (a *Access[File]) positions() Table[File] { return a.table }

// Of returns the table behind a *progress.Consumers.
func Of[File any](c interface{ positions() Table[File] }) Table[File] { return c.positions() }
