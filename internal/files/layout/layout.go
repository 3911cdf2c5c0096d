// Package layout has the names of the files in a store's directory, and reads and writes the small files beside the
// data: checkpoint, abort, lock and state.
//
//	DIR/commitlog/<20 digits>                      segments, named for the offset of their first byte
//	DIR/commitlog/quarantine/                      segments in quarantine, if the log has a file system of its own
//	DIR/consumequeue/<topic>/<queue>/<20 digits>   queue files, named likewise
//	DIR/index/<17 digits>                          key index files, named for their time of creation
//	DIR/config/*.json                              tables of the broker
//	DIR/checkpoint                                 store times up to which data was flushed
//	DIR/abort                                      exists while a broker runs, and after a crash
//	DIR/lock                                       byte 0 is locked by the process that writes
//	DIR/voter/                                     the state of the node's voter: see package raftlease
//	DIR/warmlog/state                              what RocketMQ's checkpoint lacks: see State
//	DIR/warmlog/owner                              the process that writes, for error messages: see Owner
//	DIR/warmlog/queues.0, queues.1                 the bounds of each queue at the last checkpoints
//	DIR/warmlog/deleted                            tombstones of deleted queues
//	DIR/warmlog/floors                             a summary of the trim records: see package trim
//	DIR/warmlog/corrupt                            corrupt parts of the log that wait for a repair
//	DIR/warmlog/findings                           corrupt records that a verification has found for the writer
//	DIR/warmlog/debt                               the disk space that accepted work needs
//	DIR/warmlog/expired                            how far retention has deleted the log: see WriteExpiry
//	DIR/warmlog/gaps                               parts below that which a start-over has skipped: see Gap
//	DIR/warmlog/sources                            the nodes with older messages: see package sources
//	DIR/warmlog/archive                            the head under which the log was deleted: see package archiver
//	DIR/warmlog/numbered                           the queues without a record have their numbering: see IsNumbered
//	DIR/warmlog/clock                              doubts about the clock and about store times
//	DIR/warmlog/replication                        epochs of the log
//	DIR/warmlog/replication.spare                  the blocks for its next content: see Sealed.Swap
//	DIR/warmlog/witness.0, witness.1               identifies the last run of replication: see NewWitness
//	DIR/warmlog/snapshot                           in a snapshot: the store that it is a copy of
//	DIR/warmlog/adopted                            RocketMQ or format 1 has written the store: see IsAdopted
//	DIR/warmlog/takeover                           how far a broker has continued RocketMQ's work: see Takeover
//	DIR/warmlog/reserve/                           files without content that hold disk space: see package reserve
//	DIR/warmlog/lost/                              notes of the acknowledged messages that are in quarantine
//	DIR/warmlog/quarantine/                        bytes that were removed from the log
//
// Source of RocketMQ's files: StorePathConfigHelper, StoreCheckpoint and DefaultMessageStore.
package layout

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/warmlog/warmlog/message"
)

// ErrUnsupported is the class of errors for stores that use a feature of RocketMQ that this engine does not have, or
// the format of a later release.
var ErrUnsupported = errors.New("not supported")

// Corruption of the files of a log or queue.
var (
	ErrFileSize = message.NewKind("bad-file-size", "the file size differs from that of the store")
	ErrHole     = message.NewKind("missing-file", "the file is missing, but other files of the same log or queue exist")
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
func (s Store) AgesUnknown() string       { return s.in("warmlog/ages-unknown") }
func (s Store) Checkpoint() string        { return s.in("checkpoint") }
func (s Store) Abort() string             { return s.in("abort") }
func (s Store) Lock() string              { return s.in("lock") }
func (s Store) VoterDir() string          { return s.in("voter") }

func (s Store) State() string           { return s.in("warmlog/state") }
func (s Store) Owner() string           { return s.in("warmlog/owner") }
func (s Store) QueueTable(n int) string { return s.in("warmlog/queues." + strconv.Itoa(n)) }
func (s Store) Deleted() string         { return s.in("warmlog/deleted") }
func (s Store) Floors() string          { return s.in("warmlog/floors") }
func (s Store) Sources() string         { return s.in("warmlog/sources") }
func (s Store) Archive() string         { return s.in("warmlog/archive") }
func (s Store) Corrupt() string         { return s.in("warmlog/corrupt") }
func (s Store) Findings() string        { return s.in("warmlog/findings") }
func (s Store) Debt() string            { return s.in("warmlog/debt") }
func (s Store) Replication() string     { return s.in("warmlog/replication") }
func (s Store) Snapshot() string        { return s.in("warmlog/snapshot") }
func (s Store) Adopted() string         { return s.in("warmlog/adopted") }
func (s Store) Reserve() string         { return s.in("warmlog/reserve") }
func (s Store) Lost() string            { return s.in("warmlog/lost") }
func (s Store) Quarantine() string      { return s.in("warmlog/quarantine") }

// Parts returns the directories that may each be on a disk of their own, the commit log first.
func (s Store) Parts() []string {
	return []string{s.CommitLog(), s.ConsumeQueue(), s.Index(), string(s)}
}

func (s Store) in(name string) string { return filepath.Join(string(s), name) }

const offsetDigits = 20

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
