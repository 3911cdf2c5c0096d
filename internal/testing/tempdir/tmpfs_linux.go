package tempdir

import "golang.org/x/sys/unix"

// minFree is the space in bytes that the tests of several packages may take at once. A container has 64 MiB by default.
const minFree = 2 << 30

// tmpfs returns a directory in memory, and reports whether tests can use it. Some of them run programs from there.
func tmpfs() (string, bool) {
	const dir = "/dev/shm"
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil || unix.Access(dir, unix.W_OK) != nil {
		return "", false
	}
	runsPrograms := fs.Flags&unix.ST_NOEXEC == 0
	return dir, fs.Type == unix.TMPFS_MAGIC && runsPrograms && fs.Bavail*uint64(fs.Bsize) >= minFree
}
