package dispatch

import (
	"errors"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/message"
)

// Horizon decides which records of a scan become visible, where no appender has set the high watermark: in recovery
// and in a read-only store. It admits whole batches below a limit. A second scanner reads ahead to find their ends, so
// that no record has to be held in memory.
type Horizon struct {
	Log *commitlog.Log
	// To is the physical offset at which the scan ends.
	To int64
	// DropBehind is the argument of the scan's [commitlog.Scanner.DropBehind].
	DropBehind int64
	// Limit returns the physical offset above which records stay hidden. It is called again after [Horizon.Expire].
	Limit func() (int64, error)
	// IsTorn reports whether the record of a scanner is an incomplete write.
	IsTorn func(*commitlog.Scanner) bool
	// IsCorrupt reports whether the log continues after the invalid bytes that have stopped a scanner, which it may
	// move. They then count as the end of their batch: corruption must not cost the intact records before it.
	IsCorrupt func(*commitlog.Scanner) bool

	whole      int64 // the records below this physical offset are admitted
	limit      int64
	limitKnown bool
}

// probeBytes is the distance that a Horizon reads ahead within a segment. Each probe makes both scanners discard a
// block: with 1 MiB, the recovery of small batches takes 2.5 times as long as without a probe.
const probeBytes = 16 << 20

// Expire makes the horizon ask for the limit again. The caller calls it whenever its scanner reads from a file.
func (h *Horizon) Expire() { h.limitKnown = false }

// Verified returns the physical offset up to which the horizon has read ahead and found whole batches, or 0.
func (h *Horizon) Verified() int64 { return h.whole }

// Admits reports whether the record of a scanner is visible. After false, no later one is.
func (h *Horizon) Admits(scan *commitlog.Scanner) (bool, error) {
	if scan.Offset() <= h.whole {
		return true, nil
	}
	if !scan.View().BatchContinues() {
		return h.isWithinLimit(scan.Offset())
	}
	if err := h.probe(scan.Pos()); err != nil {
		return false, err
	}
	// The buffer of the scanner can be older than the last records of the batch.
	return scan.Offset() <= h.whole && scan.Reread(), nil
}

func (h *Horizon) isWithinLimit(end int64) (bool, error) {
	if !h.limitKnown {
		var err error
		if h.limit, err = h.Limit(); err != nil {
			return false, err
		}
		h.limitKnown = true
	}
	return end <= h.limit, nil
}

// probe raises whole past the visible batches that begin at a physical offset.
func (h *Horizon) probe(from int64) error {
	ahead := h.Log.Scan(from, h.To, true)
	defer ahead.Close()
	ahead.SwapBuffer(func(used []byte) []byte {
		h.Expire()
		return used
	})
	size := h.Log.SegmentSize()
	until := min(from+probeBytes, from-from%size+size)
	for h.whole < until && ahead.Next() {
		ahead.DropBehind(h.DropBehind) // applies from the next segment on, which the scan must find as it was
		if within, err := h.isWithinLimit(ahead.Offset()); !within {
			return err
		}
		if ahead.View().Torn() && h.IsTorn(ahead) {
			return nil
		}
		if !ahead.View().BatchContinues() {
			h.whole = ahead.Offset()
		}
	}
	err := ahead.Err()
	if !errors.Is(err, message.ErrCorrupt) {
		return err
	}
	if at := ahead.Offset(); h.whole <= from && h.IsCorrupt(ahead) {
		h.whole = at
	}
	return nil
}
