package archive_test

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warmlog/warmlog/archive"
	"github.com/warmlog/warmlog/internal/testing/buckettest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
)

func TestMain(m *testing.M) {
	tempdir.InMemory()
	os.Exit(m.Run())
}

var must = storetest.Must

func TestDirKeepsTheContract(t *testing.T) {
	buckettest.CheckContract(t, func(t *testing.T) archive.Bucket { return archive.Dir(t.TempDir()) })
}

func TestDirNeedsItsRoot(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.WriteFile("file", nil, 0o600))
	for _, root := range []string{"missing", "file", "file/below", ""} {
		buckettest.WantFailure(t.Context(), t, archive.Dir(root), archive.ErrNoBucket)
	}
}

func TestDirLosesNoObjectWhileItsRootComesAndGoes(t *testing.T) {
	root := filepath.Join(t.TempDir(), "root")
	must(t, os.Mkdir(root, 0o700))
	b := archive.Dir(root)
	must(t, b.Put(t.Context(), "a/b", nil))
	var mover sync.WaitGroup
	t.Cleanup(mover.Wait)
	mover.Go(func() {
		for t.Context().Err() == nil && !t.Failed() {
			if err := errors.Join(os.Rename(root, root+"-away"), os.Rename(root+"-away", root)); err != nil {
				t.Error(err)
			}
		}
	})
	for range 2000 {
		if _, err := buckettest.Read(t.Context(), b, "a/b", 0, -1); !errors.Is(err, archive.ErrNoBucket) {
			must(t, err)
		}
		if keys, err := buckettest.Keys(t.Context(), b, ""); err == nil && len(keys) != 1 {
			t.Fatalf("listed %q", keys)
		}
	}
}

func TestDirFollowsNoLinkToTheOutside(t *testing.T) {
	root, outside := t.TempDir(), archive.Dir(t.TempDir())
	must(t, outside.Put(t.Context(), "x", nil))
	must(t, os.Symlink(outside.String(), filepath.Join(root, "link")))
	b := archive.Dir(root)
	_, getErr := buckettest.Read(t.Context(), b, "link/x", 0, -1)
	_, listErr := buckettest.Keys(t.Context(), b, "link/")
	for i, err := range []error{getErr, listErr, b.Put(t.Context(), "link/a/y", nil), b.Delete(t.Context(), "link/x")} {
		if err == nil || errors.Is(err, archive.ErrNotFound) {
			t.Errorf("call %d returned %v", i, err)
		}
	}
	buckettest.WantKeys(t, outside, "", "x")
}

func TestDirRemovesOnlyItsOwnOldTemporaryFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	old, young, foreign := ".warmlog-PUT-"+rand.Text(), ".warmlog-PUT-"+rand.Text(), ".warmlog-PUT-notes"
	ages := map[string]time.Duration{old: 25 * time.Hour, young: 23 * time.Hour, foreign: 25 * time.Hour}
	for name, age := range ages {
		must(t, os.WriteFile(name, nil, 0o600))
		must(t, os.Chtimes(name, time.Time{}, time.Now().Add(-age)))
	}
	buckettest.WantKeys(t, archive.Dir("."), "", foreign)
	for name := range ages {
		if _, err := os.Stat(name); (err != nil) != (name == old) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDirLeavesNoFileOfAFailedPut(t *testing.T) {
	root := t.TempDir()
	must(t, archive.Dir(root).Put(t.Context(), "a/b", nil))
	if archive.Dir(root).Put(t.Context(), "a", []byte("x")) == nil {
		t.Error("an object has replaced a folder")
	}
	if entries, err := os.ReadDir(root); err != nil || len(entries) != 1 {
		t.Errorf("the directory has %v, %v", entries, err)
	}
}

func TestDirUsesTheClockOfTheProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { buckettest.CheckLife(t, archive.Dir(t.TempDir())) })
}
