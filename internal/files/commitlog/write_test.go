package commitlog

import (
	"bytes"
	"os"
	"testing"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/message"
)

// Outside of Linux a sync need not cover stores through a mapping, so no segment may have a writable one.
func TestLogIsWrittenBySystemCallsWhereMappingsAreUnsafe(t *testing.T) {
	mayStoreMapped = func(string) bool { return false }
	defer func() { mayStoreMapped = fsutil.MayStoreMapped }()
	const segmentSize = 64 << 10
	openBoth(t, segmentSize, 0, func(string) {}, func(l *Log, a *Appender) {
		for n := 0; len(l.Segments()) < 3; n++ {
			m := message.Message{Topic: "orders", Body: bytes.Repeat([]byte{byte(n)}, 1000)}
			records := []Record{{Data: message.AppendRecord(nil, &m, m.BornHost, false)}}
			err := a.Append(records, 1)
			if err == nil && a.o.Flushed {
				err = a.Commit(t.Context(), a.End())
			}
			if err != nil {
				t.Fatal(err)
			}
			r, segment := records[0], a.mu.cur
			if segment.mapped != nil {
				t.Fatalf("%s is mapped for writing", segment.Path())
			}
			file, err := os.ReadFile(segment.Path())
			if err != nil || !bytes.HasPrefix(file[r.Offset-segment.Base:], r.Data) || l.Max() != r.End() {
				t.Fatalf("the record at %d is not in its file, or the log ends at %d: %v", r.Offset, l.Max(), err)
			}
		}
	})
}
