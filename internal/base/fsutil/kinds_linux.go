package fsutil

import (
	"cmp"
	"os"

	"golang.org/x/sys/unix"
)

// blockSize returns the unit of the counts of statfs. f_bsize is the preferred size of a transfer, which virtiofs sets
// to 1 MiB.
func blockSize(fs *unix.Statfs_t) int64 { return cmp.Or(int64(fs.Frsize), int64(fs.Bsize)) }

// magicOf returns the magic number of the file system that has a path, or 0.
func magicOf(path string) uint32 {
	var fs unix.Statfs_t
	if unix.Statfs(path, &fs) != nil {
		return 0
	}
	return uint32(fs.Type)
}

// NeedsWorkingSpace reports whether a file system refuses small changes although it has the blocks for their result.
// XFS sets the worst case aside for each new file, some hundred KiB, and btrfs copies each block that it overwrites.
// An overlay does not report the file system below it, which may be one of these.
func NeedsWorkingSpace(path string) bool {
	magic := magicOf(path)
	return mayBeXFS(magic) || magic == unix.BTRFS_SUPER_MAGIC
}

func mayBeXFS(magic uint32) bool {
	return magic == unix.XFS_SUPER_MAGIC || magic == unix.OVERLAYFS_SUPER_MAGIC
}

// inodesAreBlocks reports whether a file system runs out of blocks before it runs out of inodes. XFS makes inodes of
// free blocks, up to a limit, and reports as many as it could make.
func inodesAreBlocks(fs *unix.Statfs_t) bool {
	return mayBeXFS(uint32(fs.Type)) && fs.Ffree >= fs.Bavail
}

// isCephFUSE reports whether a file system is ceph-fuse, by its unusual size of blocks. It has no limit of inodes, but
// older releases always report 0 free ones. Source: pull request 36127 of ceph/ceph.
func isCephFUSE(fs *unix.Statfs_t) bool {
	const cephBlock = 4 << 20
	return uint32(fs.Type) == unix.FUSE_SUPER_MAGIC && blockSize(fs) == cephBlock
}

// FreesAtOnce reports whether a file system is known to count the space of a file as free when its removal returns.
func FreesAtOnce(path string) bool { return magicOf(path) == unix.TMPFS_MAGIC || isSteady(path) }

// MayStoreMapped reports whether a file may be written through a mapping. Otherwise it needs system calls, for one of
// two reasons. Only Linux promises that [SyncData] covers such stores. And on a full btrfs, a store into a file of
// [OverwriteInPlace] faults without end, and the Go runtime cannot interrupt it.
func MayStoreMapped(path string) bool { return magicOf(path) != unix.BTRFS_SUPER_MAGIC }

// SettleUsage makes the next [DiskUsage] include all earlier allocations and deletions. btrfs counts them when it
// commits its transaction, by default every 30 s. On other file systems SettleUsage costs one statfs.
func SettleUsage(dir string) error {
	if magicOf(dir) != unix.BTRFS_SUPER_MAGIC {
		return nil
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	// Unlike syncfs, these calls do not wait for the dirty pages of all files. Without an argument, they concern the
	// current transaction.
	for _, request := range []uint{btrfsStartSync, btrfsWaitSync} {
		if err := control(f, func(fd int) error { return unix.IoctlSetInt(fd, request, 0) }); err != nil {
			return &os.PathError{Op: "commit", Path: dir, Err: err}
		}
	}
	return nil
}

// OverwriteInPlace turns copy-on-write off for an empty file on btrfs, and with it checksums and compression. Otherwise
// only the first write to an allocated block is sure to find space.
func OverwriteInPlace(f *os.File) {
	const noCOW = 0x00800000 // FS_NOCOW_FL
	_ = control(f, func(fd int) error {
		var fs unix.Statfs_t
		if err := unix.Fstatfs(fd, &fs); err != nil || uint32(fs.Type) != unix.BTRFS_SUPER_MAGIC {
			return err
		}
		flags, err := unix.IoctlGetUint32(fd, unix.FS_IOC_GETFLAGS)
		if err != nil {
			return err
		}
		const compress = 0x4 // FS_COMPR_FL, which a directory passes on, excludes the other flag
		return unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, int(flags&^compress|noCOW))
	})
}

// CreateScratch creates a file in a directory that disappears when it is closed.
func CreateScratch(dir string) (*os.File, error) {
	f, err := os.OpenFile(dir, unix.O_TMPFILE|os.O_RDWR, 0o600)
	if err == nil || NoSpace(err) {
		return f, err
	}
	return createAndUnlink(dir)
}
