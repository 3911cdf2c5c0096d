package repair

import (
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/corrupt"
	"github.com/warmlog/warmlog/internal/store/sources"
)

// progress records which steps were taken for each listed range, and which readers wait. A range is settled once it is
// reviewed and all connected replicas were asked for it. It is then still corrupt, and waiting for it is of no use.
type progress struct {
	list    *corrupt.List
	changed wake.Point // wakes the readers

	mu       sync.Mutex // guards the following fields
	steps    map[span]steps
	waiters  map[*waiter]struct{}
	overdue  map[int64]bool // places at which a reader has waited in vain: see placeOf
	replicas []string       // the names of those that are connected
	round    int64          // grows whenever a replica may have records that it lacked before
	stopped  bool
}

// steps are the steps that were taken for a range.
type steps struct {
	patches    int
	isReviewed bool  // since its last patch
	askedIn    int64 // the last round in which all replicas were asked for it
	// lacking are the replicas that have answered without repairing it. A failed request is no answer.
	lacking []Replica
}

// waiter is a reader that could not use the record at a physical offset.
type waiter struct {
	off        int64
	isExamined bool // guarded by progress.mu, like wasListed
	wasListed  bool
}

func newProgress(list *corrupt.List) *progress {
	return &progress{list: list, steps: map[span]steps{}, waiters: map[*waiter]struct{}{}, overdue: map[int64]bool{}}
}

func spanOf(listed corrupt.Range) span { return span{listed.From, listed.To} }

// update calls change with the lock held, and then wakes the readers.
func (p *progress) update(change func()) {
	defer p.changed.Changed()
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
}

// record changes the steps of a range.
func (p *progress) record(listed corrupt.Range, change func(*steps)) {
	p.update(func() {
		s := p.steps[spanOf(listed)]
		change(&s)
		p.steps[spanOf(listed)] = s
	})
}

// stepsOf returns the steps of a range, and the current round.
func (p *progress) stepsOf(listed corrupt.Range) (steps, int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.steps[spanOf(listed)], p.round
}

// forget removes the steps of a range that has left the list, or is about to enter it.
func (p *progress) forget(listed corrupt.Range) {
	p.update(func() {
		delete(p.steps, spanOf(listed))
		delete(p.overdue, listed.From)
	})
}

// prune removes the steps of all ranges that have left the list.
func (p *progress) prune() {
	p.update(func() { maps.DeleteFunc(p.steps, func(s span, _ steps) bool { return !p.isListed(s) }) })
}

func (p *progress) isListed(s span) bool {
	listed, ok := p.list.At(s.from)
	return ok && spanOf(listed) == s
}

// stop ends all waits, because the store closes.
func (p *progress) stop() { p.update(func() { p.stopped = true }) }

// renew begins a round, and adds some connected replicas.
func (p *progress) renew(replicas ...string) {
	p.update(func() {
		p.replicas = append(p.replicas, replicas...)
		p.round++
		clear(p.overdue)
	})
}

// disconnect removes one connection of a replica.
func (p *progress) disconnect(replica string) {
	p.update(func() {
		i := slices.Index(p.replicas, replica)
		p.replicas = slices.Delete(p.replicas, i, i+1)
	})
}

// retract forgets the answers of a replica.
func (p *progress) retract(name string) {
	p.update(func() {
		for at, s := range p.steps {
			s.lacking = slices.DeleteFunc(slices.Clone(s.lacking), func(r Replica) bool { return r.Name == name })
			p.steps[at] = s
		}
	})
}

// hasAnswered reports whether a node cannot repair a range. After a patch, only the review shows what is left of it.
func (p *progress) hasAnswered(node *sources.Description, listed corrupt.Range) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.steps[spanOf(listed)]
	isNode := func(r Replica) bool { return r.Name == node.Name && node.IsStore(r.ID) }
	return (s.isReviewed || s.patches == 0) && slices.ContainsFunc(s.lacking, isNode)
}

// ranges iterates over the listed ranges. Before each one it yields those for which readers wait at that time, so that
// much corruption does not delay them.
func (p *progress) ranges() iter.Seq[corrupt.Range] {
	return func(yield func(corrupt.Range) bool) {
		for _, next := range p.list.All() {
			for _, listed := range append(p.awaited(), next) {
				if p.isListed(spanOf(listed)) && !yield(listed) {
					return
				}
			}
		}
	}
}

// awaited returns the ranges for which readers wait.
func (p *progress) awaited() (all []corrupt.Range) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for w := range p.waiters {
		if listed, ok := p.list.At(w.off); ok {
			all = append(all, listed)
		}
	}
	return all
}

// unexamined returns the readers whose offsets have to be examined.
func (p *progress) unexamined() (all []*waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for w := range p.waiters {
		if !w.isExamined {
			all = append(all, w)
		}
	}
	return all
}

// join adds a reader. It returns nil if its record is listed and settled, or if another reader has waited in vain.
func (p *progress) join(off int64) *waiter {
	p.mu.Lock()
	defer p.mu.Unlock()
	listed, isListed := p.list.At(off)
	if p.overdue[p.placeOf(off)] || isListed && p.isSettledLocked(listed) {
		return nil
	}
	w := &waiter{off: off, isExamined: isListed, wasListed: isListed}
	p.waiters[w] = struct{}{}
	return w
}

// leave removes a reader.
func (p *progress) leave(w *waiter, isOverdue bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.waiters, w)
	if len(p.overdue) >= maxFound {
		clear(p.overdue)
	}
	if isOverdue {
		p.overdue[p.placeOf(w.off)] = true
	}
}

// placeOf returns the beginning of the range with a physical offset, or else that offset.
func (p *progress) placeOf(off int64) int64 {
	if listed, ok := p.list.At(off); ok {
		return listed.From
	}
	return off
}

// isOver reports whether a reader has nothing more to wait for. hasSuspects is set while some are to be examined.
func (p *progress) isOver(w *waiter, hasSuspects bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	listed, isListed := p.list.At(w.off)
	w.wasListed = w.wasListed || isListed
	switch {
	case p.stopped:
		return true
	case !w.isExamined:
		return false
	case isListed:
		return p.isSettledLocked(listed)
	case w.wasListed:
		return true
	}
	// The entry of a lost message can refer to the record of its neighbour. The message may then be in any range.
	isOpen := func(listed corrupt.Range) bool { return !p.isSettledLocked(listed) }
	return len(p.replicas) == 0 || !hasSuspects && !slices.ContainsFunc(p.list.All(), isOpen)
}

func (p *progress) isSettledLocked(listed corrupt.Range) bool {
	s := p.steps[spanOf(listed)]
	return s.isReviewed && (len(p.replicas) == 0 || s.askedIn == p.round)
}
