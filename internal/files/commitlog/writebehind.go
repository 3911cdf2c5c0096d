package commitlog

import (
	"context"

	"github.com/warmlog/warmlog/internal/base/fsutil"
	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// writeBehind sends the records of a Written log to the disk in small steps as they arrive, so that a sync finds little
// left to write. It makes nothing durable.
//
// A Written append waits for no sync, but it can wait for the journal of the file system. A write updates the times of
// its file, and ext4 blocks that while a commit of the journal writes the inode. A sync of any file starts such a
// commit, which queues at the disk behind all earlier writes. If those are the records of half a second, appends stop
// for up to 200 ms on a basic cloud volume. They also stop if a limit of memory makes the kernel wait for dirty pages.
type writeBehind struct {
	due chan *segmentWriter // has a segment whose field finished has grown
}

// minStep is the smallest step in bytes. A basic cloud volume writes it in 4 ms.
const minStep = 512 << 10

// startWriteBack is a variable, so that tests can observe and block the calls.
var startWriteBack = fsutil.StartWriteBack

// advance hands over the whole steps of a segment below a physical offset. It does not block. piece is the size of the
// zeros that are written at once, and mapped is the writer's mapping, or nil.
func (b *writeBehind) advance(w *segmentWriter, mapped *mapfile.File, written, piece int64) {
	// A piece can be one folio, which the kernel writes as a whole. A step that ended within it would write it twice.
	step := max(minStep, piece)
	from, to := w.finished.Load(), min(written-w.Base, w.Size)/step*step
	if to <= from {
		return
	}
	// The pages leave the page table first. Otherwise the kernel would protect them one by one, and interrupt the
	// appending thread for each: that took a fifth of all processor time.
	if mapped != nil {
		mapped.Drop(from, to)
	}
	w.finished.Store(to)
	select {
	case b.due <- w:
	default: // the call that is due covers these bytes, too, or else the next sync
	}
}

// run starts the writes until ctx ends. It needs a goroutine of its own, because a call blocks while the queue of the
// disk is full, and the preallocator must go on.
func (b *writeBehind) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case w := <-b.due:
			startWriteBack(w.file, w.finished.Load())
		}
	}
}
