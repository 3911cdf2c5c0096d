// Package fuzz contains fuzz tests for everything that parses foreign bytes or numbers: records, properties, queue
// files, index files, checkpoints, JSON files, segments, and the offsets of a pull. README.md explains how to run them.
//
// A target states what must hold for any input, and compares with a twin. A twin is a slow second implementation of the
// same rule, written from the description of RocketMQ's formats and not from the code under test:
//
//	twin_test.go       records, properties and Java's hash
//	model_test.go      a generated log with known content
//	pull_twin_test.go  the table of statuses of a pull
//
//	target           input                              must hold
//	FuzzRecord       a record that changes when parsed  the twin's fields; encoding returns the same bytes
//	FuzzProperties   properties; a pair                 the twin's pairs; encoded pairs are parsed again
//	FuzzQueueEntry   a queue entry                      the twin's fields
//	FuzzQueueFiles   the files of a queue               each message of the log at its offset, and no other
//	FuzzIndexFile    index files                        exactly the messages with the key
//	FuzzCheckpoint   checkpoint and abort marker        the twin's fields; the same messages as without them
//	FuzzJSON         a JSON file and its backup         encoding/json's values in their range, or a corruption error
//	FuzzLog          segments                           complete records at their own offsets, or a corruption error
//	FuzzRaw          a part of another node's log       complete records and blanks, or an error
//	FuzzPull         a pull                             the table of statuses
//	FuzzColdReads    appends, reads, cuts of a slave    the records that the log has now, never earlier ones
//	FuzzBacklogCache the same, at the edges of runs     the same; a record that only an intact run has is a hit
//
// Parsers that are not exported have fuzz tests in their own package: replication, broker and its subpackages, and
// those of the queue table, the tombstones and the archive. run.sh finds them.
//
// Targets that open a store rewrite its files in one directory per process. The seeds are parts of stores that real
// RocketMQ processes wrote (internal/testing/fixtures), generated logs, and inputs that once failed (testdata/fuzz).
package fuzz
