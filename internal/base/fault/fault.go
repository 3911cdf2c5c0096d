// Package fault tells lasting faults of a group of nodes from passing ones. Each restart of a node makes some attempts
// of the others fail, so a single failure is no reason for a warning. One that repeats for the patience of its kind is.
//
// Invariant: a lasting fault is logged once for each cause and once at its end, and is listed in between. It ends
// with a success, when its owner finds that it is over, or when no failure has been observed for a while. The package
// stores nothing. An owner reports that a fault is over through [List].IsOver: for an example, see faultyStates in
// replication/faults.go.
//
// Each problem of a group that lasts longer than a node needs to restart must be in a [List], because the warnings in
// the log and the metric warmlog_healthy come from there. That includes a weakened guarantee, which makes no request
// fail: fewer slaves than configured, or acknowledged messages in quarantine.
package fault

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
)

const (
	// Memory is the time without a failure after which a fault has ended: the other side has stopped trying. It spans
	// the 30 s between two registrations of a broker.
	Memory = 45 * time.Second

	// reviewInterval is the time between two checks whether a fault has ended without a success.
	reviewInterval = time.Second

	// Other nodes choose subjects and causes, so their number and size are limited.
	maxSubjects = 32 // of each kind
	maxCauses   = 8  // that are logged for one fault
	maxCause    = 2 << 10
)

// Fault is a lasting fault.
type Fault struct {
	Name    string // of its kind
	Subject string // the other node or the request concerned; empty: there is only one
	Since   time.Time
	Cause   string // of the last failure, in one line
}

// List has the faults of one node. All methods may be called concurrently.
type List struct {
	// IsOver reports whether the cause of a fault is gone although no success was observed: the state has changed, the
	// subject has left, or the attempt is no longer made. The list asks before it shows a fault, and once a second,
	// without its lock. Set it before the first use of the list. It must not block. nil: no fault ends in this way.
	IsOver func(k Kind, subject string) bool

	logger *slog.Logger

	mu      sync.Mutex
	entries map[Kind]map[string]*entry // by subject; nil after Close; guarded by mu
}

type entry struct {
	first, last time.Time // failures
	cause       string
	logged      []string    // the patterns of the causes; empty while the fault is not lasting
	review      *time.Timer // calls List.review
}

// NewList returns an empty list.
func NewList(logger *slog.Logger) *List {
	return &List{logger: logger, entries: map[Kind]map[string]*entry{}}
}

// Observe records the result of an attempt, or of a look at a state. nil ends the fault. A caller whose fault goes on
// must repeat the call within [Memory].
func (l *List) Observe(k Kind, subject string, cause error) {
	if cause == nil {
		l.end(k, subject, 0)
		return
	}
	text := OneLine(cause.Error())
	// The lock is not held here: the handler of the logger may ask for the faults.
	if age, warn := l.fail(k, subject, text); warn {
		l.logger.Warn(k.Message, attributes(k, subject, age, slog.String("error", text))...)
	}
}

// fail records a failure. It returns the age of the fault, and whether a warning is due.
func (l *List) fail(k Kind, subject, cause string) (age time.Duration, warn bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, e := time.Now(), l.entries[k][subject]
	if e == nil {
		if l.entries == nil || len(l.entries[k]) >= maxSubjects {
			return 0, false
		}
		if l.entries[k] == nil {
			l.entries[k] = map[string]*entry{}
		}
		e = &entry{first: now, review: time.AfterFunc(reviewInterval, func() { l.review(k, subject) })}
		l.entries[k][subject] = e
	}
	e.last, e.cause = now, cause
	age, pattern := now.Sub(e.first), Pattern(cause)
	if age < k.Patience || len(e.logged) >= maxCauses || slices.Contains(e.logged, pattern) {
		return age, false
	}
	e.logged = append(e.logged, pattern)
	return age, true
}

// review ends a fault that is over or forgotten, and otherwise arranges its next review.
func (l *List) review(k Kind, subject string) {
	quiet := Memory
	if l.isOver(k, subject) {
		quiet = 0
	}
	l.end(k, subject, quiet)
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.entries[k][subject]; e != nil {
		e.review.Reset(reviewInterval)
	}
}

func (l *List) isOver(k Kind, subject string) bool { return l.IsOver != nil && l.IsOver(k, subject) }

// end removes a fault whose last failure has at least an age.
func (l *List) end(k Kind, subject string, quiet time.Duration) {
	l.mu.Lock()
	e := l.entries[k][subject]
	if e == nil || time.Since(e.last) < quiet {
		l.mu.Unlock()
		return
	}
	e.review.Stop()
	delete(l.entries[k], subject)
	l.mu.Unlock()
	if len(e.logged) > 0 {
		l.logger.Info("a fault has ended", attributes(k, subject, time.Since(e.first)-quiet)...)
	}
}

// Replace is Observe for all subjects of a kind. It ends the faults of those that have no cause.
func (l *List) Replace(k Kind, causes map[string]error) {
	var ended []string
	l.mu.Lock()
	for subject := range l.entries[k] {
		if causes[subject] == nil {
			ended = append(ended, subject)
		}
	}
	l.mu.Unlock()
	for _, subject := range ended {
		l.end(k, subject, 0)
	}
	for subject, cause := range causes {
		l.Observe(k, subject, cause)
	}
}

// Expire ends the faults of a kind whose last failure has at least an age. It is for attempts that are repeated much
// sooner than [Memory] while their cause lasts.
func (l *List) Expire(k Kind, quiet time.Duration) {
	l.mu.Lock()
	subjects := slices.Collect(maps.Keys(l.entries[k]))
	l.mu.Unlock()
	for _, subject := range subjects {
		l.end(k, subject, quiet)
	}
}

// IsLasting reports whether a fault has lasted, and has not ended. It does not call IsOver, which may use it.
func (l *List) IsLasting(k Kind, subject string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entries[k][subject]
	return e != nil && len(e.logged) > 0
}

// Lasting returns the lasting faults that are not over, by name and subject. It logs nothing.
func (l *List) Lasting() (all []Fault) {
	var kinds []Kind
	var listed []Fault
	l.mu.Lock()
	for k, entries := range l.entries {
		for subject, e := range entries {
			if len(e.logged) > 0 {
				kinds = append(kinds, k)
				listed = append(listed, Fault{Name: k.Name, Subject: subject, Since: e.first, Cause: e.cause})
			}
		}
	}
	l.mu.Unlock()
	for i, f := range listed {
		if !l.isOver(kinds[i], f.Subject) {
			all = append(all, f)
		}
	}
	slices.SortFunc(all, func(a, b Fault) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Subject, b.Subject))
	})
	return all
}

// Close drops all faults without a log line, and ignores later ones.
func (l *List) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, entries := range l.entries {
		for _, e := range entries {
			e.review.Stop()
		}
	}
	l.entries = nil
}

// attributes returns the arguments of a log line.
func attributes(k Kind, subject string, age time.Duration, more ...any) []any {
	all := []any{slog.String("fault", k.Name)}
	if subject != "" {
		all = append(all, slog.String("subject", subject))
	}
	return append(append(all, slog.Duration("for", age.Round(time.Second))), more...)
}

// Pattern returns a text without its digits. Two errors with one pattern have the same cause: ports and offsets change.
func Pattern(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return -1
		}
		return r
	}, text)
}

// OneLine shortens a text, and replaces its control characters and invalid bytes.
func OneLine(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text[:min(len(text), maxCause)])
}
