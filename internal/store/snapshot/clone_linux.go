package snapshot

import (
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// clone makes n bytes of a file share the blocks of the same range in another one: a reflink.
func clone(to, from *os.File, off, n int64) error {
	defer runtime.KeepAlive(from)
	defer runtime.KeepAlive(to)
	return unix.IoctlFileCloneRange(int(to.Fd()), &unix.FileCloneRange{
		Src_fd: int64(from.Fd()), Src_offset: uint64(off), Src_length: uint64(n), Dest_offset: uint64(off),
	})
}
