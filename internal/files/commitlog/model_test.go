package commitlog_test

import (
	"os"
	"testing"

	"pgregory.net/rapid"
)

// The log has all appended records, although it is truncated, shortened from the front, and reopened in between.
func TestLogModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("", "log")
		must(t, err)
		defer os.RemoveAll(dir)
		flushed := rapid.Bool().Draw(t, "flushed")
		l := openLog(t, dir, flushed)
		defer func() { l.close() }()
		t.Repeat(map[string]func(*rapid.T){
			"append": func(t *rapid.T) {
				l.append(rapid.SliceOfN(rapid.IntRange(0, 3000), 1, 5).Draw(t, "bodies")...)
			},
			"truncate": func(t *rapid.T) {
				if len(l.records) > 0 {
					l.truncate(l.records[rapid.IntRange(0, len(l.records)-1).Draw(t, "record")].offset)
				}
			},
			"delete the oldest segment": func(t *rapid.T) {
				if len(l.Segments()) > 1 {
					l.removeFirst()
				}
			},
			"open again": func(t *rapid.T) {
				l.close()
				before := l
				l = openLog(t, dir, flushed)
				l.records, l.next = before.records, before.next
			},
			"": func(t *rapid.T) { l.check() },
		})
	})
}
