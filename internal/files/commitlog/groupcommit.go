package commitlog

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/fsutil"
)

// groupCommit shares one sync between concurrent calls of Commit. The first caller leads a round: it writes
// and syncs everything that was appended, while the others wait for the end of the round.
type groupCommit struct {
	durable atomic.Int64 // the durable offset
	written atomic.Int64 // the files have the log up to this physical offset
	// syncBytes is the average number of bytes that a round syncs.
	syncBytes atomic.Int64
	syncTime  time.Duration // of the last round that synced; used by the leader

	mu      sync.Mutex
	leading bool // guarded by mu
	// round is in progress or the next one, last has ended. Guarded by mu.
	round, last *round
}

// round is one sync with the callers that wait for it.
type round struct {
	followers int           // guarded by groupCommit.mu
	ended     chan struct{} // closed by the leader
	// present counts the leader and the followers that have not left yet. The last one closes left.
	present atomic.Int32
	left    chan struct{}
}

func newRound() *round {
	r := &round{ended: make(chan struct{}), left: make(chan struct{})}
	r.present.Store(1)
	return r
}

func (r *round) leave() {
	if r.present.Add(-1) == 0 {
		close(r.left)
	}
}

// awaitLeft waits until all callers have left the round, or for a time.
func (r *round) awaitLeft(d time.Duration) {
	limit := time.NewTimer(d)
	defer limit.Stop()
	select {
	case <-r.left:
	case <-limit.C:
	}
}

// chunkBuffers has buffers of written chunks.
var chunkBuffers = sync.Pool{New: func() any {
	b := make([]byte, 0, 64<<10)
	return &b
}}

// Durable returns the durable offset: the log below is on disk.
func (a *Appender) Durable() int64 { return a.group.durable.Load() }

// Written returns the physical offset up to which the files have the log. This much survives if the process is killed.
func (a *Appender) Written() int64 { return a.group.written.Load() }

// Commit returns when the log is durable up to a physical offset. It fails with [ErrFailed], or when ctx ends. In the
// second case the records stay in the log, and may become durable later.
func (a *Appender) Commit(ctx context.Context, to int64) error {
	for a.Durable() < min(to, a.End()) { // a truncation syncs the log first, and then moves its end
		if err := a.Failed(); err != nil {
			return err
		}
		leader, err := a.joinRound(ctx)
		if leader {
			a.gather()
			if a.Durable() < to { // else the last round has synced it
				err = a.lead()
			}
			a.endRound()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// joinRound makes the caller the leader of a round, until endRound, or waits for the end of the round in progress.
func (a *Appender) joinRound(ctx context.Context) (leader bool, err error) {
	g := &a.group
	g.mu.Lock()
	leading, round := g.leading, g.round
	g.leading = true
	if leading {
		round.followers++
		round.present.Add(1)
	}
	g.mu.Unlock()
	if !leading {
		return true, nil
	}
	defer round.leave()
	select {
	case <-round.ended:
		return false, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// isSyncing reports whether a round is in progress.
func (g *groupCommit) isSyncing() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leading
}

func (a *Appender) endRound() {
	g := &a.group
	g.mu.Lock()
	ended := g.round
	g.leading, g.last, g.round = false, ended, newRound()
	g.mu.Unlock()
	close(ended.ended)
	ended.leave()
}

// Limits of gather. On an idle machine a yield takes less than a microsecond. If other goroutines compute, it takes
// 10 ms or more: the Go scheduler lets each of them run that long.
const (
	maxYields = 64
	maxGather = 200 * time.Microsecond // about one sync of an SSD
)

// gather waits for the producers that the end of the last round has woken, so that their next appends are part of this
// round. Without it, most of them would wait for one more sync.
func (a *Appender) gather() {
	g := &a.group
	last, missing := g.gathered()
	if missing <= 0 {
		return
	}
	began := time.Now()
	// A yield is not enough: it does not take goroutines from another processor's queue. Many producers need more than
	// maxGather. While they keep returning, it pays to wait for them as long as a sync takes.
	for last.present.Load() > 0 {
		last.awaitLeft(maxGather)
		before := missing
		_, missing = g.gathered()
		if missing <= 0 || missing == before || time.Since(began)+maxGather > g.syncTime {
			break
		}
	}
	for range maxYields {
		if _, missing := g.gathered(); missing <= 0 || time.Since(began) > maxGather {
			return
		}
		runtime.Gosched()
	}
}

// gathered returns the last round, and how many more followers it had than the one in progress.
func (g *groupCommit) gathered() (last *round, missing int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.last == nil {
		return nil, 0
	}
	return g.last, g.last.followers - g.round.followers
}

// lead writes and syncs everything that was appended.
func (a *Appender) lead() error {
	if err := a.writeBuffered(); err != nil {
		return err
	}
	a.mu.Lock()
	end, dirty := a.Written(), a.mu.dirty[:len(a.mu.dirty):len(a.mu.dirty)]
	whole := a.Whole()
	a.mu.Unlock()
	disk, size := a.log.files.Disk(), end-a.Durable()
	a.group.recordSync(size)
	disk.BeginSync(size)
	start := time.Now()
	defer func() {
		a.group.syncTime = time.Since(start)
		disk.EndSync(a.group.syncTime)
	}()
	renamed := false
	for _, w := range dirty {
		began := time.Now()
		if err := fsutil.SyncData(w.file); err != nil {
			return a.fail(fmt.Errorf("sync %s: %w", w.Path(), err))
		}
		if a.o.Synced != nil {
			a.o.Synced(time.Since(began))
		}
		renamed = renamed || !w.named
		w.named = true
	}
	if renamed {
		if err := a.dir.Sync(); err != nil {
			return a.fail(err)
		}
	}
	// A concurrent sync of zeros may have received an error that concerns these records.
	a.prepared.syncing.Lock()
	err := a.Failed()
	a.prepared.syncing.Unlock()
	if err != nil {
		return err
	}
	a.showSynced(whole) // before the durable offset moves: durable records must be readable
	a.prepared.synced.Store(true)
	a.group.durable.Store(end)
	a.raiseWatermark() // the limit may have moved during the sync
	a.Wake()
	a.closeSynced(dirty, end)
	return nil
}

// closeSynced closes the segments of a round that are synced up to their end, except the current one.
func (a *Appender) closeSynced(synced []*segmentWriter, end int64) {
	if len(synced) < 2 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, w := range synced { // they are the first of dirty, unless the appender was closed
		if w.End() > end || w == a.mu.cur || len(a.mu.dirty) == 0 || a.mu.dirty[0] != w {
			return
		}
		_ = w.close() // its bytes are synced, so an error has no consequence
		a.mu.dirty = a.mu.dirty[1:]
	}
}
