//go:build unix

package fsutil

import (
	"os"
	"syscall"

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
	return usageOf(uint64(st.Dev), &fs), nil
}

func usageOf(device uint64, fs *unix.Statfs_t) Usage {
	block := blockSize(fs)
	used := (int64(fs.Blocks) - int64(fs.Bfree)) * block
	return Usage{device, used, used + int64(fs.Bavail)*block}
}

// Unlimited is the free space of a file system that reports no size. Sums with it do not overflow.
const Unlimited = 1 << 60

// Free returns the free bytes of the file system that has a path, or [Unlimited] if they are unknown.
func Free(path string) int64 {
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) != nil {
		return Unlimited
	}
	return usageOf(0, &fs).Free()
}

// Free returns the free bytes. A file system without a size, such as a tmpfs without a limit, has [Unlimited].
func (u Usage) Free() int64 {
	if u.All <= 0 {
		return Unlimited
	}
	return u.All - u.Used
}

// Inodes returns the numbers of free and of all inodes of the file system that has a path. Both are 0 if they are
// unknown, or if only the free blocks limit the number of files.
func Inodes(path string) (free, all int64) {
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) != nil || inodesAreBlocks(&fs) || fs.Files == 0 || fs.Files > Unlimited {
		return 0, 0
	}
	return int64(fs.Ffree), int64(fs.Files)
}

// Allocated returns the disk space of a file in bytes, at most its size.
func Allocated(info os.FileInfo) int64 {
	return min(info.Size(), info.Sys().(*syscall.Stat_t).Blocks*512)
}

// Shared reports whether a file has several hard links.
func Shared(path string) bool {
	var st unix.Stat_t
	return unix.Stat(path, &st) == nil && st.Nlink > 1
}
