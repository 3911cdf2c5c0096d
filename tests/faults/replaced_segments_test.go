package faults_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/message"
)

// A segment is overwritten in place, for example by a backup that was restored to the wrong file. All of its
// messages are reported as corrupt.
func TestOverwrittenSegment(t *testing.T) {
	s := eightSegments(t)
	path, _ := s.Segment(3 * 4 * pages)
	whole, err := os.ReadFile(path)
	must(t, err)
	elsewhere, _ := s.Segment(5 * 4 * pages)
	another, err := os.ReadFile(elsewhere)
	must(t, err)
	// Change the queue offset of each record.
	renumbered := append([]byte(nil), whole...)
	for _, r := range s.All {
		if r.Offset/(4*pages) == 3 {
			renumbered[r.Offset%(4*pages)+26]++
		}
	}
	for name, content := range map[string][]byte{
		"zeros": make([]byte, 4*pages), "noise": storetest.Body("noise", 0, 0, 4*pages), "another segment": another, "other offsets": renumbered,
	} {
		for _, checked := range []int64{0, 1} {
			t.Run(fmt.Sprintf("by %s checked %v", name, checked == 0), func(t *testing.T) {
				defer storetest.WriteAt(t, path, 0, whole)
				store := storetest.Open(t, s.Dir(), warmlog.Options{CheckBytes: checked})
				defer store.Close()
				storetest.WriteAt(t, path, 0, content)
				var b getmessage.Batch
				defer b.Release()
				for _, r := range s.All {
					o := pullOne(store, r, &b)
					mine, _ := s.Segment(r.Offset)
					switch {
					case o.torn != nil || o.err != nil:
						t.Fatalf("the message at %d: %+v", r.Offset, o)
					case mine == path && (len(o.corrupt) == 0 || o.corrupt[0].File != path):
						t.Fatalf("the message at %d: %+v", r.Offset, o)
					case mine != path && (o.none || len(o.corrupt) > 0):
						t.Fatalf("the message at %d: %+v", r.Offset, o)
					}
				}
			})
		}
	}
}

// A segment is replaced by another file with the same name. A store with the old file open continues to use it.
// A store that opens the new file returns no wrong message.
func TestReplacedSegment(t *testing.T) {
	s := eightSegments(t)
	path, _ := s.Segment(3 * 4 * pages)
	whole, err := os.ReadFile(path)
	must(t, err)
	elsewhere, _ := s.Segment(5 * 4 * pages)
	another, err := os.ReadFile(elsewhere)
	must(t, err)
	life := storetest.New(t, t.TempDir(), storetest.Options{SegmentSize: 4 * pages})
	for range 60 {
		life.Add("payments", 0, 100)
	}
	for life.Pos() < 5*4*pages {
		life.Add("payments", 2, 250)
	}
	life.Close()
	foreignPath, _ := life.Segment(3 * 4 * pages)
	foreign, err := os.ReadFile(foreignPath)
	must(t, err)
	for name, content := range map[string][]byte{
		"zeros":                make([]byte, 4*pages),
		"noise":                storetest.Body("noise", 0, 0, 4*pages),
		"another segment":      another,
		"another store's":      foreign,
		"half of it":           whole[:2*pages],
		"nothing":              nil,
		"all of it and longer": append(append([]byte(nil), whole...), make([]byte, pages)...),
	} {
		for _, mapped := range []bool{true, false} {
			t.Run(fmt.Sprintf("by %s mapped %v", name, mapped), func(t *testing.T) {
				store := storetest.Open(t, s.Dir(), warmlog.Options{CheckBytes: 1})
				defer store.Close()
				var b getmessage.Batch
				defer b.Release()
				if mapped {
					for _, r := range s.All {
						pullOne(store, r, &b)
					}
				}
				replacement := filepath.Join(t.TempDir(), "new")
				must(t, os.WriteFile(replacement, content, 0o644))
				must(t, os.Rename(replacement, path))
				defer func() { must(t, os.Remove(path)); must(t, os.WriteFile(path, whole, 0o644)) }()
				for _, r := range s.All {
					o := pullOne(store, r, &b)
					mine, _ := s.Segment(r.Offset)
					var d *message.CorruptionError
					switch {
					case o.torn != nil:
						t.Fatalf("the message at %d: %v", r.Offset, o.torn)
					case mine != path || mapped:
						if o.err != nil || o.none || len(o.corrupt) > 0 {
							t.Fatalf("the message at %d: %+v", r.Offset, o)
						}
					case o.err != nil && (!errors.As(o.err, &d) || d.File != path):
						t.Fatalf("the message at %d: %v", r.Offset, o.err)
					}
				}
				// The store looks at its files for this call. A short segment is not the end of the log.
				last := s.All[len(s.All)-1]
				if _, end, err := store.QueueBounds(t.Context(), last.Topic, last.QueueID); end != last.QueueOffset+1 {
					t.Errorf("the queue ends at %d, want %d: %v", end, last.QueueOffset+1, err)
				}
			})
		}
	}
}
