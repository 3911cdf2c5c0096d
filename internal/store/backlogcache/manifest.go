package backlogcache

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/kinds"
	"github.com/warmlog/warmlog/internal/files/layout"
)

var errManifest = kinds.New("bad-backlog-cache", "the list of the backlog cache is corrupt")

// manifest lists the runs of a closed store. An embedded consumer is repaired by a restart of its process, so the runs
// would otherwise be lost just before they are needed.
type manifest struct {
	// Stamp is the result of stampOf at the end of Close. RocketMQ or a restore can replace records while the store is
	// closed, and neither knows the cache.
	Stamp uint64 `json:"stamp"`
	Runs  []*run `json:"runs"`
}

func manifestFile(store layout.Store) layout.Sealed {
	return layout.Sealed{Path: filepath.Join(store.BacklogCache(), "manifest"), Name: "manifest", Kind: errManifest}
}

func saveManifest(store layout.Store, runs []*run) error {
	stamp, err := stampOf(store)
	if err != nil {
		return err
	}
	return manifestFile(store).Write(manifest{Stamp: stamp, Runs: runs})
}

// stampOf returns a hash that changes when the state file or a segment is written, replaced, added or removed.
func stampOf(store layout.Store) (uint64, error) {
	paths, err := fsutil.List(store.CommitLog())
	if err != nil {
		return 0, err
	}
	slices.Sort(paths)
	sum := xxhash.New()
	for _, path := range append(paths, store.State()) {
		info, err := os.Stat(path)
		if err != nil {
			return 0, err
		}
		fmt.Fprintln(sum, info.Name(), fsutil.FileID(path), info.Size(), info.ModTime().UnixNano())
	}
	return sum.Sum64(), nil
}

// takeManifest returns the runs of a valid manifest. It deletes all other files of the cache, and the manifest itself.
func takeManifest(store layout.Store) []*run {
	dir := store.BacklogCache()
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var m manifest
	if err != nil || manifestFile(store).Read(&m) != nil {
		m = manifest{}
	} else if stamp, err := stampOf(store); err != nil || stamp != m.Stamp {
		m = manifest{}
	}
	unlisted := map[string]bool{}
	for _, f := range files {
		unlisted[filepath.Join(dir, f.Name())] = true
	}
	var runs []*run
	for _, r := range m.Runs {
		if path := r.path(store); unlisted[path] {
			runs = append(runs, r)
			delete(unlisted, path)
		}
	}
	// A manifest that stays after a failure or a power cut is harmless: its stamp is outdated by the next write.
	for path := range unlisted {
		_ = os.RemoveAll(path)
	}
	if len(runs) == 0 {
		_ = os.Remove(dir) // also a file in its place
	}
	return runs
}
