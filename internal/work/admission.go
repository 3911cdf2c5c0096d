package work

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/warmlog/warmlog/commitlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/internal/fsutil"
	"github.com/warmlog/warmlog/internal/health"
	"github.com/warmlog/warmlog/internal/layout"
	"github.com/warmlog/warmlog/message"
)

const (
	// A margin is this part of the disk, within the following bounds in bytes. One margin is never admitted: it covers
	// whole blocks, new files and concurrent appends. Producers leave a second one to groups, for dead letters,
	// extensions and forwarded messages.
	marginShare = 64
	minMargin   = 128 << 10
	maxMargin   = 256 << 20

	// allowanceShare is the part of the remaining space that is admitted before the next measurement.
	allowanceShare = 4
	// After a refusal whose count took longer than slowCount, appends are refused for refusalPause times as long. With
	// 100,000 queues, refused producers would otherwise keep the lock from the groups.
	slowCount    = 5 * time.Millisecond
	refusalPause = 10
)

// Sender is the source of an append.
type Sender uint8

const (
	Producer Sender = iota // adds work
	Copier                 // appends work again, although no segment has to be deleted
	Consumer               // makes any other write to the journal
)

// Append describes an append whose disk space is not set aside.
type Append struct {
	Sender   Sender
	Messages []*message.Message // may lack the records of the journal
	Bytes    int64              // of all records
}

// refusal is the last refusal of a producer.
type refusal struct {
	err   error // nil: an append was admitted since
	bytes int64 // that it needed
	until time.Time
}

// space is a measurement of the log's file system, in bytes.
type space struct {
	free, all int64
	debt      int64
}

// room returns the space that a sender may take.
func (s space) room(sender Sender) int64 {
	margin := min(max(s.all/marginShare, minMargin), maxMargin)
	if sender != Consumer {
		margin *= 2
	}
	return s.free - s.debt - margin
}

// Invalidate makes the next append measure the disk, which other processes may have filled.
func (l *Ledger) Invalidate() { l.allowance.Store(0) }

// Admit returns commitlog.ErrNoSpace if an append, with the work that it adds, needs space that is set aside.
func (l *Ledger) Admit(ctx context.Context, a Append) error {
	if l.journal.Load() == nil {
		return nil
	}
	bytes, waiting := l.charge(a)
	if l.allowance.Add(-bytes-waiting-int64(len(a.Messages))*l.jobCost.Load()) >= 0 {
		return nil
	}
	began := time.Now()
	err := l.admitMeasured(ctx, a, began)
	if a.Sender == Producer {
		l.report()
	}
	return err
}

// charge returns the disk space of an append, and the cost of delivering those of its messages that will wait.
func (l *Ledger) charge(a Append) (bytes, waiting int64) {
	costs, segment := l.options.Costs, l.options.Log.SegmentSize()
	var timers, held int64
	for _, m := range a.Messages {
		if m.Topic == JournalTopic {
			timers = 1 // an append has at most one
		} else if l.IsHeld(m.Topic) {
			held++
		}
	}
	if timers > 0 {
		waiting = costs.Delivery(a.Bytes, segment)
	}
	return a.Bytes + int64(len(a.Messages))*consumequeue.EntrySize, waiting + costs.held(held, a.Bytes, segment)
}

// admitMeasured is Admit without an allowance. It grants the next one.
func (l *Ledger) admitMeasured(ctx context.Context, a Append, began time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Invalidate()
	if a.Sender == Producer && l.refusal.err != nil && began.Before(l.refusal.until) {
		return l.refusal.err
	}
	began = time.Now()
	s, err := l.measureLocked(ctx)
	if err != nil {
		return fmt.Errorf("measure the space for accepted work: %w", err)
	}
	bytes, added := l.charge(a)
	if !l.options.EvictsUnread() {
		added += l.addedJobsLocked(a.Messages)
	}
	s.debt += added
	if s.debt > 0 && s.all > 0 && s.room(a.Sender) < bytes {
		err = fmt.Errorf("%w: %s has %d free bytes, and accepted work needs %d to be delivered and acknowledged: %w",
			commitlog.ErrNoSpace, l.options.Paths.CommitLog(), s.free, s.debt, syscall.ENOSPC)
	}
	if a.Sender == Producer {
		l.refusal = refusal{err: err, bytes: bytes + added}
	}
	if took := time.Since(began); a.Sender == Producer && took > slowCount {
		l.refusal.until = time.Now().Add(refusalPause * took)
	}
	l.allowance.Store(max(0, s.room(Producer)-bytes) / allowanceShare)
	return err
}

// addedJobsLocked returns the cost of new messages for the groups that will read them.
func (l *Ledger) addedJobsLocked(messages []*message.Message) (bytes int64) {
	for _, m := range messages {
		if m.Topic == JournalTopic || l.IsHeld(m.Topic) {
			bytes += l.jobCost.Load()
		} else {
			bytes += l.topicCostLocked(m.Topic)
		}
	}
	return bytes
}

// measureLocked counts the debt, and then measures the disk. Work that is finished in between counts twice.
func (l *Ledger) measureLocked(ctx context.Context) (space, error) {
	debt, err := l.debtLocked(ctx)
	if err != nil {
		return space{}, err
	}
	preallocated := l.preallocated()
	usage, err := fsutil.DiskUsage(l.options.Paths.CommitLog())
	if err != nil {
		return space{}, err
	}
	if usage.All == 0 { // no limit
		return space{free: Nothing / 2, debt: debt}, nil
	}
	return space{free: usage.All - usage.Used + preallocated, all: usage.All, debt: debt}, nil
}

// preallocated returns the disk space that the current segment and the next one have after the end of the log.
func (l *Ledger) preallocated() int64 {
	size := l.options.Log.SegmentSize()
	base := l.options.Appender.End() / size * size
	var bytes int64
	for _, at := range [...]int64{base, base + size} {
		info, err := os.Stat(filepath.Join(l.options.Paths.CommitLog(), layout.FileName(at)))
		if err == nil {
			bytes += min(size, info.Sys().(*syscall.Stat_t).Blocks*512)
		}
	}
	return max(0, bytes-(l.options.Appender.End()-base))
}

// Refresh counts the debt again. It ends the condition NoSpace once the refused append would fit.
func (l *Ledger) Refresh(ctx context.Context) error {
	defer l.report()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Invalidate()
	if l.refusal.err == nil {
		_, err := l.debtLocked(ctx)
		return err
	}
	s, err := l.measureLocked(ctx)
	if err == nil && (s.debt == 0 || s.room(Producer) >= l.refusal.bytes) {
		l.refusal = refusal{}
	}
	return err
}

// Refusal returns the error of the last producer's append if it was refused, or nil.
func (l *Ledger) Refusal() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.refusal.err
}

// report updates the condition NoSpace. The lock is not held, because the user's logger runs.
func (l *Ledger) report() {
	l.options.Health.Update(health.NoSpace, string(l.options.Paths), l.Refusal())
}
