package commitlog_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

var must = storetest.Must

// segmentSize is the segment size in these tests.
const segmentSize = 16 << 10

// overhead is the size of a record without its body.
var overhead = len(encode(0))

// modes runs a test in both modes of an appender.
func modes(t *testing.T, test func(t *testing.T, flushed bool)) {
	t.Run("written", func(t *testing.T) { test(t, false) })
	t.Run("flushed", func(t *testing.T) { test(t, true) })
}

// tb has the methods that [testing.TB] and rapid.T share.
type tb interface {
	Helper()
	Fatal(...any)
	Errorf(string, ...any)
}

// record is a record that a log must have.
type record struct {
	offset int64 // physical
	data   []byte
}

func (r *record) end() int64 { return r.offset + int64(len(r.data)) }

// testLog is a commit log, its appender, and the records that it must have.
type testLog struct {
	*commitlog.Log
	a       *commitlog.Appender
	t       tb
	dir     string
	flushed bool
	records []record
	next    int64 // offset of the next record in its queue
}

// newLog creates a log, which is closed when the test ends.
func newLog(t *testing.T, flushed bool) *testLog {
	t.Helper()
	l := openLog(t, t.TempDir(), flushed)
	t.Cleanup(l.close)
	return l
}

// openLog opens the log of a directory for appends. Its end is at the first zeros.
func openLog(t tb, dir string, flushed bool) *testLog {
	t.Helper()
	l, err := commitlog.Open(dir, commitlog.Options{SegmentSize: segmentSize})
	must(t, err)
	scan := l.Scan(l.Min(), l.Limit(), true)
	for scan.Next() {
	}
	end := scan.Offset()
	scan.Close()
	a, err := l.OpenAppender(end, end, 0, commitlog.AppendOptions{Flushed: flushed})
	must(t, err)
	l.SetMax(end)
	return &testLog{Log: l, a: a, t: t, dir: dir, flushed: flushed}
}

func (l *testLog) close() {
	l.t.Helper()
	if err := l.a.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
		l.t.Errorf("close: %v", err)
	}
	l.Close()
}

// encode returns a record with a random body.
func encode(body int) []byte {
	host := netip.MustParseAddrPort("10.0.0.1:10911")
	m := message.Message{Topic: "orders", Body: make([]byte, body), BornHost: host}
	for i := range m.Body {
		m.Body[i] = byte(rand.Uint32())
	}
	return message.AppendRecord(nil, &m, host, false)
}

// append appends records with bodies of these sizes in one call, and commits them.
func (l *testLog) append(bodies ...int) {
	l.t.Helper()
	l.place(bodies...)
	if l.flushed {
		must(l.t, l.a.Commit(context.Background(), l.a.End()))
	}
}

// place appends records without a commit.
func (l *testLog) place(bodies ...int) {
	l.t.Helper()
	var buf []byte
	for _, n := range bodies {
		buf = append(buf, encode(n)...)
	}
	placed := make([]commitlog.Record, len(bodies))
	for i, n := range bodies {
		placed[i] = commitlog.Record{Data: buf[:overhead+n], Queue: &l.next}
		buf = buf[overhead+n:]
	}
	must(l.t, l.a.Append(placed, 1))
	for _, p := range placed {
		l.records = append(l.records, record{p.Offset, slices.Clone(p.Data)})
	}
}

// fill appends records until the log has the given number of segments.
func (l *testLog) fill(segments int) {
	l.t.Helper()
	for len(l.Segments()) < segments {
		l.append(1000, 700, 1300)
	}
}

// check compares the visible part of the log with the records that it must have.
func (l *testLog) check() {
	l.t.Helper()
	n := 0
	scan := l.Scan(l.Min(), l.Max(), true)
	defer scan.Close()
	for ; scan.Next(); n++ {
		if n >= len(l.records) || scan.Pos() != l.records[n].offset || !bytes.Equal(scan.View().Raw(), l.records[n].data) {
			l.t.Errorf("record %d of %d, found at %d, is not the one that was appended", n, len(l.records), scan.Pos())
			return
		}
	}
	if n != len(l.records) || scan.Err() != nil {
		l.t.Errorf("%d of %d records, then: %v", n, len(l.records), scan.Err())
	}
}

// truncate ends the log at a physical offset.
func (l *testLog) truncate(off int64) {
	l.t.Helper()
	must(l.t, l.a.Truncate(context.Background(), off, func() error { return l.truncateFiles(off) }))
	l.records = slices.DeleteFunc(l.records, func(r record) bool { return r.offset >= off })
}

// truncateFiles deletes the segments above a physical offset, and replaces the one that contains it.
func (l *testLog) truncateFiles(off int64) error {
	for i, s := range slices.Backward(l.Segments()) {
		switch {
		case s.End() <= off:
		case s.Base >= off && i > 0:
			if err := os.Remove(s.Path()); err != nil {
				return err
			}
		default:
			err := layout.Replace(s.Path(), func(f *os.File) error {
				old, err := os.Open(s.Path())
				if err != nil {
					return err
				}
				defer old.Close()
				if _, err := io.CopyN(f, old, off-s.Base); err != nil {
					return err
				}
				return f.Truncate(s.Size)
			})
			if err != nil {
				return err
			}
			l.Reopen(s)
		}
	}
	l.Drop(max(off, l.Min()+1)) // the first segment stays
	return nil
}

// removeFirst deletes the oldest segment.
func (l *testLog) removeFirst() (freed int64) {
	l.t.Helper()
	freed, err := l.RemoveFirst()
	must(l.t, err)
	l.records = slices.DeleteFunc(l.records, func(r record) bool { return r.offset < l.Min() })
	return freed
}

// files returns the physical offsets at which the segments in the directory begin.
func (l *testLog) files() (bases []int64) {
	l.t.Helper()
	names, err := os.ReadDir(l.dir)
	must(l.t, err)
	for _, n := range names {
		base, ok := layout.ParseFileName(n.Name())
		if !ok {
			l.t.Errorf("%s is no segment", filepath.Join(l.dir, n.Name()))
		}
		bases = append(bases, base)
	}
	return bases
}
