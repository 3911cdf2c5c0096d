package mapfile

import "golang.org/x/sys/unix"

// populate enters pages into the page table, and reports whether it could. It needs Linux 5.14.
func populate(b []byte) bool { return unix.Madvise(b, unix.MADV_POPULATE_READ) == nil }
