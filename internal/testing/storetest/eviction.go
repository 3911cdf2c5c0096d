package storetest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// The kernel can evict clean pages at any time, also with free memory (proactive reclaim). A test that needs
// resident pages locks them. A test that the engine evicts no pages uses Retry, because locks would hide the fault.

// LockFile keeps a file resident until the test ends. If the process may not lock that much memory, the test
// continues without the lock.
func LockFile(t testing.TB, path string) {
	t.Helper()
	f, err := os.Open(path)
	Must(t, err)
	defer f.Close()
	st, err := f.Stat()
	Must(t, err)
	if st.Size() == 0 {
		return
	}
	b, err := unix.Mmap(int(f.Fd()), 0, int(st.Size()), unix.PROT_READ, unix.MAP_SHARED)
	Must(t, err)
	t.Cleanup(func() { Must(t, unix.Munmap(b)) })
	if err := unix.Mlock(b); err != nil {
		t.Logf("cannot lock %s in memory: %v", path, err)
	}
}

// LockFiles calls [LockFile] for the segments and queue files of a store.
func LockFiles(t testing.TB, dir string) {
	t.Helper()
	for _, path := range DataFiles(t, dir) {
		LockFile(t, path)
	}
}

// DataFiles returns the segments and queue files of a store.
func DataFiles(t testing.TB, dir string) (files []string) {
	t.Helper()
	name := strings.Repeat("[0-9]", 20) // excludes temporary files
	for _, pattern := range []string{"commitlog", "consumequeue/*/*"} {
		paths, err := filepath.Glob(filepath.Join(dir, pattern, name))
		Must(t, err)
		files = append(files, paths...)
	}
	return files
}

// LockProgram calls [LockFile] for the test binary and its libraries, so that they cause no major page faults. It
// needs Linux.
func LockProgram(t testing.TB) {
	t.Helper()
	maps, err := os.ReadFile("/proc/self/maps")
	Must(t, err)
	for line := range strings.Lines(string(maps)) {
		if f := strings.Fields(line); len(f) == 6 && f[1] == "r-xp" && filepath.IsAbs(f[5]) {
			LockFile(t, f[5])
		}
	}
}

// Retry fails the test if a scenario returns an error five times in a row. The scenario returns only errors that an
// eviction can cause, and reports the others to t.
func Retry(t *testing.T, scenario func(t *testing.T) error) {
	t.Helper()
	for range 5 {
		err := scenario(t)
		if err == nil {
			return
		}
		t.Log(err)
	}
	t.Error("all attempts failed")
}
