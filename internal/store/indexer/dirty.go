package indexer

import "time"

// By default, Linux writes all dirty pages of a file at once after 30 s (vm.dirty_expire_centisecs). Checkpoints
// are at most 10 s apart, so one of them comes between maxDirtyTime and that.
const maxDirtyTime = 10 * time.Second

// TakeDirty returns the files that WriteLoop has written, if the kernel would soon write them at once. The caller
// writes them back. syncsAll is set if it is about to sync the whole file system. Otherwise recent keys stay dirty: a
// busy index changes the same pages again before its sync.
func (x *Indexer) TakeDirty(syncsAll bool) []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.dirty.takeIfDue(syncsAll)
}

// dirtyFiles are the index files that WriteLoop has written since their last write-back.
type dirtyFiles struct {
	paths []string
	since time.Time // of the first write
}

// set records a write.
func (f *dirtyFiles) set(paths []string) {
	if f.paths == nil {
		f.since = time.Now()
	}
	f.paths = paths
}

// takeIfDue returns the paths and forgets them, or returns nil if the files may stay dirty.
func (f *dirtyFiles) takeIfDue(syncsAll bool) (paths []string) {
	if syncsAll || time.Since(f.since) >= maxDirtyTime {
		paths, f.paths = f.paths, nil
	}
	return paths
}
