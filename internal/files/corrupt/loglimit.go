package corrupt

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// linesPerMinute limits the log lines with one message. A bad disk can have millions of corrupt records.
const linesPerMinute = 100

// LogLimit limits the log lines whose number grows with the amount of corruption. Its zero value is ready for use.
type LogLimit struct {
	mu     sync.Mutex
	counts map[string]lineCount // by message; guarded by mu
}

type lineCount struct {
	since time.Time
	lines int // with the omitted ones
}

// Log writes a line, unless its message was too frequent within a minute. The last line before that says so.
func (l *LogLimit) Log(logger *slog.Logger, level slog.Level, msg string, args ...any) {
	lines := l.count(msg)
	if lines == linesPerMinute {
		logger = logger.With("note", "further lines with this message are omitted for up to a minute")
	}
	if lines <= linesPerMinute {
		logger.Log(context.Background(), level, msg, args...)
	}
}

// count counts a line, and returns its number within the current minute.
func (l *LogLimit) count(msg string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts == nil {
		l.counts = map[string]lineCount{}
	}
	c := l.counts[msg]
	if time.Since(c.since) >= time.Minute {
		c = lineCount{since: time.Now()}
	}
	c.lines++
	l.counts[msg] = c
	return c.lines
}
