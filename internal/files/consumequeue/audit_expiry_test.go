package consumequeue_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// expiringLog is a log whose writer removes some queue files when a reader asks where the log begins.
type expiringLog struct {
	consumequeue.Log
	begin   int64
	expired []string
}

func (l expiringLog) Min() int64 {
	for _, path := range l.expired {
		_ = os.Remove(path) // only the first call finds it
	}
	return l.begin
}

func TestAuditFindsTheFirstEntryWhileFilesExpire(t *testing.T) {
	const fileEntries, first = 20, 305
	const fileSize = fileEntries * consumequeue.EntrySize
	s := storetest.Create(t, t.TempDir(), warmlog.Options{QueueFileSize: fileSize})
	storetest.Append(t, s, "orders", 0, 0, 400)
	storetest.Must(t, s.Checkpoint(t.Context()))
	begin, _, err := s.Locate(t.Context(), "orders", 0, first)
	storetest.Must(t, err)
	dir, log := layout.Store(s.Dir()).ConsumeQueue(), expiringLog{begin: begin}
	for i := range int64(first / fileEntries) {
		name := layout.FileName(i * fileSize)
		log.expired = append(log.expired, filepath.Join(consumequeue.Dir(dir, "orders", 0), name))
	}
	o := consumequeue.Options{Dir: dir, FileSize: fileSize, Files: parts.Of(s).Files, Log: log, ReadOnly: true}
	q := consumequeue.NewQueue("orders", 0, &o)
	defer q.Close()
	audit, err := q.NewAudit()
	storetest.Must(t, err)
	if audit.First() != first {
		t.Errorf("the audit begins at %d, want %d", audit.First(), first)
	}
}
