package upgrade_test

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/offline"
	"github.com/warmlog/warmlog/progress"
)

func wantNewer(t *testing.T, err error, path string) {
	t.Helper()
	if !errors.Is(err, warmlog.ErrUnsupported) || errors.Is(err, warmlog.ErrCorrupt) {
		t.Errorf("got %v, want a refusal", err)
	} else if text := err.Error(); !strings.Contains(text, path+": version 5") || !strings.Contains(text, "newer") {
		t.Errorf("the error does not name the file and its version: %v", err)
	}
}

func TestFilesOfLaterReleasesAreRefused(t *testing.T) {
	t.Parallel()
	type change struct {
		file     string
		old, new string
		times    int
	}
	storetest.Each(t, map[string]change{
		"state":             {"state", "warmlog2", "warmlog5", -1},
		"one slot of state": {"state", "warmlog2\x00", "warmlog5\x01", 1}, // the later release died while it migrated
		"tombstones":        {"deleted", `"version":1`, `"version":5`, 1},
		"epochs":            {"replication", `"version":1`, `"version":5`, 1},
	}, func(t *testing.T, c change) {
		f := unpack(t, "34fa308-broker")
		storetest.Must(t, os.RemoveAll(f.Index())) // it takes long to compare
		path := filepath.Join(f.dir(), "warmlog", c.file)
		b, err := os.ReadFile(path)
		storetest.Must(t, err)
		storetest.Must(t, os.WriteFile(path, bytes.Replace(b, []byte(c.old), []byte(c.new), c.times), 0o644))
		before := storetest.Tree(t, f.dir())

		for _, o := range []warmlog.Options{{ReadOnly: true}, {}, {AcceptLoss: true}} {
			_, err := warmlog.Open(f.dir(), o)
			wantNewer(t, err, path)
		}
		_, err = offline.Repair(t.Context(), f.dir(), warmlog.Options{AcceptLoss: true}, false)
		wantNewer(t, err, path)
		if !maps.Equal(before, storetest.Tree(t, f.dir())) {
			t.Error("the store was changed")
		}
	})
}

func TestBookmarkOfLaterReleaseIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "bookmark")
	storetest.Must(t, os.WriteFile(path, []byte(`{"version":5,"position":{}}`), 0o644))
	_, err := progress.OpenBookmark[int64](path, nil)
	wantNewer(t, err, path)
}

// One changed bit turns "warmlog2" into "warmlog6". The other slot then counts, as for any corruption.
func TestChangedBitIsNoLaterRelease(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"4e9b361-master", "34fa308-master"} {
		for _, at := range []int64{7, 512 + 7} {
			for bit := range 8 {
				f := unpack(t, name)
				storetest.Flip(t, f.State(), at, bit)
				wantMessages(t, open(t, f.dir(), warmlog.Options{ReadOnly: true}), f.messages)
			}
		}
	}
}
