package health

import (
	"errors"
	"io/fs"
	"maps"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/warmlog/warmlog/internal/files/commitlog"
	"github.com/warmlog/warmlog/internal/files/mapfile"
)

// maxBlocked bounds the directories with the condition. If all queues are unreadable, a few of them show that.
const maxBlocked = 16

// blockedPaths are the directories of the log and of queues whose files make appends fail: the condition AppendBlocked.
// Appends are still tried: those to other queues may work, and one that succeeds ends the condition.
type blockedPaths struct {
	// logBytes is the size of the last append that the log has failed; 0: the log is not blocked.
	logBytes atomic.Int64

	mu      sync.Mutex
	retries map[string]func() error // by directory; guarded by mu
}

func (b *blockedPaths) isFull() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.retries) >= maxBlocked
}

func (b *blockedPaths) add(dir string, retry func() error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.retries == nil {
		b.retries = map[string]func() error{}
	}
	b.retries[dir] = retry
}

func (b *blockedPaths) remove(dir string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.retries, dir)
}

func (b *blockedPaths) list() map[string]func() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.retries)
}

// Block sets the condition AppendBlocked for a directory. retry repeats the failed step without an append. Each
// measurement calls it, so the condition also ends if a load balancer keeps the producers away.
func (m *Monitor) Block(dir string, cause error, retry func() error) {
	if dir != m.options.Paths.CommitLog() && m.blocked.isFull() {
		return
	}
	m.Update(AppendBlocked, dir, cause) // first: an Unblock in between must not leave a condition without a retry
	m.blocked.add(dir, retry)
}

// Unblock ends the condition AppendBlocked of a directory.
func (m *Monitor) Unblock(dir string) {
	m.blocked.remove(dir)
	m.Update(AppendBlocked, dir, nil)
}

// LogBlocked returns the cause of the condition AppendBlocked of the log, or nil.
func (m *Monitor) LogBlocked() error {
	if m.blocked.logBytes.Load() == 0 {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := m.findLocked(AppendBlocked, m.options.Paths.CommitLog()); i >= 0 {
		return m.conditions[i].Err
	}
	return nil
}

// recordBlocked updates the condition AppendBlocked of the log. A smaller append than the failed one does not end it:
// it may still fit into the current segment.
func (m *Monitor) recordBlocked(bytes int64, err error) {
	failed := m.blocked.logBytes.Load()
	switch {
	case err == nil && failed > 0 && bytes >= failed:
		m.blocked.logBytes.Store(0)
		m.Unblock(m.options.Paths.CommitLog())
	case err != nil && isFileError(err):
		m.blocked.logBytes.Store(bytes)
		m.Block(m.options.Paths.CommitLog(), err, func() error { return m.retryLog(bytes) })
	}
}

// retryLog prepares the log for an append of some bytes.
func (m *Monitor) retryLog(bytes int64) error {
	if err := m.appender.Room(bytes); isFileError(err) {
		return err
	}
	m.blocked.logBytes.Store(0)
	return nil
}

// retryBlocked ends the conditions AppendBlocked whose cause is gone.
func (m *Monitor) retryBlocked() {
	for dir, retry := range m.blocked.list() {
		if retry() == nil {
			m.Unblock(dir)
		}
	}
}

// isFileError reports whether a file operation has failed, and no other condition describes that. A lack of
// descriptors or mappings is no fault of the files.
func isFileError(err error) bool {
	if errors.Is(err, commitlog.ErrNoSpace) || errors.Is(err, commitlog.ErrFailed) || mapfile.AtLimit(err) {
		return false
	}
	_, path := errors.AsType[*fs.PathError](err)
	_, call := errors.AsType[syscall.Errno](err)
	return path || call
}

// stopsAppends reports whether appends are refused without an attempt.
func (c Condition) stopsAppends() bool {
	return c.Refuses() && c.Name != AppendBlocked && !errors.Is(c.Err, errStalled)
}
