package offline

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/message"
)

// findings are the corrupt records that a verification passes to the writer of a store, which has them repaired.
type findings struct {
	paths   layout.Store
	offsets []int64 // physical
	omitted int64
}

// add notes a corruption if it is one of a record.
func (f *findings) add(c *message.CorruptionError) {
	base, isSegment := layout.ParseFileName(filepath.Base(c.File))
	switch {
	case !isSegment || filepath.Dir(c.File) != f.paths.CommitLog():
	case errors.Is(c, errObstacle), errors.Is(c, warmlog.ErrLogMissing):
	case len(f.offsets) == corrupt.MaxSuspects:
		f.omitted++
	default:
		f.offsets = append(f.offsets, base+c.Offset)
	}
}

// save passes the findings on, and returns a note unless all of them reach the store. A failure is no error, because a
// store on read-only media can be verified, too.
func (f *findings) save() (notes []string) {
	if err := repair.SaveFindings(f.paths, f.offsets); err != nil {
		return []string{fmt.Sprintf("the store learns of the corrupt records only when it reads them: %v", err)}
	}
	if f.omitted > 0 {
		return []string{fmt.Sprintf("%d corrupt records were not passed to the store: verify it again after the "+
			"repair of the others", f.omitted)}
	}
	return nil
}
