package disktest

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// DirtyBytes returns the bytes of a file that wait for write-back. It skips the test if the kernel cannot tell.
func DirtyBytes(t testing.TB, path string) int {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var stat unix.Cachestat_t
	if err := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &stat, 0); err != nil {
		t.Skip("needs cachestat:", err)
	}
	return int(stat.Dirty) * os.Getpagesize()
}
