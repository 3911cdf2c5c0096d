package store_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// Segments are symbolic links to files on a larger disk. Retention, truncation and StartOver free the space
// of those files.
func TestLinkedSegmentsAreRemoved(t *testing.T) {
	ctx := context.Background()
	for _, relative := range []bool{false, true} {
		for name, remove := range map[string]func(s *warmlog.Store) error{
			"retention":  func(s *warmlog.Store) error { _, err := s.Retain(ctx); return err },
			"start over": func(s *warmlog.Store) error { return parts.Of(s).StartOver(ctx) },
			"truncate":   func(s *warmlog.Store) error { return parts.Of(s).Truncate(ctx, 0) },
		} {
			t.Run(fmt.Sprintf("%s, relative %v", name, relative), func(t *testing.T) {
				dir, other := filepath.Join(t.TempDir(), "store"), filepath.Join(t.TempDir(), "larger")
				must(t, os.Mkdir(other, 0o755))
				s := storetest.Create(t, dir, replicaOptions(warmlog.Written, getmessage.Master))
				storetest.Append(t, s, "orders", 0, 0, 300)
				must(t, s.Close())
				segments, err := filepath.Glob(filepath.Join(layout.Store(dir).CommitLog(), "*"))
				must(t, err)
				for i, segment := range segments {
					moved := filepath.Join(other, filepath.Base(segment))
					must(t, os.Rename(segment, moved))
					if relative {
						moved, err = filepath.Rel(filepath.Dir(segment), moved)
						must(t, err)
					}
					must(t, os.Symlink(moved, segment))
					segments[i] = filepath.Join(other, filepath.Base(segment))
				}
				o := replicaOptions(warmlog.Written, getmessage.Slave)
				o.Retention = warmlog.Retention{MaxBytes: 1}
				o = storetest.ManualRetention(o)
				if name != "retention" {
					o.Retention = warmlog.Retention{}
				}
				s = storetest.Create(t, dir, o)
				must(t, remove(s))
				if name == "retention" {
					segments = segments[:len(segments)-1] // the last segment is in use
				} else if name == "truncate" {
					segments = segments[1:] // the log continues in the first one
				}
				for _, segment := range segments {
					if _, err := os.Stat(segment); err == nil {
						t.Errorf("%s is still there", segment)
					}
				}
				must(t, s.Close())
			})
		}
	}
}
