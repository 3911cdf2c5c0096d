package model_test

import (
	"fmt"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/testing/disktest"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// diskState is the state of the store's disk before or after an append.
type diskState struct {
	free      int64 // bytes
	isRefused bool  // by RefuseAbove
}

func (r *run) measureDisk() diskState {
	used, all, err := r.store.Disk()
	r.must("Disk", err)
	isRefused := storetest.Condition(r.store, warmlog.DiskFull, r.dir+"/commitlog") != nil
	return diskState{free: all - used, isRefused: isRefused}
}

// checkRefusal fails the run if offers were refused although the disk has space. The backlog of groups does not count.
// Only tmpfs reports its free space exactly.
func (r *run) checkRefusal(offers []offer, before diskState) {
	after := r.measureDisk()
	if r.config.FileSystem != disktest.Tmpfs || before.isRefused || after.isRefused {
		return
	}
	const newQueues = 256 << 10 // bytes for all queues of a run
	margins := 2 * min(r.config.diskBytes()/8, 256<<10)
	if offers[0].Due > 0 {
		margins += margins / 2
	}
	needed := margins + newQueues + look(r, (*model).deliveryBytes)
	if free := min(before.free, after.free); free > needed {
		r.must("append", fmt.Errorf("it is refused with %d free bytes, and needs at most %d", free, needed))
	}
}

// deliveryBytes bounds the disk space for the pending offers and for all deliveries. A message of a delay level counts
// until it is due, also if its topic was deleted.
func (m *model) deliveryBytes() (bytes int64) {
	const recordBytes = 1500 // for all records of a message, without the body
	for _, w := range m.works {
		size := int64(w.Body)*4/3 + recordBytes
		switch {
		case w.fate == unanswered:
			bytes += 2 * size
		case w.Due > 0 && (w.fate == waiting || w.fate == doubtful), w.fate == withdrawn && w.Level > 0:
			bytes += size
		}
	}
	return bytes
}
