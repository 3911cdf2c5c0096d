package fsutil

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Identify returns a text that differs between a file and its copies, and one that differs between two mounts of its
// file system within one start of the machine. Each is empty if the kernel does not report it: the second needs Linux
// 6.8, before which IDs of mounts are reused.
func Identify(path string) (file, mount string) {
	var s unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_INO|unix.STATX_BTIME|unix.STATX_MNT_ID_UNIQUE, &s) != nil {
		return "", ""
	}
	file = fmt.Sprint(s.Ino)
	if s.Mask&unix.STATX_BTIME != 0 { // a new file can get the inode of one that was just removed
		file += fmt.Sprintf("-%d.%09d", s.Btime.Sec, s.Btime.Nsec)
	}
	if s.Mask&unix.STATX_MNT_ID_UNIQUE != 0 {
		mount = fmt.Sprint(s.Mnt_id)
	}
	return file, mount
}
