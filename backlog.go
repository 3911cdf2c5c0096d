package warmlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/internal/files/remote"
	"github.com/warmlog/warmlog/internal/store/backlogcache"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/store/pulls"
	"github.com/warmlog/warmlog/internal/store/trim"
	"github.com/warmlog/warmlog/internal/store/view"
)

const (
	// By default the read-ahead may use a sixteenth of the memory limit, within these bounds.
	readAheadShare      = 16
	minReadAhead        = 2 << 20
	maxDefaultReadAhead = 1 << 30
	// queueShare is the part of the budget for entries of queues that are not resident.
	queueShare = 4
	// Records from slaves may take this part of the budget in addition. While a master fetches, it reads little itself.
	fetchShare = 2
	// So may the blocks of the backlog cache. While a group reads those, it needs no read-ahead of the log.
	backlogShare = 2
)

// ColdStats describe the reads of messages that were not in the page cache. The counts begin at Open.
// docs/page-cache.md#reading-a-backlog explains these reads.
//
// Most of them use direct I/O. The segment that is being written is read through the page cache instead, because direct
// I/O would delay the appends to that file. So on a fast disk, a backlog in the newest segment is read more slowly.
type ColdStats struct {
	Budget int64 // bytes: see Options.ReadAheadBytes
	Memory int64 // bytes of the budget that are in use

	Reads          int64 // of the log, with read-ahead
	ReadBytes      int64 // of those reads
	DeliveredBytes int64 // of the records that readers have received from them

	// The master of a node fetches backlogs from its slaves, and the messages that only they still have. It cannot
	// fetch from a RocketMQ broker. Each reader that waits can hold one batch beyond
	// the limit of FetchMemory.
	FetchedBytes  int64 // of the records that slaves have supplied, with those that were requested ahead
	FetchFailures int64 // requests that have failed, or whose answer was late
	FetchMemory   int64 // bytes that fetched records take now, in addition to Memory; about half of Budget at most

	// The backlog cache has the unread records of lagging groups side by side: see Options.BacklogCacheBytes. The
	// figures above do not include its reads.
	CacheBytes        int64 // on disk now
	CacheHitBytes     int64 // of the records that readers have received from it
	CacheWrittenBytes int64
	CacheMemory       int64 // bytes that its reads take now, in addition to Memory; about half of Budget at most

	// While the log is being synced, reads of backlogs leave a part of the disk to the syncs. That concerns consumers,
	// followers, rebuilds, searches and snapshots. They never stop: they get 2.5 MB a second even if a sync hangs.
	//
	// The store paces only its own use of the disk. The write-back of the kernel does not yield, and if the processors
	// are the limit, a backlog delays producers like any other work. Reads are not paced after 2 s without a sync, so
	// the first sync after such a pause waits for the reads that are under way.
	Slowed     bool          // a read has been held back within the last second
	SlowedTime time.Duration // for which reads were held back; concurrent ones count once

	// DirectFallback is the reason why reads go through the page cache instead of past it, which is slower, or nil.
	DirectFallback error
}

// cachedLog passes the store's cache and its repairs to its getmessage.Reader.
type cachedLog struct {
	*commitlog.Log
	store *Store
}

func (l *cachedLog) ReadAhead() *readahead.Cache { return l.store.readAhead }

func (l *cachedLog) AwaitRepair(ctx context.Context, off int64) (again bool, err error) {
	return l.store.awaitRepair(ctx, off)
}

func (l *cachedLog) AwaitsSource(off int64) bool { return l.store.isAwaited(off) }

// Fetched passes the store's cache to its getmessage.Reader.
func (l *cachedLog) Fetched() *remote.Cache { return l.store.fetched }

// Floor implements [remote.Store]. Waiting work stays in the log of each node, so its topics are never fetched.
func (l *cachedLog) Floor(ctx context.Context, topic string, id int32) (int64, *generation.Generation, bool) {
	s := l.store
	q, ok := s.view.Find(topic, id)
	if fetches := s.Role() == getmessage.Master || s.archiver.IsUsed(); !ok || !fetches || trim.IsSystemTopic(topic) {
		return 0, nil, false
	}
	g := q.Generation() // first: it must not be later than the floor
	floor, err := q.Floor(ctx)
	return floor, g, err == nil
}

// Oldest implements [remote.Store].
func (l *cachedLog) Oldest(ctx context.Context, topic string, id int32) (int64, bool) {
	q, ok := l.store.view.Find(topic, id)
	asksSlaves := l.store.groups != nil && l.store.Role() == getmessage.Master
	if !ok || !asksSlaves && !l.store.archiver.IsUsed() {
		return 0, false
	}
	b, _ := q.Beginning(ctx) // after an error, the reader must rather ask than skip
	if asksSlaves {
		return b.First, b.IsSupplied()
	}
	archive, ok := b.Direct()
	return archive.First, ok
}

// checkFetches returns ErrRole unless the store is a master.
func (s *Store) checkFetches() error {
	if s.Role() == getmessage.Master {
		return nil
	}
	return parts.Of(s).RefuseAsSlave(fmt.Errorf("%w: only the master asks other nodes", ErrRole))
}

// readAheadBudget returns Options.ReadAheadBytes or its default.
func (s *Store) readAheadBudget() int64 {
	memory := cmp.Or(s.threshold.Memory().Limit, maxDefaultReadAhead)
	if s.options.ReadAheadBytes > 0 {
		return min(s.options.ReadAheadBytes, memory)
	}
	return min(max(memory/readAheadShare, minReadAhead), maxDefaultReadAhead)
}

// applyReadAheadBudget divides the budget between log and queues.
func (s *Store) applyReadAheadBudget() {
	budget := s.readAheadBudget()
	s.cache.Copies().SetLimit(max(budget/queueShare, 1))
	s.readAhead.SetBudget(budget - budget/queueShare)
	s.fetched.SetBudget(budget / fetchShare)
	s.backlog.SetMemory(budget / backlogShare)
}

// startBacklogCache passes the parts of a recovered store to its backlog cache.
func (s *Store) startBacklogCache() {
	s.backlog.Start(backlogcache.Store{
		Log: s.log, Files: s.cache, Dispatched: s.dispatch.Offset, Threshold: s.threshold.Bytes,
		MinHorizon: parts.SetupOf(&s.options).MinHorizon, Positions: s.retention.Positions,
		Limits: s.retention.DiskLimits, Failure: s.health.Failure,
	}, s.recovered.End)
}

// forgetBytes drops all copies of the log between two physical offsets, because its bytes have changed there.
func (s *Store) forgetBytes(from, to int64) {
	s.readAhead.Reset()
	s.backlog.Forget(from, to)
}

func (s *Store) coldStats() ColdStats {
	st, disk := s.readAhead.Stats(), s.cache.Disk().Stats()
	fetched, cached := s.fetched.Stats(), s.backlog.Stats()
	return ColdStats{
		Budget:            s.readAheadBudget(),
		Memory:            st.Memory + s.cache.Copies().Size(),
		Reads:             st.Reads,
		ReadBytes:         st.ReadBytes,
		DeliveredBytes:    st.DeliveredBytes,
		FetchedBytes:      fetched.Bytes,
		FetchFailures:     fetched.Failures,
		FetchMemory:       fetched.Memory,
		CacheBytes:        cached.Bytes,
		CacheHitBytes:     cached.HitBytes,
		CacheWrittenBytes: cached.WrittenBytes,
		CacheMemory:       cached.Memory,
		Slowed:            disk.IsSlowed,
		SlowedTime:        disk.Slowed,
		DirectFallback:    s.cache.DirectFallback(),
	}
}

// Prefetch implements [parts.Reads].
func (s inner) Prefetch(ctx context.Context, p remote.Position) {
	if p.Offset < 0 {
		var ok bool
		if p.Offset, ok = s.prefetchFirst(ctx, p.Name); !ok {
			return
		}
	}
	s.prefetchAt(ctx, p)
}

// prefetchFirst returns where a new group will begin. If a slave has to tell that, the answer stays in the cache for
// history.History.First, which pulls without a group.
func (s *Store) prefetchFirst(ctx context.Context, name remote.Name) (first int64, ok bool) {
	q, ok := s.view.Find(name.Topic, name.QueueID)
	if !ok {
		return 0, false
	}
	if first, _, err := q.Bounds(ctx); err != nil || first == 0 {
		return 0, err == nil
	}
	name.Group = ""
	return s.prefetchAt(ctx, remote.Position{Name: name, Offset: remote.Beginning})
}

// prefetchAt makes a pull with [getmessage.Fetch].Prefetch, and returns its MinOffset.
func (s *Store) prefetchAt(ctx context.Context, p remote.Position) (first int64, ok bool) {
	req := getmessage.Request{Group: p.Group, Topic: p.Topic, QueueID: p.QueueID, Offset: p.Offset, MaxMessages: 1}
	var b getmessage.Batch
	defer b.Release()
	_, err := s.get(ctx, &req, &b, pulls.Options{Fetch: getmessage.Fetch{Prefetch: true}})
	return b.MinOffset, err == nil && b.Status != getmessage.OffsetFoundNull
}

// sweep requests the next messages of the other pulls from a slave, after one has waited for a round trip.
func (s *Store) sweep(reqs []getmessage.Request, missed int) {
	name := func(r *getmessage.Request) remote.Name {
		return remote.Name{Group: r.Group, Topic: r.Topic, QueueID: r.QueueID}
	}
	s.fetched.Sweep(name(&reqs[0]), s.inner().Prefetch, func() (next []remote.Position) {
		for i := 1; i < len(reqs); i++ {
			r := &reqs[(missed+i)%len(reqs)]
			next = append(next, remote.Position{Name: name(r), Offset: r.Offset})
		}
		return next
	})
}

// supplyHost is the [supply.Store].
type supplyHost struct{ *Store }

func (h supplyHost) Answer(ctx context.Context, req *getmessage.Request, b *getmessage.Batch, o pulls.Options) error {
	_, err := h.answer(ctx, req, b, o)
	return err
}

func (h supplyHost) AwaitVisible(ctx context.Context) (int64, error) {
	err := h.dispatch.AwaitVisible(ctx)
	return h.dispatch.Offset(), h.explained(err)
}

func (h supplyHost) FindQueue(ctx context.Context, topic string, id int32) (view.Queue, bool, error) {
	q, err := h.queue(ctx, topic, id)
	if errors.Is(err, ErrUnknownQueue) {
		return q, false, nil
	}
	return q, err == nil, err
}

func (h supplyHost) ReadAheadBudget() int64 { return h.readAheadBudget() }
