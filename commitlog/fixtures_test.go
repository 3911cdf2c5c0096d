package commitlog_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

var must = storetest.Must

const segmentSize = 16 << 10

// testLog is a commit log, its appender, and the records that it must have.
type testLog struct {
	*commitlog.Log
	a       *commitlog.Appender
	t       *testing.T
	dir     string
	flushed bool
	records []commitlog.Record
}

// newLog creates a log, which is closed when the test ends.
func newLog(t *testing.T, flushed bool) *testLog {
	l := &testLog{t: t, dir: t.TempDir(), flushed: flushed}
	must(t, l.openAt(0, 0))
	t.Cleanup(l.close)
	return l
}

// openAt opens the log for appends at a physical offset.
func (l *testLog) openAt(end, durable int64) (err error) {
	l.Log, err = commitlog.Open(l.dir, commitlog.Options{SegmentSize: segmentSize})
	must(l.t, err)
	a, err := l.OpenAppender(end, durable, 0, commitlog.AppendOptions{Flushed: l.flushed})
	if err == nil {
		l.a = a
	}
	return err
}

func (l *testLog) reopenAt(end, durable int64) error {
	l.close()
	return l.openAt(end, durable)
}

func (l *testLog) close() {
	if err := l.a.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
		l.t.Errorf("close: %v", err)
	}
	l.Close()
}

// encode returns a record with a body of a size.
func encode(body int) []byte {
	m := message.Message{Topic: "orders", Body: bytes.Repeat([]byte{'x'}, body)}
	return message.AppendRecord(nil, &m, m.BornHost, false)
}

// append appends records with bodies of these sizes in one call, and commits them.
func (l *testLog) append(bodies ...int) {
	l.t.Helper()
	var records []commitlog.Record
	for _, n := range bodies {
		records = append(records, commitlog.Record{Data: encode(n)})
	}
	must(l.t, l.a.Append(records, 1))
	if l.flushed {
		must(l.t, l.a.Commit(l.t.Context(), l.a.End()))
	}
	l.records = append(l.records, records...)
}

// fill appends records until the log has the given number of segments.
func (l *testLog) fill(segments int64) {
	l.t.Helper()
	for l.Limit()-l.Min() < segments*segmentSize {
		l.append(1000, 700, 1300)
	}
}

// removeFirst deletes the oldest segment.
func (l *testLog) removeFirst() (freed int64) {
	l.t.Helper()
	freed, err := l.RemoveFirst()
	must(l.t, err)
	l.records = slices.DeleteFunc(l.records, func(r commitlog.Record) bool { return r.Offset < l.Min() })
	return freed
}

// spoil changes bytes in the body of a record of the first segment.
func (l *testLog) spoil(r commitlog.Record) {
	storetest.WriteAt(l.t, filepath.Join(l.dir, layout.FileName(0)), r.Offset+200, make([]byte, 50))
}

// check compares the visible part of the log with the records that it must have.
func (l *testLog) check() {
	l.t.Helper()
	scan := l.Scan(l.Min(), l.Max(), true)
	defer scan.Close()
	for i, r := range l.records {
		if !scan.Next() || scan.Pos() != r.Offset || !bytes.Equal(scan.View().Raw(), r.Data) {
			l.t.Fatalf("record %d of %d is not at %d: %v", i, len(l.records), r.Offset, scan.Err())
		}
	}
	if scan.Next() || scan.Err() != nil {
		l.t.Errorf("after the last record: one at %d, error %v", scan.Pos(), scan.Err())
	}
}
