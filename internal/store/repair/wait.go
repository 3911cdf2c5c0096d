package repair

import (
	"context"
	"time"

	"github.com/warmlog/warmlog/internal/files/corrupt"
)

// MaxWait is the longest time that a reader waits for the repair of a record.
const MaxWait = 5 * time.Second

// Anywhere is the offset of a record that may be in any corrupt range.
const Anywhere = -1

// Await is called by every reader that cannot use the record at a physical offset, before it gives the record up. It
// waits until the record is examined and, if it is corrupt, until it is repaired or no connected replica has it. That
// takes at most [MaxWait]. Await reports whether to read the record once more. Its only error is that of ctx.
func (r *Repairer) Await(ctx context.Context, off int64) (again bool, err error) {
	w := r.progress.join(off)
	if w == nil {
		return false, nil
	}
	signal(r.toExamine)
	limited, cancel := context.WithTimeout(ctx, MaxWait)
	defer cancel()
	ended := r.progress.changed.Wait(limited, func() bool { return r.progress.isOver(w, r.hasSuspects()) })
	err = ctx.Err()
	r.progress.leave(w, ended != nil && err == nil)
	return true, err
}

// Search calls search, which passes over corrupt records and notes them as suspects. If some may have been repaired
// since it began, or can be soon, Search waits like [Repairer.Await] and calls it once more.
func (r *Repairer) Search(ctx context.Context, search func()) error {
	isSettled := func() bool { return r.progress.isOver(&waiter{off: Anywhere, isExamined: true}, r.hasSuspects()) }
	patches, wasSettled := r.Patches(), isSettled()
	search()
	if wasSettled && isSettled() && r.Patches() == patches {
		return nil
	}
	again, err := r.Await(ctx, Anywhere)
	if again && err == nil {
		search()
	}
	return err
}

// Connect declares that a replica can be asked for records, until the caller calls disconnect.
func (r *Repairer) Connect(replica string) (disconnect func()) {
	r.Retract(replica)
	r.progress.renew(replica)
	return func() { r.progress.disconnect(replica) }
}

// Renew declares that a connected replica has repaired its log, so that readers wait until it was asked again.
func (r *Repairer) Renew() { r.progress.renew() }

// AskAll calls ask for the listed ranges, first for those with waiting readers. ask tries all connected replicas.
func (r *Repairer) AskAll(ctx context.Context, ask func(corrupt.Range)) {
	for listed := range r.progress.ranges() {
		if ctx.Err() != nil {
			return
		}
		before, round := r.progress.stepsOf(listed)
		if before.patches > 0 && !before.isReviewed { // the review shows what is left of it
			continue
		}
		ask(listed)
		r.progress.record(listed, func(s *steps) {
			if s.patches == before.patches {
				s.askedIn = round
			}
		})
	}
}
