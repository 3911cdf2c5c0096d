package segments_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/segments"
)

// withGap returns a store whose segments 0, 10 and 20 are in a directory, and whose last gap keeps the second one.
func withGap(t *testing.T, logDir string) layout.Store {
	paths := layout.Store(t.TempDir())
	must(t, os.Mkdir(filepath.Dir(paths.Gaps()), 0o700))
	must(t, os.Symlink(logDir, paths.CommitLog()))
	for _, base := range []int64{0, 10, 20} {
		must(t, os.WriteFile(filepath.Join(logDir, layout.FileName(base)), []byte{byte(base)}, 0o600))
	}
	must(t, layout.RecordGap(paths, layout.Gap{From: 10, To: 50, KeptTo: 15, Time: 7}, 50))
	return paths
}

// wantRemoved removes the log twice, and checks the first bytes of the files in a directory.
func wantRemoved(t *testing.T, paths layout.Store, quarantine string, want ...byte) {
	t.Helper()
	must(t, segments.RemoveLog(paths))
	must(t, segments.RemoveLog(paths))
	files, err := fsutil.List(quarantine)
	must(t, err)
	var kept []byte
	for _, path := range files {
		content, err := os.ReadFile(path)
		must(t, err)
		kept = append(kept, content...)
	}
	if isLeft, err := layout.HasSegment(paths); isLeft || err != nil || !slices.Equal(kept, want) {
		t.Errorf("quarantine has %v, want %v; a segment is left: %v, %v", kept, want, isLeft, err)
	}
}

func TestStartOverKeepsTheSegmentsOfTheLastGap(t *testing.T) {
	paths := withGap(t, t.TempDir())
	wantRemoved(t, paths, paths.Quarantine(), 10)
}

func TestEarlierGapKeepsNoSegment(t *testing.T) {
	paths := withGap(t, t.TempDir())
	must(t, layout.RecordGap(paths, layout.Gap{}, 60))
	wantRemoved(t, paths, paths.Quarantine())
}

func TestCorruptListOfGapsKeepsAllSegments(t *testing.T) {
	paths := withGap(t, t.TempDir())
	must(t, os.WriteFile(paths.Gaps(), []byte("{"), 0o600))
	wantRemoved(t, paths, paths.Quarantine(), 0, 10, 20)
}

func TestLinkedSegmentStaysReadableInQuarantine(t *testing.T) {
	logDir := t.TempDir()
	paths, segment := withGap(t, logDir), filepath.Join(logDir, layout.FileName(10))
	must(t, os.Rename(segment, filepath.Join(logDir, "elsewhere")))
	must(t, os.Symlink("elsewhere", segment))
	wantRemoved(t, paths, paths.Quarantine(), 10)
}
