package consumequeue

import (
	"context"

	"github.com/warmlog/warmlog/internal/base/iosched"
)

// bulkBlock is the number of entries that an [Audit] reads at once. They fill whole pages, so none is read twice. An
// audit of a store holds a block of each queue.
const bulkBlock = blockSize / EntrySize

// bulkEnd is like dataEnd, but includes all of a file that seems empty. It may be unreadable, which a read reports.
func (f *files) bulkEnd(first int64) int64 {
	if end := f.dataEnd(first); end > first {
		return end
	}
	return first + f.per
}

// readBulk reads the entries between two offsets of one file as background I/O, into buf or a larger buffer. It leaves
// no page in the page cache, and omits those in the hole at the end of the file.
func (f *files) readBulk(from, to int64, buf []byte) ([]byte, error) {
	n := max(min(to, f.bulkEnd(from-from%f.per))-from, 1) // only a missing file has no entries
	buf = buf[:0]
	err := f.cache.Disk().Transfer(context.Background(), iosched.Reads, n*EntrySize, func(at, _ int64) error {
		var err error
		if at == 0 { // a block is no more than one request, but its pieces could split an entry
			buf, err = f.read(from, n, buf, true)
		}
		return err
	})
	return buf, err
}
