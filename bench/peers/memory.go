package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// memory is the state of the machine's free memory when a subject begins to append.
//
// The host of a virtual machine may take free memory back, and must then supply each page at its next use. That can
// take longer than the append. Without a defined state, the result depends on what the previous subject has freed.
type memory string

const (
	// warm memory was used a moment ago.
	warm memory = "warm"
	// idle memory follows a pause. Linux has returned its large free blocks to the host, but not the small ones.
	idle memory = "idle"
	// cold memory is idle memory whose small blocks are taken, so that the host must supply every page.
	cold memory = "cold"
)

const (
	// returnTime covers the delay of Linux's free page reporting, which is 2 s.
	returnTime = 3 * time.Second
	// returnedOrder is the smallest block that Linux returns, as a power of two of pages.
	returnedOrder = 9
)

func (m *memory) String() string { return string(*m) }

// Set implements flag.Value.
func (m *memory) Set(text string) error {
	if *m = memory(text); *m != warm && *m != idle && *m != cold {
		return errors.New("want warm, idle or cold")
	}
	return nil
}

// during calls f with the memory in this state. f needs about n bytes of it.
func (m memory) during(n int, f func() error) error {
	if m == warm { // the kernel takes small and huge pages from different lists
		err := holding(2*n, syscall.MADV_NOHUGEPAGE, func() error {
			return holding(2*n, syscall.MADV_HUGEPAGE, func() error { return nil })
		})
		if err != nil {
			return err
		}
		return f()
	}
	time.Sleep(returnTime)
	if m == idle {
		return f()
	}
	blocks, err := os.ReadFile("/proc/buddyinfo")
	if err != nil {
		return err
	}
	pages, err := smallFreePages(string(blocks))
	if err != nil {
		return err
	}
	// The file does not count the free pages that each processor keeps, among them those of the previous subject.
	return holding(pages*os.Getpagesize()+2*n, syscall.MADV_NOHUGEPAGE, f)
}

// holding calls f while the process uses n further bytes of memory.
func holding(n, advice int, f func() error) error {
	b, err := syscall.Mmap(-1, 0, n, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	if err != nil {
		return fmt.Errorf("map %d bytes: %w", n, err)
	}
	_ = syscall.Madvise(b, advice) // fails if the kernel has no huge pages
	for at := 0; at < n; at += os.Getpagesize() {
		b[at] = 1
	}
	return errors.Join(f(), syscall.Munmap(b))
}

// smallFreePages returns the pages of the blocks below returnedOrder in the text of /proc/buddyinfo.
func smallFreePages(buddyinfo string) (pages int, err error) {
	const labels = 4 // "Node 0, zone Normal"
	for line := range strings.Lines(buddyinfo) {
		fields := strings.Fields(line)
		for order := range min(len(fields)-labels, returnedOrder) {
			blocks, err := strconv.Atoi(fields[labels+order])
			if err != nil {
				return 0, fmt.Errorf("/proc/buddyinfo: %w", err)
			}
			pages += blocks << order
		}
	}
	return pages, nil
}
