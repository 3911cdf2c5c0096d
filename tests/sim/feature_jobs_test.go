//go:build linux

package sim_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// maxFailures is far more than the attempts that handlers and faults take from a job, so none becomes a dead letter.
const maxFailures = 50

var errAttempt = errors.New("the handler fails by chance")

// jobLoops is a group with a loop of Node.Work in each process. The rule "no-skip" checks that each job runs.
type jobLoops struct {
	*reader
	options node.WorkOptions
	results *topic
	// starts has the attempts of this round in each queue, in the order in which their handlers began.
	starts [][]jobStart
}

type jobStart struct {
	placed
	at     time.Time
	master *process // nil if there is none
	// isDiskFull is set if any disk is. The master may then hand out ordered jobs without its slaves, or keep their
	// receipts in its memory.
	isDiskFull bool
}

// jobLoops adds workers at all nodes, which store a result for most jobs.
func (t *topic) jobLoops(results *topic) {
	r := t.r
	l := &jobLoops{reader: t.reader("loops"), results: results, starts: make([][]jobStart, t.queues)}
	l.isWorkQueue = true
	l.options = node.WorkOptions{
		Topic: t.name, Group: l.group, Workers: pick(r.plan, 2, 0), Ordered: r.plan.IntN(3) > 0, AckWait: ackWait,
		Backoff: slices.Repeat([]time.Duration{200 * time.Millisecond}, maxFailures),
	}
	r.note("the workers are ordered: %v", l.options.Ordered)
	r.embedded(func(p *process) func() error { return func() error { return l.work(p) } })
	r.goal(goal{name: "drains", topic: t.name, needsSpace: true, check: l.hasNoJobs})
	r.rule(l.checkOrder)
	r.rule(l.checkResults)
}

// work runs a loop, and stops it after a while if the process lasts that long.
func (l *jobLoops) work(p *process) error {
	ctx, cancel := context.WithTimeout(p.ctx, rand.N(2*time.Minute))
	defer cancel()
	err := p.Work(ctx, l.options, func(ctx context.Context, job *node.Job) error { return l.handle(ctx, p, job) })
	if ctx.Err() == nil && !p.isDead && !p.hasLostFiles {
		l.fail("work-runs", "Work has ended at %s: %v", p.name, err)
	}
	return nil
}

// handle runs an attempt. Some fail, and some take so long that the loop has to extend their receipts.
func (l *jobLoops) handle(ctx context.Context, p *process, job *node.Job) error {
	if p.isDead {
		return errDown
	}
	m, now := placedOf(&job.View), time.Now()
	l.starts[m.queue] = append(l.starts[m.queue], jobStart{m, now, l.r.leader(), l.r.hasFullDisk()})
	l.got[m], l.gotAt[m.place] = now, now
	l.checkHeaders(&job.View)
	l.r.log("%s: %s starts %s at %v in attempt %d", p.name, l.group, m.id, m.place, job.Attempt)
	if hasResult(m.id) {
		job.Results = l.results.resultsOf([]message.View{job.View})
	}
	switch {
	case chance(20):
		return errAttempt
	case chance(60) && !l.r.round.areClientsPaused:
		wake.Pause(ctx, 3*ackWait/2)
	case chance(3):
		wake.Pause(ctx, 100*time.Millisecond)
	}
	return ctx.Err()
}

// hasResult reports whether a job has a result. The others end with a plain acknowledgement.
func hasResult(id string) bool { return tagOf(id) > "1" }

// checkOrder checks that no job of an ordered queue has started after a later one.
func (l *jobLoops) checkOrder() {
	for queue, starts := range l.starts {
		l.starts[queue] = nil
		for i := 1; i < len(starts) && l.options.Ordered; i++ {
			before, next := starts[i-1], starts[i]
			isBack := next.offset < before.offset
			if l.r.judges("job-order", isBack && l.mayGoBack(before, next)) && isBack {
				l.fail("job-order", "%s at %v starts at %s, after %s at %v",
					next.id, next.place, next.at.Format("04:05.000"), before.id, before.place)
			}
		}
	}
}

// mayGoBack reports whether a fault explains that a job starts after a later one. The group has lost one of their
// receipts, or the clock of the master has ended that of the earlier job while it was on its way.
func (l *jobLoops) mayGoBack(later, earlier jobStart) bool {
	r, both := l.r, period{later.at.Add(-ackWait), earlier.at}
	if (later.isDiskFull || earlier.isDiskFull) && (later.master != earlier.master || r.wasForked(both)) {
		return true
	}
	return r.wasWeak(both) || r.mayShorten(period{earlier.at.Add(-ackWait), earlier.at})
}

// checkResults checks that each job of the round has its result, unless it was removed before it was done. The rule
// "once" of all topics covers a result that is stored twice.
func (l *jobLoops) checkResults() {
	master, counts := l.r.leader().now(), l.results.counts()
	for _, m := range l.places() {
		if !hasResult(m.id) || m.offset < l.formerEnds[m.queue] {
			continue
		}
		if counts[m.id] == 0 && l.mayBeWithdrawn(m.place) {
			l.r.judges("arrives", true)
		} else {
			l.results.awaited[m.id] = master
		}
	}
	l.results.checkArrivals()
}

// mayBeWithdrawn reports whether a trim or a limit may have taken a job from the group.
func (l *jobLoops) mayBeWithdrawn(at place) bool {
	isRemoved := at.offset < l.bounds[at.queue].first
	return isRemoved && l.mayBeGone(at) || l.r.limits.removesUnread && (isRemoved || l.mayHaveLeftOnlyOrdinary(at))
}
