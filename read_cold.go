package warmlog

import (
	"cmp"
	"context"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/internal/files/mapfile"
	"github.com/warmlog/warmlog/internal/files/readahead"
	"github.com/warmlog/warmlog/internal/store/backlogcache"
	"github.com/warmlog/warmlog/internal/store/parts"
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
	// fetch from a RocketMQ broker, or from a slave of release 0.4. Each reader that waits can hold one batch beyond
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
	mapfile.CopiesOf(s.cache).SetLimit(max(budget/queueShare, 1))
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
	st, disk := s.readAhead.Stats(), mapfile.DiskOf(s.cache).Stats()
	fetched, cached := s.fetched.Stats(), s.backlog.Stats()
	return ColdStats{
		Budget:            s.readAheadBudget(),
		Memory:            st.Memory + mapfile.CopiesOf(s.cache).Size(),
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
		DirectFallback:    mapfile.DirectFallback(s.cache),
	}
}
