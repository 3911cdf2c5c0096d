package work

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/files/reserve"
	"github.com/warmlog/warmlog/internal/store/health"
	"github.com/warmlog/warmlog/message"
)

const (
	// allowanceShare is the part of the remaining space that is admitted before the next measurement.
	allowanceShare = 4
	// formerMasterPause is how long a refusal outlasts the time as the master. A slave owes nothing, so it cannot tell
	// whether it would refuse again. Nodes with equal disks would otherwise pass the lease back and forth.
	formerMasterPause = 5 * time.Minute
)

// Append describes an append.
type Append struct {
	Origin   Origin
	Messages []*message.Message
	Bytes    int64 // of all records
}

// refusal is the last refusal of a producer.
type refusal struct {
	err   error // nil: an append was admitted since
	bytes int64 // that it needed
	free  int64 // the free bytes with which it would have been admitted
	at    time.Time
}

// Invalidate makes the next append measure the disk, which other processes may have filled.
func (l *Ledger) Invalidate() { l.allowance.Store(0) }

// Admit returns commitlog.ErrNoSpace if an append, with the work that it adds, needs more than the room of its
// origin. The caller has entered the store's gate.
func (l *Ledger) Admit(ctx context.Context, a Append) error {
	owesNothing := l.journal.Load() == nil && l.inherited.Load() == 0
	if owesNothing || a.Origin.Rule().room == nil {
		return nil
	}
	bytes, waiting := l.charge(a)
	left := l.allowance.Add(-bytes - waiting)
	if left >= 0 && (waiting == 0 || left >= l.allowanceOfOthers.Load()) {
		return nil
	}
	err := l.admitMeasured(ctx, a.Origin, bytes+waiting, waiting)
	if a.Origin == New {
		l.report()
	}
	return err
}

// charge returns the disk space of an append, and the cost of delivering those of its messages that will wait.
func (l *Ledger) charge(a Append) (bytes, waiting int64) {
	costs, segment := l.options.Costs, l.options.Log.SegmentSize()
	var timers, held int64
	for _, m := range a.Messages {
		if m.Topic == JournalTopic && a.Origin == New { // other origins only append work that is counted already
			timers = 1 // an append has at most one
		} else if l.IsHeld(m.Topic) {
			held++
		} else {
			continue
		}
		waiting += l.addDestination(m)
	}
	if timers > 0 {
		waiting += costs.Delivery(a.Bytes, segment)
	}
	return a.Bytes + int64(len(a.Messages))*consumequeue.EntrySize, waiting + costs.held(held, a.Bytes, segment)
}

// admitMeasured is Admit without an allowance, for a number of bytes that includes the added debt. It grants the next
// allowance.
func (l *Ledger) admitMeasured(ctx context.Context, origin Origin, bytes, added int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Invalidate()
	s, err := l.measureLocked(ctx)
	if err != nil {
		return fmt.Errorf("measure the space for accepted work: %w", err)
	}
	room, addsWaiting := origin.Rule().room(s), origin == New && added > 0
	if addsWaiting {
		room = s.ofWaiting()
	}
	if room < bytes && !l.overdrawLocked(origin, bytes) {
		const format = "%w: %s has %d free bytes, which are kept for consumers and for %d bytes of waiting messages: %w"
		err = fmt.Errorf(format, commitlog.ErrNoSpace, l.options.Paths.CommitLog(), s.free, s.debt, syscall.ENOSPC)
	}
	allowance := max(0, s.ofProducers()-bytes) / allowanceShare
	forWaiting := max(0, s.ofWaiting()-bytes) / allowanceShare
	l.promise(s, added+forWaiting)
	l.allowanceOfOthers.Store(allowance - forWaiting)
	l.allowance.Store(allowance)
	l.isShort.Store(s.ofWaiting() < bytes)
	if origin != New {
		return err
	}
	l.saveLocked()
	if !addsWaiting || err == nil { // a refused waiting message sets no condition, because plain ones may still fit
		l.refusal = refusal{err: err, bytes: bytes, free: s.free - s.ofProducers() + bytes, at: time.Now()}
	}
	return err
}

// overdrawLocked reports whether a write may exceed its room by the allowance of the reserve, and counts it. Without
// that, it could not use the allowance on a disk that another process has filled.
func (l *Ledger) overdrawLocked(origin Origin, bytes int64) bool {
	if origin.Rule().access != reserve.Allowance || l.overdrawn+bytes > reserve.AllowanceBytes {
		return false
	}
	l.overdrawn += bytes
	return true
}

// IsShort reports whether the last measurement has found no room for waiting messages.
func (l *Ledger) IsShort() bool { return l.isShort.Load() }

// Refresh counts the debt again. It ends the condition NoSpace once the refused append would fit.
func (l *Ledger) Refresh(ctx context.Context) error {
	defer l.report()
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.saveLocked()
	l.Invalidate()
	if l.journal.Load() == nil && l.inherited.Load() == 0 {
		l.refusal = refusal{}
		return nil
	}
	s, err := l.measureLocked(ctx)
	if err != nil {
		return err
	}
	l.promise(s, 0)
	l.isShort.Store(s.ofWaiting() < s.margin()/2)
	if l.refusal.isOver(s, l.options.IsMaster(), time.Now()) {
		l.refusal = refusal{}
	}
	return nil
}

// isOver reports whether the refused append would be admitted now.
func (r refusal) isOver(s space, isMaster bool, now time.Time) bool {
	if !isMaster {
		// The append has lacked only a few bytes, and each checkpoint changes the free space by more than that.
		return s.free >= r.free+s.margin() || now.Sub(r.at) >= formerMasterPause
	}
	return s.ofProducers() >= r.bytes
}

// report updates the condition NoSpace. The lock is not held then, because the user's logger runs.
func (l *Ledger) report() {
	l.mu.Lock()
	err := l.refusal.err
	l.mu.Unlock()
	l.options.Health.Update(health.NoSpace, string(l.options.Paths), err)
}
