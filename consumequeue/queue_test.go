package consumequeue_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// open returns a queue with known bounds, whose files count up to a physical offset.
func open(t *testing.T, dir string, log *sliceLog, recovered int64) *consumequeue.Queue {
	o := &consumequeue.Options{Dir: dir, FileSize: 8 * consumequeue.EntrySize, Log: log, Recovered: recovered}
	q := consumequeue.NewQueue("orders", 0, o)
	t.Cleanup(q.Close)
	_, _, err := q.Bounds(t.Context())
	storetest.Must(t, err)
	return q
}

// written returns the directory of a queue with five entries in its file, and its log.
func written(t *testing.T) (dir string, log *sliceLog) {
	dir, log = t.TempDir(), &sliceLog{}
	q := open(t, dir, log, 0)
	for range 5 {
		q.Append(log.write(100).AppendTo(nil))
	}
	_, _, err := q.Flush(log.end, nil)
	storetest.Must(t, err)
	q.Close()
	return dir, log
}

func TestWrongEntryIsRebuiltFromTheCallersLog(t *testing.T) {
	dir, log := written(t)
	file := filepath.Join(dir, "orders", "0", layout.FileName(0))
	storetest.WriteAt(t, file, 2*consumequeue.EntrySize, consumequeue.Entry{Offset: 207, Size: 93}.AppendTo(nil))
	q := open(t, dir, log, log.end)
	storetest.Must(t, q.Rebuild(t.Context(), 2, false))
	entries, err := q.Read(2, 1, nil)
	storetest.Must(t, err)
	if got := consumequeue.Decode(entries); got != log.entries[2] {
		t.Errorf("%v, want %v", got, log.entries[2])
	}
}

func TestFlushRefusesAQueueThatEndsTooEarly(t *testing.T) {
	dir, log := written(t)
	q := open(t, dir, log, 0)
	q.Append(log.write(100).AppendTo(nil))
	if _, _, err := q.Flush(log.end, nil); !strings.Contains(fmt.Sprint(err), "Options.Recovered") {
		t.Error(err)
	}
}
