package indexer

import (
	"errors"
	"fmt"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/message"
)

// Records reads the records to which index entries refer. It is not safe for concurrent use.
type Records struct {
	Log *commitlog.Log
	Buf []byte // for the next read; it grows as needed
}

// Record implements [keyindex.Records].
func (r *Records) Record(off int64) (message.View, error) {
	v, buf, err := r.Log.ReadRecord(off, 0, r.Buf)
	r.Buf = buf
	switch {
	case errors.Is(err, commitlog.ErrGone), errors.Is(err, commitlog.ErrBeyond):
		err = fmt.Errorf("%w: %w", keyindex.ErrGone, err)
	case errors.Is(err, message.ErrCorrupt) && !segments.IsNoRecord(r.Log, off, err):
		err = fmt.Errorf("%w: %w", keyindex.ErrUnreadable, err)
	}
	return v, err
}
