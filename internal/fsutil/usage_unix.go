//go:build unix

package fsutil

import (
	"os"

	"golang.org/x/sys/unix"
)

// Usage is the used and total space of a file system.
type Usage struct {
	Device    uint64
	Used, All int64 // bytes
}

// DiskUsage returns the usage of the file system that has a directory. All is the space that an unprivileged user can
// use, as RocketMQ counts it. The error of a missing directory is fs.ErrNotExist.
func DiskUsage(dir string) (u Usage, err error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return u, &os.PathError{Op: "stat", Path: dir, Err: err}
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return u, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	block := int64(fs.Bsize)
	used := (int64(fs.Blocks) - int64(fs.Bfree)) * block
	return Usage{uint64(st.Dev), used, used + int64(fs.Bavail)*block}, nil
}

// Shared reports whether a file has several hard links.
func Shared(path string) bool {
	var st unix.Stat_t
	return unix.Stat(path, &st) == nil && st.Nlink > 1
}
