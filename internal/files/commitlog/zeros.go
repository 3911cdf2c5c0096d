package commitlog

import (
	"errors"
	"os"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// Zeros spare each sync a commit of the file system's journal, but the disk writes the log twice. That commit takes
// about as long as writing maxZeroedSync bytes. So larger syncs are faster without zeros, as whenever bandwidth is the
// limit. The size is an average over about syncMemory syncs.
const (
	maxZeroedSync = 128 << 10
	syncMemory    = 16
)

// zeroLead is how far zeros reach beyond the end of the log, unless its rate needs more. They are written in bursts of
// half of that, during which syncs are slow and a checkpoint waits. With 1,000 queues and 8,000 appends a second on a
// basic cloud volume, a lead of 16 MiB raises the 99th percentile from 25 ms to between 50 and 100 ms.
const zeroLead = 4 << 20

// recordSync updates the average size of syncs. The leader of a group commit calls it.
func (g *groupCommit) recordSync(bytes int64) {
	mean := g.syncBytes.Load()
	g.syncBytes.Store(mean + (min(bytes, 4*maxZeroedSync)-mean)/syncMemory) // one large sync must not stop the zeros
}

// syncZeros writes zeros and syncs them. A later sync of records that overwrite them has no extents to update.
// The zeros compete with the records for the disk, so a young log gets few more than it needs at its rate.
func (p *preallocator) syncZeros(w *segmentWriter, end, rate int64) {
	w.reserveAhead(end, p.ahead(zeroDistance))
	distance := min(max(rate/distanceShare, p.ahead(zeroShare*zeroLead)/zeroShare, minAhead), zeroDistance)
	from, to := max(w.filled.Load(), end), min(end+distance, w.End())
	if from > end && to-from < distance/2 {
		return
	}
	piece := max(minZeroPiece, pieceFor(2*rate))
	if p.a.group.syncBytes.Load() >= maxZeroedSync || from >= min(to, w.Base+w.reserved.Load()) {
		return
	}
	// Syncs of records are slower until the zeros are synced. Background I/O must not add to that.
	disk := p.a.log.files.Disk()
	defer disk.Hold()()
	for {
		p.writeMu.Lock()
		from = max(w.filled.Load(), end)
		n := min(piece-(from-w.Base)%piece, to-from, w.Base+w.reserved.Load()-from)
		if n <= 0 {
			p.writeMu.Unlock()
			break
		}
		_, err := w.zeroFile.WriteAt(zeros[:n], from-w.Base)
		if err == nil {
			w.filled.Store(from + n)
		}
		p.writeMu.Unlock()
		if err != nil {
			return
		}
		// A sync of records waits for all dirty pages of the file: keep them few. It would also wait for each further
		// piece that is being written when it gets there.
		fsutil.WriteBack(w.zeroFile, from-w.Base, n)
		disk.Yield()
	}
	p.syncing.Lock()
	defer p.syncing.Unlock()
	// A failure may concern records that were written at the same time.
	if err := fsutil.SyncData(w.zeroFile); err != nil && !errors.Is(err, os.ErrClosed) {
		_ = p.a.fail(err)
	}
}
