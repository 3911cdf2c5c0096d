package raftlease

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// warningInterval is the least time between two lines with the same message.
const warningInterval = time.Minute

// warnings is the hclog.Logger of a session. It passes the warnings and errors of Raft to Options.Logger. Raft repeats
// some of them many times a second, so each message is logged once in a while, with the number of omitted ones.
type warnings struct {
	hclog.Logger // drops everything else

	s     *session
	began time.Time

	mu   sync.Mutex
	last map[string]repetition // by message, of which Raft has a fixed set; guarded by mu
}

type repetition struct {
	logged  time.Time
	omitted int
}

func newWarnings(s *session) *warnings {
	return &warnings{Logger: hclog.NewNullLogger(), s: s, began: time.Now(), last: map[string]repetition{}}
}

// Error implements hclog.Logger. The voters outlast the errors of Raft, so they count as warnings.
func (w *warnings) Error(message string, args ...any) { w.Warn(message, args...) }

// Warn implements hclog.Logger.
func (w *warnings) Warn(message string, args ...any) {
	// Each start has a missing leader and a log that is behind, and each end has closed connections.
	if time.Since(w.began) < 3*w.s.pace.election() || w.s.ctx.Err() != nil {
		return
	}
	omitted, isDue := w.count(message)
	if !isDue {
		return
	}
	attrs := []slog.Attr{slog.String("warning", message)}
	for ; len(args) >= 2; args = args[2:] {
		attrs = append(attrs, slog.String(fmt.Sprint(args[0]), fmt.Sprintf("%.300s", fmt.Sprint(args[1]))))
	}
	if omitted > 0 {
		attrs = append(attrs, slog.Int("omitted", omitted))
	}
	w.s.v.o.Logger.LogAttrs(w.s.ctx, slog.LevelWarn, "the voter has a warning from raft", attrs...)
}

// count reports whether a message is logged now, and how often it was omitted before.
func (w *warnings) count(message string) (omitted int, isDue bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	last := w.last[message]
	if time.Since(last.logged) < warningInterval {
		w.last[message] = repetition{last.logged, last.omitted + 1}
		return 0, false
	}
	w.last[message] = repetition{logged: time.Now()}
	return last.omitted, true
}
