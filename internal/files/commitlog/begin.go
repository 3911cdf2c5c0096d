package commitlog

import (
	"fmt"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/framing"
)

// Begin gives a log without segments an empty one at a physical offset, as if all records below had expired. The
// segment is on disk when Begin returns. Nothing may be appended at the same time.
func (a *Appender) Begin(off int64) error {
	defer a.Wake()
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.Failed(); err != nil {
		return err
	}
	size := a.log.SegmentSize()
	if len(a.log.Segments()) > 0 || off < 0 || off+size < off || off%size != 0 {
		return fmt.Errorf("%w: a log that ends at %d cannot begin at physical offset %d",
			ErrDiscontinuous, a.mu.pos, off)
	}
	before := a.mu.pos
	a.restartLocked(off, off)
	if err := a.provideLocked(demand{next: framing.MinSize}); err != nil {
		a.restartLocked(before, before)
		return a.failDisk(err)
	}
	a.enterLocked()
	raise(&a.log.max, off)
	if err := fsutil.SyncEach([]string{a.mu.cur.Path(), a.log.dir}); err != nil {
		return a.fail(err)
	}
	return nil
}
