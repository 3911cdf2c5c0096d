package segments

import (
	"bytes"
	"os"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/message"
)

// Expire is [commitlog.Log.RemoveFirst] for retention. It records how far the log is deleted, and where the deleted
// records end: a reader that has saved that offset has missed none of them. The reserve, which may be nil, is the
// first to get the freed space.
func Expire(log *commitlog.Log, paths layout.Store, r *reserve.Reserve) (freed int64, err error) {
	recordsEnd := log.Min()
	if all := log.Segments(); len(all) > 0 {
		recordsEnd = findBlank(all[0])
	}
	layout.ForgetExpired(paths)
	freed, err = log.RemoveFirst()
	r.Refill()
	layout.RecordExpiredRecords(paths, log.Min(), min(recordsEnd, log.Min()))
	return freed, err
}

// maxBlankSearch limits the zeros that findBlank reads. They follow a blank, and are not a hole.
const maxBlankSearch = 64 << 20

// findBlank returns the physical offset of the blank that ends a segment, or else the end of the segment. The blank is
// the last thing before the zeros. It reads through the page cache, whose pages the deletion drops: a read of the log
// could wait for the disk scheduler, or write the test file of the prober.
func findBlank(s *commitlog.Segment) int64 {
	f, err := os.Open(s.Path())
	if err != nil {
		return s.End()
	}
	defer f.Close()
	end := fsutil.DataEnd(f, s.Size)
	buf := make([]byte, 64<<10)
	for limit := max(message.BlankSize, end-maxBlankSearch); end > limit; {
		from := max(0, end-int64(len(buf)))
		n, err := f.ReadAt(buf[:end-from], from)
		if err != nil {
			break
		}
		data := bytes.TrimRight(buf[:n], "\x00")
		if len(data) < message.BlankSize {
			end = from + int64(len(data)) // a blank can span two reads
			continue
		}
		at := from + int64(len(data)) - message.BlankSize
		if size, magic := message.Size(data[at-from:]); magic == message.MagicBlank && int64(size) == s.Size-at {
			return s.Base + at
		}
		break
	}
	return s.End()
}
