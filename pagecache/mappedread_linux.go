package pagecache

import (
	"os"
	"runtime"
	"runtime/debug"
	"unsafe"

	"golang.org/x/sys/unix"
)

// readMapped fills b from a temporary mapping with MADV_RANDOM, and reports whether it could. absent are the parts
// that are not resident.
//
// This is the only way to read a page with the kernel's read-ahead mark without loading the pages after it. read(2)
// follows the mark even with FADV_RANDOM (page_cache_async_ra in the kernel's mm/readahead.c).
func readMapped(f *os.File, b []byte, off int64, absent [][2]int64) bool {
	defer runtime.KeepAlive(f)
	lead := off % pageSize
	length := uintptr(lead) + uintptr(len(b))
	addr, err := unix.MmapPtr(int(f.Fd()), off-lead, nil, length, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return false
	}
	defer func() { _ = unix.MunmapPtr(addr, length) }()
	mapping := unsafe.Slice((*byte)(addr), length)
	_ = unix.Madvise(mapping, unix.MADV_RANDOM)
	// Wait for the disk in a system call: a page fault would block a processor of the Go scheduler.
	if unix.Madvise(mapping, unix.MADV_POPULATE_READ) != nil { // since Linux 5.14
		for _, r := range absent {
			if _, err := f.ReadAt(b[r[0]-off:r[1]-off], r[0]); err != nil {
				return false
			}
		}
	}
	if !copyMapped(b, mapping[lead:]) {
		return false
	}
	var st unix.Stat_t // the rest of a file's last page reads as zeros
	return unix.Fstat(int(f.Fd()), &st) == nil && off+int64(len(b)) <= st.Size
}

// copyMapped copies mapped bytes. It returns false after a fault.
func copyMapped(to, from []byte) (ok bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { ok = recover() == nil }()
	copy(to, from)
	return true
}
