package bench

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	mmap "github.com/edsrzf/mmap-go"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// floor is the minimal work of a read: look up a queue entry in mapped files, return a slice of a mapped
// segment, and touch 8 bytes of it.
type floor struct {
	segment  int64
	segments [][]byte
	queues   [][][]byte // files of each queue
	slices   [][]byte
	sum      uint64
	zero     uint64 // 0, unknown to the compiler
}

func (s *logStore) floor(b testing.TB, segment int64) *floor {
	b.Helper()
	f := &floor{segment: segment}
	b.Cleanup(func() { f.unmap(b) })
	paths := layout.Store(s.dir)
	logs, err := filepath.Glob(filepath.Join(paths.CommitLog(), "*"))
	check(b, err)
	for _, path := range logs {
		f.segments = append(f.segments, mapWhole(b, path))
	}
	for q := range s.queues {
		paths, err := filepath.Glob(filepath.Join(consumequeue.Dir(paths.ConsumeQueue(), topic, int32(q)), "*"))
		check(b, err)
		var files [][]byte
		for _, path := range paths {
			files = append(files, mapWhole(b, path))
		}
		f.queues = append(f.queues, files)
	}
	return f
}

func mapWhole(b testing.TB, path string) []byte {
	file, err := os.Open(path)
	check(b, err)
	defer file.Close()
	m, err := mmap.Map(file, mmap.RDONLY, 0)
	check(b, err)
	return m
}

// unmap unmaps all files.
func (f *floor) unmap(b testing.TB) {
	for _, m := range append(slices.Concat(f.queues...), f.segments...) {
		check(b, (*mmap.MMap)(&m).Unmap())
	}
	f.queues, f.segments = nil, nil
}

// get reads n messages of a queue from an offset.
func (f *floor) get(queue int, off int64, n int) {
	f.slices = f.slices[:0]
	const per = consumequeue.DefaultFileSize / consumequeue.EntrySize
	off += int64(f.sum & f.zero) // the next pull depends on this one, as a consumer's does
	entries := f.queues[queue][off/per][off%per*consumequeue.EntrySize:]
	for i := range n {
		e := entries[i*consumequeue.EntrySize:]
		pos, size := int64(binary.BigEndian.Uint64(e)), int64(binary.BigEndian.Uint32(e[8:]))
		at := pos % f.segment
		f.slices = append(f.slices, f.segments[pos/f.segment][at:at+size])
	}
	for _, s := range f.slices {
		f.sum += binary.LittleEndian.Uint64(s)
	}
}
