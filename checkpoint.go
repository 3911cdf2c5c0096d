package warmlog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/dispatch"
	"github.com/warmlog/warmlog/internal/fsutil"
	"github.com/warmlog/warmlog/internal/health"
	"github.com/warmlog/warmlog/internal/layout"
	"github.com/warmlog/warmlog/internal/mapfile"
	"github.com/warmlog/warmlog/message"
)

// Intervals of background work.
const (
	syncInterval       = 500 * time.Millisecond // between syncs of the log
	checkpointInterval = 10 * time.Second
	// After a kill, Open reads the log since the last checkpoint. So a checkpoint follows after minCheckpointBytes of the
	// log. If checkpoints would then take more than a share of the time, as with many queues, it waits for up to
	// maxCheckpointBytes.
	minCheckpointBytes = 32 << 20
	maxCheckpointBytes = 256 << 20
	checkpointShare    = 4
)

// persist syncs the log, and writes checkpoints, until ctx ends.
func (s *Store) persist(ctx context.Context) {
	tick := time.NewTicker(syncInterval)
	defer tick.Stop()
	last, took := time.Now(), time.Duration(0) // of the last checkpoint
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-s.w.early:
		}
		if err := s.appender.Commit(ctx, s.appender.End()); err != nil && ctx.Err() == nil {
			s.options.Logger.Error("sync of the log failed; appends are refused until the store is reopened", "error", err)
			return // no later sync can be trusted
		}
		behind := s.dispatch.Offset() - s.w.checkpointed.Load()
		if since := time.Since(last); behind >= maxCheckpointBytes || behind > 0 && since >= checkpointInterval ||
			behind >= minCheckpointBytes && since >= checkpointShare*took {
			last = time.Now()
			_ = s.saveAll(ctx) // a condition reports the error
			took = time.Since(last)
		}
	}
}

// Checkpoint syncs all appended and dispatched data, and records the position: the next Open reads the log
// from there. The store calls it in the background and in Close.
func (s *Store) Checkpoint(ctx context.Context) error {
	return s.whileOpen(func() error { return s.saveAll(ctx) })
}

// saveAll is Checkpoint without the check that the store is open.
func (s *Store) saveAll(ctx context.Context) error {
	s.w.checkpointMu.Lock()
	defer s.w.checkpointMu.Unlock()
	err := mapfile.Explained(s.checkpointLocked(ctx))
	cause := err
	if ctx.Err() != nil {
		cause = nil
	}
	s.health.Update(health.NoCheckpoint, string(s.paths), cause)
	return err
}

// checkpointLocked is saveAll with checkpointMu held.
func (s *Store) checkpointLocked(ctx context.Context) error {
	if s.w.notSynced != nil {
		return fmt.Errorf("no checkpoint since a sync failed: %w", s.w.notSynced)
	}
	at, err := s.position(ctx)
	if err != nil {
		return err
	}
	if err := s.appender.Commit(ctx, at.pos); err != nil {
		return err
	}
	return s.save(ctx, at, s.appender.Durable())
}

// position is the dispatched position and the state of the store there.
type position struct {
	pos          int64 // physical offset
	newest, last int64 // store time and physical offset of the last record before pos
	queues       []byte
}

func (s *Store) position(ctx context.Context) (at position, err error) {
	err = s.dispatch.Pause(ctx, func(p dispatch.Position) {
		at = position{p.Offset, p.Last.StoreTime, p.Last.Offset, s.queueTable(p.Offset)}
	})
	return at, err
}

// save syncs queues and index up to a position, and records it. The log is on disk already. checkpointMu is
// held.
func (s *Store) save(ctx context.Context, at position, durable int64) error {
	w := s.w
	var err error
	if w.unsynced, err = s.dispatch.FlushQueues(at.pos, w.unsynced); err != nil {
		return err
	}
	if err := s.syncQueues(); err != nil {
		return err
	}
	// Retention continues without the index: searches read the log instead.
	index, err := s.dispatch.SyncIndex(ctx, at.pos)
	indexed, keyless := index.Indexed, index.Keyless
	if before := w.state.Last(); err != nil {
		indexed, keyless = min(before.Indexed, indexed), before.Keyless
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	s.health.Update(health.IndexBehind, s.paths.Index(), err)
	c := s.checkpoint
	c.IndexTime = s.dispatch.IndexFilledTime()
	// If this run has dispatched no record, the previous values hold, unless the log was truncated below
	// them.
	if at.newest > 0 || c.LogicsOffset >= at.pos {
		c.PhysicTime, c.LogicsTime, c.LogicsOffset, c.ConfirmOffset = at.newest, at.newest, at.last, at.last
	}
	c.MasterFlushed = 0
	if err := s.writeQueueTable(at.queues); err != nil {
		return err
	}
	if err := layout.WriteCheckpoint(s.paths.Checkpoint(), c); err != nil {
		return err
	}
	s.mu.Lock()
	s.checkpoint = c
	s.mu.Unlock()
	if err := w.state.Update(func(st *layout.State) {
		st.Durable, st.Dispatched, st.Indexed, st.Keyless = durable, at.pos, indexed, keyless
		st.Checkpoint, st.Fall = c.Digest(), s.dispatch.TimeFall()
		// During recovery the state keeps the mode of the last run, which wrote the rest of the log.
		if st.Adopting = !w.recovered && s.adopting(); w.recovered {
			st.Mode = s.mode()
		}
	}); err != nil {
		return err
	}
	w.checkpointed.Store(at.pos)
	return nil
}

// syncQueues syncs the queue files, and files that another engine may have left unsynced.
func (s *Store) syncQueues() error {
	w := s.w
	if w.left {
		paths, err := s.unsyncedPaths()
		if err != nil {
			return err
		}
		w.unsynced, w.left = append(w.unsynced, paths...), false
	}
	if err := fsutil.Sync(w.unsynced, s.paths.Parts()); err != nil {
		// After a failed sync, a later success proves nothing, because the kernel reports the failure only
		// once. At the limit of open files, nothing was synced, and the next checkpoint tries again.
		if !mapfile.AtLimit(err) {
			w.notSynced = err
		}
		return err
	}
	w.unsynced = w.unsynced[:0]
	return nil
}

// The queue table holds the bounds of all queues at a checkpoint, in warmlog/queues.0 or .1 in turn. With it,
// Open does not read the queue files, and new messages get the right offsets even if those are lost.
//
//	0   8  "warmqall"; "warmqsom" if queues may be missing in the table
//	8   8  dispatched position of the bounds
//	16  …  queues: topic's length (2), topic, queue (4), first message (8), offset after the last (8),
//	       physical offset of the log's oldest byte at that time (8)
//	end 8  xxhash64 of all bytes before; all integers are big endian
const (
	tableOfAll  = "warmqall"
	tableOfSome = "warmqsom"
)

// errTable is the corruption of a queue table.
var errTable = message.NewKind("bad-queue-table", "the table of queues cannot be read")

// queueTable encodes the bounds of all queues at a dispatched position.
func (s *Store) queueTable(dispatched int64) []byte {
	be := binary.BigEndian
	b := append([]byte(nil), tableOfAll...)
	all := s.dispatch.AllQueuesKnown()
	b = be.AppendUint64(b, uint64(dispatched))
	for q := range s.queues.Each { // unsorted, because dispatch waits
		known, ok := q.Known()
		if !ok {
			all = all && !q.Exists()
			continue
		}
		b = be.AppendUint16(b, uint16(len(q.Topic())))
		b = append(b, q.Topic()...)
		b = be.AppendUint32(b, uint32(q.ID()))
		for _, v := range []int64{known.Min, known.Max, known.LogMin} {
			b = be.AppendUint64(b, uint64(v))
		}
	}
	if !all {
		copy(b, tableOfSome)
	}
	return be.AppendUint64(b, xxhash.Sum64(b))
}

// writeQueueTable overwrites the older table in place, which needs disk space for new queues only.
func (s *Store) writeQueueTable(b []byte) error {
	path := s.paths.QueueTable(s.w.nextTable)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt(b, 0); err != nil {
		return err
	}
	if err := f.Truncate(int64(len(b))); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	s.w.nextTable = 1 - s.w.nextTable
	return nil
}

// readQueueTable sets the bounds of the queues from the table of a dispatched position. It returns false if
// there is none.
func (s *Store) readQueueTable(dispatched int64) (found, all bool, err error) {
	for i := range 2 {
		b, err := os.ReadFile(s.paths.QueueTable(i))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return false, false, err
		}
		pos, all, err := s.parseQueueTable(b, dispatched)
		if err != nil {
			s.note("%v", &message.CorruptionError{File: s.paths.QueueTable(i), Err: err})
			continue
		}
		if pos == dispatched {
			if !s.readOnly {
				s.w.nextTable = 1 - i
			}
			return true, all, nil
		}
	}
	return false, false, nil
}

// parseQueueTable decodes a table. It sets the bounds if the table belongs to a dispatched position.
func (s *Store) parseQueueTable(b []byte, dispatched int64) (pos int64, all bool, err error) {
	be := binary.BigEndian
	n := len(b) - 8
	if n < 16 || string(b[:8]) != tableOfAll && string(b[:8]) != tableOfSome || be.Uint64(b[n:]) != xxhash.Sum64(b[:n]) {
		return 0, false, errTable
	}
	if pos = int64(be.Uint64(b[8:])); pos != dispatched {
		return pos, false, nil
	}
	for rest := b[16:n]; len(rest) > 0; {
		const fixed = 4 + 3*8
		if len(rest) < 2 || len(rest) < 2+int(be.Uint16(rest))+fixed {
			return 0, false, io.ErrUnexpectedEOF
		}
		topic, f := rest[2:2+be.Uint16(rest)], rest[2+be.Uint16(rest):]
		id := int32(be.Uint32(f))
		at := func(i int) int64 { return int64(be.Uint64(f[4+8*i:])) }
		if !s.dispatch.IsDeleted(topic, id, dispatched-1) { // else it was deleted since
			s.dispatch.EnsureQueue(string(topic), id).SetBounds(consumequeue.Bounds{Min: at(0), Max: at(1), LogMin: at(2)})
		}
		rest = f[fixed:]
	}
	return pos, string(b[:8]) == tableOfAll, nil
}
