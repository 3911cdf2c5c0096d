package mapfile

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestFaultsOfSmallPagesAreNoticed(t *testing.T) {
	const size = 1 << 20 // less than a huge page
	memory, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(memory) }()
	_ = unix.Madvise(memory, unix.MADV_NOHUGEPAGE) // fails in a kernel without them
	if !FaultsEachPage(size, func() { touchPages(memory) }) {
		t.Error("new pages take no faults")
	}
	if FaultsEachPage(size, func() { touchPages(memory) }) {
		t.Error("mapped pages take faults")
	}
}
