//go:build linux || darwin

package prefetch_test

import (
	"bytes"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/warmlog/warmlog/internal/base/prefetch"
)

func TestOnlyWholeEntriesAreReadAndNoAddressFaults(t *testing.T) {
	page := os.Getpagesize()
	memory, err := unix.Mmap(-1, 0, 2*page, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(memory) }()
	readable, guard := memory[:page], memory[page:]
	if err := unix.Mprotect(guard, unix.PROT_NONE); err != nil {
		t.Fatal(err)
	}
	for _, fill := range []byte{0, 0x7F, 0xFF} {
		want := bytes.Repeat([]byte{fill}, page)
		copy(readable, want)
		for n := range 70 { // a read past the entries crashes the test
			entries := readable[page-n:]
			prefetch.Heads(guard, entries, 0, 96)
			prefetch.Tails(guard, entries, 1<<40, 64, 8)
			prefetch.Bytes(guard[:n])
		}
		if !bytes.Equal(readable, want) {
			t.Fatalf("entries of %#x have changed", fill)
		}
	}
}
