package indexer

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestKeysStayDirtyUntilTheKernelWouldWriteThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f dirtyFiles
		want := func(when string, syncsAll bool, n int) {
			if got := f.takeIfDue(syncsAll); len(got) != n {
				t.Errorf("%s: %q are due, want %d files", when, got, n)
			}
		}
		f.set([]string{"first"})
		time.Sleep(maxDirtyTime / 2)
		f.set([]string{"first", "second"})
		want("after a recent write", false, 0)
		time.Sleep(maxDirtyTime / 2)
		want("long after the first write", false, 2)
		want("after the write-back", true, 0)
		f.set([]string{"second"})
		want("after a new write", false, 0)
		want("before a sync of the file system", true, 1)
	})
}
