// Package enginetest assembles parts of a store on real files, for the tests of the packages below warmlog.Store.
package enginetest

import (
	"log/slog"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/message"
)

const (
	// SegmentSize is the size of all segments in bytes. Three records of Append fit into one.
	SegmentSize = 4096
	// Topic is the topic of all messages.
	Topic = "orders"
)

var host = netip.MustParseAddrPort("127.0.0.1:10911")

// Logger discards its input.
var Logger = slog.New(slog.DiscardHandler)

// Must ends the test after an error.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Log is the commit log of a store's directory.
type Log struct {
	*commitlog.Log
	Paths    layout.Store
	Corrupt  *corrupt.List
	Appender *commitlog.Appender // nil before StartAppender
	Now      time.Time           // the time of Clock
	// Next is the queue offset of the next message, by queue id.
	Next [4]int64
}

// NewLog returns an empty log with an appender, in a temporary directory.
func NewLog(t testing.TB) *Log {
	t.Helper()
	l := OpenLog(t, layout.Store(t.TempDir()))
	l.StartAppender(t, 0)
	return l
}

// OpenLog opens the log of a directory, as Open does before recovery. The test closes it.
func OpenLog(t testing.TB, paths layout.Store) *Log {
	t.Helper()
	Must(t, os.MkdirAll(paths.CommitLog(), 0o755))
	log, err := commitlog.Open(paths.CommitLog(), commitlog.Options{SegmentSize: SegmentSize})
	Must(t, err)
	t.Cleanup(log.Close)
	return &Log{Corrupt: new(corrupt.List), Log: log, Paths: paths, Now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
}

// StartAppender opens the log for appends at its end.
func (l *Log) StartAppender(t testing.TB, end int64) {
	t.Helper()
	appender, err := l.OpenAppender(end, end, 0, commitlog.AppendOptions{})
	Must(t, err)
	t.Cleanup(func() { _ = appender.Close() }) // the test may have closed it
	l.Appender = appender
}

// Clock returns Now.
func (l *Log) Clock() time.Time { return l.Now }

// Append appends n messages with a key to a queue of Topic, syncs the log, and returns their records.
func (l *Log) Append(t testing.TB, queue int32, n int) []commitlog.Record {
	t.Helper()
	m := message.Message{Topic: Topic, QueueID: queue, Keys: "key", Body: make([]byte, 1000), BornHost: host}
	records := make([]commitlog.Record, n)
	for i := range records {
		records[i] = commitlog.Record{Data: message.AppendRecord(nil, &m, host, false), Queue: &l.Next[queue]}
		Must(t, l.Appender.Append(records[i:i+1], l.Now.UnixMilli()))
	}
	Must(t, l.Appender.Commit(t.Context(), l.Appender.End()))
	return records
}

// Overwrite changes the bytes at a physical offset in the file of their segment.
func (l *Log) Overwrite(t testing.TB, off int64, b []byte) {
	t.Helper()
	segment := l.Segment(off)
	f, err := os.OpenFile(segment.Path(), os.O_WRONLY, 0)
	Must(t, err)
	_, err = f.WriteAt(b, off-segment.Base)
	Must(t, err)
	Must(t, f.Close())
}
