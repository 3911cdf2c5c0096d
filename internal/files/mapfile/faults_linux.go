package mapfile

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// FaultsEachPage calls touch, which touches n bytes of a mapping for the first time. It reports whether most pages took
// a fault of their own. The pages of a large folio share one.
func FaultsEachPage(n int64, touch func()) bool {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var before, after unix.Rusage
	err := unix.Getrusage(unix.RUSAGE_THREAD, &before)
	touch()
	if err != nil || unix.Getrusage(unix.RUSAGE_THREAD, &after) != nil {
		return true
	}
	return 2*int64(after.Minflt-before.Minflt) > n/pageSize
}
