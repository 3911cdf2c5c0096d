package warmlog

import (
	"sync"
	"sync/atomic"
)

// The locks of a store are taken in this order:
//
//  1. retention.Manager.mu, for a whole run of retention.
//  2. gate.slow. Store.Checkpoint, the end of a deletion and each step of retention hold it for reading.
//  3. One of: health.Monitor.measureMu; retention.Manager.doubtMu and then writtenTrims.mu; the lock of a scheduler and
//     then that of its journal, which deletions take, too.
//  4. gate.using, which appends hold for reading.
//  5. One of: work.Ledger.mu; checkpoint.Writer.mu and then Writer.flushing. Writer.mu is held during a checkpoint and
//     a truncation. Retention also takes Writer.flushing alone.
//  6. The locks of the packages dispatch, indexer, commitlog, consumequeue and tombstone, as their comments describe.
//     An append with a unique key holds dedup.Window.mu around those of commitlog.
//  7. One of: dispatch.Dispatcher.listMu, acks.mu, Store.backgroundMu, and the locks of package health, the timeline,
//     the log, the waiters, the disk scheduler and the state file.
//
// The packages statelog and archiver describe their own locks. A pull takes none of the above if its queue has messages
// and its files are mapped. At the end of a queue it writes buffered appends and dispatches the rest of the log, with
// the locks from dispatch.Dispatcher.mu on. The comment of this package says which callbacks run with locks held.

// cacheLine is the size of a cache line in bytes, on the processors with the largest ones.
const cacheLine = 128

// gate admits changes of a store while it is open. Close waits for the changes under way. No change begins after Close,
// because another process may have the store then.
type gate struct {
	readOnly bool
	closed   atomic.Bool
	stopping atomic.Bool // appends are refused before Close: see Store.stopAppends

	// slow is held for reading by each change that waits for the disk, such as a checkpoint. A call that needs the
	// store alone locks it before using: a writer that waits for a lock blocks its new readers, and appends would
	// otherwise wait with it for the disk.
	slow sync.RWMutex

	// Each append writes to using, and each pull reads closed. They must not share a cache line.
	_ [cacheLine]byte
	// using is held for reading by each append. Close, SetRole, SetRetention, repairs, and the methods of Replica that
	// truncate the log or set its segment size lock slow and then using for writing.
	using sync.RWMutex
}

// enter begins an append, or another change that waits for no sync. Close waits until the caller calls leave.
func (g *gate) enter() error { return g.share(&g.using) }

// leave ends the change that enter began.
func (g *gate) leave() { g.using.RUnlock() }

// share locks one of the gate's locks for reading, unless the store takes no changes.
func (g *gate) share(lock *sync.RWMutex) error {
	if g.readOnly {
		return ErrReadOnly
	}
	lock.RLock()
	if g.closed.Load() {
		lock.RUnlock()
		return ErrClosed
	}
	return nil
}

// whileEntered calls f between enter and leave.
func (g *gate) whileEntered(f func() error) error {
	if err := g.enter(); err != nil {
		return err
	}
	defer g.leave()
	return f()
}

// whileOpen calls f, which may change files of the store and wait for the disk. Close waits for f. After Close, f is
// not called.
func (g *gate) whileOpen(f func() error) error {
	if err := g.share(&g.slow); err != nil {
		return err
	}
	defer g.slow.RUnlock()
	return f()
}

// unlessAlone is like whileOpen, but omits f instead of waiting for a call that needs the store alone.
func (g *gate) unlessAlone(f func()) {
	if !g.slow.TryRLock() {
		return
	}
	defer g.slow.RUnlock()
	if !g.closed.Load() {
		f()
	}
}

// enterAlone is like enter, but waits for all other changes, and blocks new ones until the caller calls leaveAlone.
func (g *gate) enterAlone() error {
	if g.readOnly {
		return ErrReadOnly
	}
	g.lockAll()
	if g.closed.Load() {
		g.leaveAlone()
		return ErrClosed
	}
	return nil
}

func (g *gate) lockAll() {
	g.slow.Lock()
	g.using.Lock()
}

// leaveAlone ends the change that enterAlone began.
func (g *gate) leaveAlone() {
	g.using.Unlock()
	g.slow.Unlock()
}

// awaitChanges waits for the changes that began before the store was marked closed. It keeps no lock: a callback may
// try to append, and must be refused.
func (g *gate) awaitChanges() {
	g.lockAll()
	g.leaveAlone()
}

// awaitAppends waits until the appends that have entered the gate have left it.
func (g *gate) awaitAppends() {
	g.using.Lock()
	defer g.using.Unlock()
}

// whileAlone calls f between enterAlone and leaveAlone.
func (s *Store) whileAlone(f func() error) error {
	if err := s.enterAlone(); err != nil {
		return err
	}
	defer s.leaveAlone()
	return f()
}
