//go:build unix

package crc

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// The bytes begin or end at a page that cannot be read.
func TestEachLengthHasTheChecksumOfTheStandardLibrary(t *testing.T) {
	page := os.Getpagesize()
	pages, err := unix.Mmap(-1, 0, 3*page, unix.PROT_NONE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(pages) }()
	data := pages[page : 2*page]
	if err := unix.Mprotect(data, unix.PROT_READ|unix.PROT_WRITE); err != nil {
		t.Fatal(err)
	}
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	for n := range page + 1 {
		for _, b := range [][]byte{data[:n], data[page-n:]} {
			if got, want := IEEE(b), crc32.ChecksumIEEE(b); got != want {
				t.Fatalf("%d bytes: %#x, want %#x", n, got, want)
			}
		}
	}
}

func BenchmarkIEEE(b *testing.B) {
	for _, size := range []int{40, 128, 1024, 64 << 10} {
		data := make([]byte, size)
		for name, sum := range map[string]func([]byte) uint32{"own": IEEE, "standard": crc32.ChecksumIEEE} {
			b.Run(fmt.Sprintf("bytes=%d/%s", size, name), func(b *testing.B) {
				for b.Loop() {
					sum(data)
				}
			})
		}
	}
}
