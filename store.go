package warmlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/checkpoint"
	"github.com/warmlog/warmlog/internal/store/dispatch"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/internal/store/keyindex"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/recovery"
	"github.com/warmlog/warmlog/internal/store/repair"
	"github.com/warmlog/warmlog/internal/store/retention"
	"github.com/warmlog/warmlog/internal/store/segments"
	"github.com/warmlog/warmlog/internal/store/work"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/pagecache"
)

// Store is an open store. Its methods may be called concurrently. A broker needs these ten:
//
//   - [Store.Append] stores a message; [Store.AppendAsync] does so without waiting.
//   - [Store.Get] reads a batch from a queue; [Store.Pull] waits for one.
//   - [Store.PullAny] waits for a batch from any of several queues.
//   - [Store.Follow] iterates over a queue, and waits at its end.
//   - [Store.QueueBounds] returns the first offset and the end of a queue.
//   - [Store.DeleteTopic] deletes the queues of a topic.
//   - [Store.Health] reports whether the store works.
//   - [Store.Close] flushes and closes it.
//
// The others, by purpose:
//
//   - Appending: [Store.AppendAll], [Store.AppendWith].
//   - Queues: [Store.Queues], [Store.QueueEnd], [Store.Messages], [Store.Register].
//   - Saved positions: [Store.FollowFrom], [Store.FollowLogFrom], [Store.Resume].
//   - The log: [Store.FollowLog], [Store.Records], [Store.Record], [Store.RecordAt], [Store.Bounds].
//   - Searching: [Store.FindByKey], [Store.OffsetByTime], [Store.Locate].
//   - Deleting: [Store.DeleteQueue], [Store.Deletions], [Store.Retention], [Store.SetRetention], [Store.Retain].
//   - Replication: [Store.Role], [Store.SetRole], [Store.Replica].
//   - Monitoring: [Store.Stats], [Store.Observe], [Store.Disk], [Store.Prober], [Store.Now].
//   - Findings of Open: [Store.Recovery], [Store.Notes], [Store.Corruptions].
//   - Files: [Store.Snapshot], [Store.Dir], [Store.Segments], [Store.SegmentSize].
//   - Flushing: [Store.Checkpoint], [Store.Dispatch], [Store.CloseContext].
type Store struct {
	// Open sets these fields. Each part has its own locks.
	options   Options
	paths     layout.Store
	cache     *mapfile.Cache
	log       *commitlog.Log
	corrupt   corrupt.List
	files     segments.Files
	records   segments.Reader
	queues    *consumequeue.Table // of the dispatcher, for lookups
	threshold *pagecache.Threshold
	index     *keyindex.Index
	reader    *getmessage.Reader
	readAhead *readahead.Cache
	waiters   *getmessage.Waiters
	health    *health.Monitor
	dispatch  *dispatch.Dispatcher
	recovered recovery.Result
	notes     notes

	// These are nil in a read-only store.
	lock        *layout.Lock
	reserve     *reserve.Reserve
	state       *checkpoint.StateFile
	appender    *commitlog.Appender
	checkpoints *checkpoint.Writer
	retention   *retention.Manager
	work        *work.Ledger
	repairer    *repair.Repairer

	access

	replicas    atomic.Pointer[replicas] // nil: appends do not wait for other stores
	roleChanges atomic.Int64             // changed within enterAlone
	observers   observers

	closing      atomic.Pointer[string] // the step that Close waits for
	run          context.Context        // ends when the store closes
	stop         context.CancelFunc
	backgroundMu sync.Mutex     // held to add to done while the store is open
	done         sync.WaitGroup // goroutines of the store

	// Appends write to the end of gate and to acks. They come last, apart from the fields that pulls read.
	gate
	acks acks
}

// access implements parts.Store.
type access = parts.Access

// Get answers one pull. It reuses the caller's batch. Package getmessage describes statuses, errors and the
// lifetime of the records.
//
// At the end of a queue, Get first dispatches the rest of the log: it finds every message whose append has
// returned.
//
// A reader that continues at the NextOffset of its batch notices if the queue was deleted or truncated below it since.
// It gets no records, but getmessage.OffsetOverflowBadly with the offset of the first new message, also on a slave.
func (s *Store) Get(ctx context.Context, req *getmessage.Request, b *getmessage.Batch) error {
	if req == nil || b == nil {
		return errors.New("get: the request or the batch is nil")
	}
	read, err := s.answer(ctx, req, b)
	if err != nil {
		return err
	}
	marks := generation.MarksOf(b)
	if to := marks.Rewind(readerOf(req), req.Offset); to < req.Offset && to < b.NextOffset {
		if err := s.moveBack(ctx, *req, b, to); err != nil {
			return s.explained(err)
		}
	}
	if b.NextOffset > b.MaxOffset { // the reader has its offset from another node
		read = nil
	}
	marks.Remember(&generation.Mark{Generation: read, Group: req.Group, From: b.NextOffset, Next: b.NextOffset})
	return nil
}

// moveBack replaces an answer by one without records, which sends the reader to a lower offset.
func (s *Store) moveBack(ctx context.Context, req getmessage.Request, b *getmessage.Batch, to int64) error {
	req.Offset = math.MaxInt64
	_, err := s.get(ctx, &req, b)
	b.Status, b.Hint, b.NextOffset = getmessage.OffsetOverflowBadly, getmessage.NoHint, to
	return err
}

// answer answers a pull whose offset belongs to the present generation of the queue. It returns the generation of the
// answer, or nil if the queue is unknown.
func (s *Store) answer(
	ctx context.Context, req *getmessage.Request, b *getmessage.Batch,
) (*generation.Generation, error) {
	if s.closed.Load() {
		return nil, ErrClosed
	}
	read, err := s.get(ctx, req, b)
	if err != nil {
		return nil, s.explained(err)
	}
	switch b.Status {
	case getmessage.OffsetOverflowOne, getmessage.OffsetOverflowBadly, getmessage.NoMessageInQueue:
		if err := s.dispatch.Refresh(ctx); err != nil {
			return nil, s.explained(err)
		}
		if q := s.queues.Get(req.Topic, req.QueueID); q != nil {
			if known, _ := q.Known(); known.Max != b.MaxOffset {
				if read, err = s.get(ctx, req, b); err != nil {
					return nil, s.explained(err)
				}
			}
		}
	}
	for o := s.observers.Load(); o != nil; o = o.next {
		o.Pulled(b)
	}
	return read, nil
}

// get reads a batch from one generation of a queue, and returns that generation.
func (s *Store) get(ctx context.Context, req *getmessage.Request, b *getmessage.Batch) (*generation.Generation, error) {
	for {
		found := s.queues.Get(req.Topic, req.QueueID)
		if found == nil {
			return nil, s.reader.Get(ctx, nil, req, b) // a nil *Queue in an interface would not be nil
		}
		read := generation.Of(found)
		err := s.reader.Get(ctx, found, req, b)
		if err != nil && s.outOfService(err, found) {
			err = s.reader.Get(ctx, found, req, b)
		}
		if !read.Ended() {
			return read, err
		}
	}
}

// outOfService stops the use of a file whose mapping faulted. It returns true if the pull should be repeated:
// queue entries are rebuilt from the log, and records before a bad segment can be returned.
func (s *Store) outOfService(err error, q *consumequeue.Queue) (again bool) {
	var corruption *message.CorruptionError
	if !errors.Is(err, mapfile.ErrFault) || !errors.As(err, &corruption) {
		return false
	}
	s.logLimited(slog.LevelError, "file out of service", "file", corruption.File, "offset", corruption.Offset)
	return s.log.Quarantine(corruption) || q.Quarantine(corruption)
}

// Bounds returns the physical offsets of the oldest byte of the log and of its end. A read-only store first looks for
// new records of the writer.
func (s *Store) Bounds() (min, max int64) {
	if s.readOnly {
		_ = s.dispatch.Refresh(context.Background()) // the next read returns the error
	}
	return s.log.Min(), s.log.Max()
}

// Now returns the time of Options.Clock.
func (s *Store) Now() time.Time { return s.options.Clock() }

// SegmentInfo is one segment of the log.
type SegmentInfo struct {
	File string `json:"file"`
	From int64  `json:"from"` // physical offset of its first byte
	To   int64  `json:"to"`   // physical offset after its last byte
	Size int64  `json:"size"` // bytes of the file
}

// Segments returns the segments of the log, by offset.
func (s *Store) Segments() []SegmentInfo {
	var all []SegmentInfo
	for _, seg := range s.log.Segments() {
		all = append(all, SegmentInfo{seg.Path(), seg.Base, seg.End(), seg.Size})
	}
	return all
}

// Queues returns the queues that have a directory or a message, sorted by topic and id. A read-only store first looks
// for new records of the writer.
func (s *Store) Queues() []consumequeue.Named {
	if s.readOnly {
		_ = s.dispatch.Refresh(context.Background()) // the next pull returns the error
	}
	var all []consumequeue.Named
	for _, q := range s.queues.All() {
		if q.Exists() {
			all = append(all, consumequeue.Named{Topic: q.Topic(), ID: q.ID()})
		}
	}
	return all
}

// QueueBounds returns the offset of the first message of a queue, and the offset after its last one. It fails
// with [ErrUnknownQueue] if the store has no such queue.
func (s *Store) QueueBounds(ctx context.Context, topic string, id int32) (min, max int64, err error) {
	q, err := s.queue(ctx, topic, id)
	if err != nil {
		return 0, 0, err
	}
	min, max, err = q.Bounds(ctx)
	return min, max, s.explained(err)
}

// QueueEnd returns the offset after the last message of a queue. Unlike [Store.QueueBounds] it reads no file
// if the end is known, which makes it cheap for all queues of a store.
func (s *Store) QueueEnd(ctx context.Context, topic string, id int32) (int64, error) {
	q, err := s.queue(ctx, topic, id)
	if err != nil {
		return 0, err
	}
	if known, ok := q.Known(); ok {
		return known.Max, nil
	}
	_, end, err := q.Bounds(ctx)
	return end, s.explained(err)
}

// refresh dispatches the rest of the log, so that a read finds every message whose append has returned.
func (s *Store) refresh(ctx context.Context) error {
	if s.closed.Load() {
		return ErrClosed
	}
	return s.explained(s.dispatch.Refresh(ctx))
}

// reach is refresh for a read of the log at a physical offset. Only a read-only store can lag behind the log.
func (s *Store) reach(off int64) error {
	if s.closed.Load() || s.readOnly && off >= s.log.Max() {
		return s.refresh(context.Background())
	}
	return nil
}

// queue returns a queue after dispatching the rest of the log.
func (s *Store) queue(ctx context.Context, topic string, id int32) (*consumequeue.Queue, error) {
	if err := s.refresh(ctx); err != nil {
		return nil, err
	}
	if q := s.dispatch.LookupQueue(topic, id); q != nil {
		return q, nil
	}
	return nil, fmt.Errorf("%w: %s/%d", ErrUnknownQueue, topic, id)
}

// Checkpoint syncs all appended and dispatched data, and records the position: the next Open reads the log
// from there. Close does the same. So does the store in the background, where it syncs the key index less often.
func (s *Store) Checkpoint(ctx context.Context) error {
	return s.whileOpen(func() error { return s.checkpoints.Save(ctx) })
}

// Dispatch waits until the queues have every message of the visible log, and deletions up to there are
// complete. Consumers do not need it: pulls dispatch what they need.
func (s *Store) Dispatch(ctx context.Context) error {
	if s.readOnly {
		return ErrReadOnly
	}
	return s.dispatch.AwaitVisible(ctx)
}

// idleInterval is the time after which an unused file is closed and unmapped. It can take up to twice as long.
const idleInterval = time.Minute

// keepThreshold refreshes the limits of memory and open files, and closes unused files, until ctx ends.
func (s *Store) keepThreshold(ctx context.Context) {
	tick := time.NewTicker(pagecache.RefreshInterval)
	defer tick.Stop()
	swept := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if err := s.threshold.Refresh(); err != nil {
				s.options.Logger.Warn("cannot refresh the memory limits", "error", err)
			}
			s.applyReadAheadBudget()
			s.forgetExpiredCorruption()
			s.cache.SetLimit(mapfile.DefaultLimit())
			if time.Since(swept) >= idleInterval {
				s.cache.Sweep()
				swept = time.Now()
			}
		}
	}
}
