package disktest

import (
	"os"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// ShutDownFile stops the file system of a file without writing its journal.
func ShutDownFile(f *os.File) error {
	const request = fsutil.IoctlReads | 4<<16 | 'X'<<8 | 125 // EXT4_IOC_SHUTDOWN
	const dropJournal = 2                                    // EXT4_GOING_FLAGS_NOLOGFLUSH
	return unix.IoctlSetPointerInt(int(f.Fd()), request, dropJournal)
}
