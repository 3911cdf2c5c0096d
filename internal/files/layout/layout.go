// Package layout has the names of the files in a store's directory, and reads and writes the small files beside the
// data: checkpoint, abort, lock and state.
//
// docs/reference/formats.md lists all files of a store. Those with a format of this package are described here:
//
//	checkpoint.go   RocketMQ's checkpoint: the store times up to which data was flushed
//	lock.go         the lock of the process that writes, and the description of that process
//	state.go        what RocketMQ's checkpoint lacks, and the format of the whole store
//	visible.go      how a writer tells read-only stores up to where they may read
//	expired.go      how far retention has deleted the log
//	gaps.go         the parts of the log that a start-over has skipped
//	adoption.go     whether the store comes from RocketMQ, or has had format 1
//	takeover.go     how far a broker has imported RocketMQ's waiting work
//	witness.go      a file whose inode shows that a copy was written over the store
//	presence.go     what counts as a store: a segment, a state file, an abort marker or a checkpoint
//
// Other packages keep their small JSON files with one of three types. A [Sealed] file has a checksum and is replaced
// as a whole. An [Amendable] file can be large, so changes are added to it. A [Mirrored] value is overwritten in place
// in two files, so that it needs one sync and no new space. A file that RocketMQ reads or a user edits gets its
// checksum from [AddChecksum]. corruption.go lists all JSON files with state, and sets corrupt ones aside.
//
// # Changing a format
//
// Stores of all releases must open, and the last release must not misread a later store. So a change that it would
// misread needs a new version, and the code for the earlier versions stays, as format1.go does for format 1. Data of
// a later version is reported as a [NewerError] (version.go). It must not count as corrupt, because a repair would then
// destroy it. tests/upgrade opens the stores that the releases have written, which are in the testdata of the module.
//
// Source of RocketMQ's files: StorePathConfigHelper, StoreCheckpoint and DefaultMessageStore.
package layout

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/warmlog/warmlog/internal/files/kinds"
)

// ErrUnsupported is the class of errors for stores that use a feature of RocketMQ that this engine does not have, or
// the format of a later release.
var ErrUnsupported = errors.New("not supported")

// Corruption of the files of a log or queue.
var (
	ErrFileSize = kinds.New("bad-file-size", "the file size differs from that of the store")
	ErrHole     = kinds.New("missing-file", "the file is missing, but other files of the same log or queue exist")
)

// Store is the directory of a store. Its methods return the paths of files and directories.
type Store string

func (s Store) CommitLog() string         { return s.in("commitlog") }
func (s Store) ConsumeQueue() string      { return s.in("consumequeue") }
func (s Store) ConsumeQueueExt() string   { return s.in("consumequeue_ext") }
func (s Store) BatchConsumeQueue() string { return s.in("batchconsumequeue") }
func (s Store) Index() string             { return s.in("index") }
func (s Store) Config() string            { return s.in("config") }
func (s Store) Offsets() string           { return s.in("config/consumerOffset.json") }
func (s Store) Topics() string            { return s.in("config/topics.json") }
func (s Store) Users() string             { return s.in("config/users.json") }
func (s Store) AgesUnknown() string       { return s.in("warmlog/ages-unknown") }
func (s Store) Checkpoint() string        { return s.in("checkpoint") }
func (s Store) Abort() string             { return s.in("abort") }
func (s Store) Lock() string              { return s.in("lock") }
func (s Store) VoterDir() string          { return s.in("voter") }

func (s Store) State() string           { return s.in("warmlog/state") }
func (s Store) Owner() string           { return s.in("warmlog/owner") }
func (s Store) QueueTable(n int) string { return s.in("warmlog/queues." + strconv.Itoa(n)) }
func (s Store) QueueSums() string       { return s.in("warmlog/queue-sums") }
func (s Store) Carried(id int32) string { return s.in(fmt.Sprint("warmlog/carried.", id)) }
func (s Store) Deleted() string         { return s.in("warmlog/deleted") }
func (s Store) Floors() string          { return s.in("warmlog/floors") }
func (s Store) Sources() string         { return s.in("warmlog/sources") }
func (s Store) Archive() string         { return s.in("warmlog/archive") }
func (s Store) Corrupt() string         { return s.in("warmlog/corrupt") }
func (s Store) Findings() string        { return s.in("warmlog/findings") }
func (s Store) Scrub() string           { return s.in("warmlog/scrub") }
func (s Store) Debt() string            { return s.in("warmlog/debt") }
func (s Store) Replication() string     { return s.in("warmlog/replication") }
func (s Store) Snapshot() string        { return s.in("warmlog/snapshot") }
func (s Store) Adopted() string         { return s.in("warmlog/adopted") }
func (s Store) Reserve() string         { return s.in("warmlog/reserve") }
func (s Store) BacklogCache() string    { return s.in("warmlog/backlog-cache") }
func (s Store) Lost() string            { return s.in("warmlog/lost") }
func (s Store) Quarantine() string      { return s.in("warmlog/quarantine") }

// Parts returns the directories that may each be on a disk of their own, the commit log first.
func (s Store) Parts() []string {
	return []string{s.CommitLog(), s.ConsumeQueue(), s.Index(), string(s)}
}

func (s Store) in(name string) string { return filepath.Join(string(s), name) }

const offsetDigits = 20

// RocketMQSegmentSize is the default size of a segment in RocketMQ, in bytes.
const RocketMQSegmentSize = 1 << 30

// FileName returns the name of the segment or queue file whose first byte has an offset.
func FileName(offset int64) string { return fmt.Sprintf("%0*d", offsetDigits, offset) }

// ParseFileName returns the offset in the name of a segment or queue file. ok is false for other names.
func ParseFileName(name string) (offset int64, ok bool) {
	if len(name) != offsetDigits {
		return 0, false
	}
	for _, c := range []byte(name) {
		if c < '0' || c > '9' {
			return 0, false
		}
	}
	n, err := strconv.ParseInt(name, 10, 64)
	return n, err == nil
}
