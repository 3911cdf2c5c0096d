package segments

import (
	"context"
	"errors"
	"os"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/layout"
)

// Overwrite replaces bytes of a segment at a physical offset, after it has copied the old ones to quarantine. Both are
// on disk when it returns. No snapshot may share the segment: see [PrepareCopy].
func (f Files) Overwrite(seg *commitlog.Segment, off int64, b []byte) error {
	file, err := os.OpenFile(seg.Path(), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	_, err = f.quarantine(seg, file, off-seg.Base, int64(len(b)))
	if err == nil {
		_, err = file.WriteAt(b, off-seg.Base)
	}
	if err == nil {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// PrepareCopy copies a segment to a file that can replace it. Nothing may be appended to the segment meanwhile.
func PrepareCopy(ctx context.Context, seg *commitlog.Segment) (*layout.Replacement, error) {
	n, err := findDataEnd(seg, 0)
	if err != nil {
		return nil, err
	}
	// The zeros at the end of the last record or blank need disk space, too.
	return copySegment(seg, min(seg.Size, n+chunkSize), func(int64) error { return ctx.Err() })
}
