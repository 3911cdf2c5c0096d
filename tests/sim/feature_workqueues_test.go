//go:build linux

package sim_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/workqueue"
	"github.com/warmlog/warmlog/internal/store/parts"
)

const ackWait = 3 * time.Second

// workQueue is a group of package group, with two workers in each process.
type workQueue struct {
	*reader
	options workqueue.Options
	// outcomes gets the results and the dead letters, at most one for each job. nil: the workers only acknowledge.
	outcomes *topic
	handles  map[*process]*workqueue.Group
	// finished has the last acknowledgement of each job, and invisible its last receipt.
	finished  map[placed]moment
	invisible map[placed]moment
	// secured has the last step of each job that a master has made safe.
	secured  map[placed]progress
	takes    int              // of jobs
	receipts []jobStep        // of this round
	records  map[placed]int64 // the physical offset of each job
	// drained are the ends of the queues before the round of the last batch. A loss may be reported only with a batch.
	drained []int64
}

// jobStep is a receipt or an acknowledgement, with the physical offset of its job.
type jobStep struct {
	moment
	record int64
}

// progress is the attempt in which a job was taken, or math.MaxInt if it was acknowledged.
type progress struct {
	attempt int
	at      moment // since when it is safe
}

// addWorkQueues adds workers that acknowledge, forward, extend, claim and drop jobs.
func addWorkQueues(r *run) {
	t := r.topic("jobs", pick[int32](r.plan, 1, 3))
	t.produce(time.Second)
	if r.plan.IntN(2) == 0 {
		t.trimConsumed(true)
	}
	w := t.workers("workers", r.topic("outcomes", 1).watch())
	r.operation(8*time.Second, w.claim)
	r.operation(4*time.Second, func() { _ = r.atMaster(w.checkHolders) })
}

// workers adds a work queue, which must finish all jobs.
func (t *topic) workers(name string, outcomes *topic) *workQueue {
	r := t.r
	w := &workQueue{
		reader: t.reader(name), outcomes: outcomes, handles: map[*process]*workqueue.Group{},
		finished: map[placed]moment{}, invisible: map[placed]moment{}, secured: map[placed]progress{},
		records: map[placed]int64{}, drained: make([]int64, t.queues),
		options: workqueue.Options{Topics: []string{t.name}, AckWait: ackWait, Ordered: r.plan.IntN(5) == 0},
	}
	w.isWorkQueue = true
	if outcomes != nil && r.plan.IntN(2) == 0 {
		w.options.Backoff, w.options.DeadLetterTopic = []time.Duration{time.Second}, outcomes.name
	}
	for range 2 {
		r.embedded(func(p *process) func() error {
			var err error
			w.handles[p], err = workqueue.Open(p.scheduler.Store(), name, w.options)
			check(err)
			return func() error { return w.work(p) }
		})
	}
	r.goal(goal{name: "drains", topic: t.name, needsSpace: w.options.Backoff != nil, check: w.hasNoLag})
	r.rule(w.countChecks)
	return w
}

// hasNoJobs returns an error while a node reports unacknowledged jobs. A slave reads them from its log.
func (g *reader) hasNoJobs(p *process) error {
	lags, err := p.Lags(g.r.ctx)
	for _, lag := range lags {
		if lag.WorkQueue && lag.Topic == g.name && lag.Group == g.group && lag.Messages() > 0 {
			return fmt.Errorf("%+v", lag)
		}
	}
	return err
}

// hasNoLag is hasNoJobs, and also asks the group of a master.
func (w *workQueue) hasNoLag(p *process) error {
	if err := w.hasNoJobs(p); err != nil || !p.Replication().IsMaster() {
		return err
	}
	return w.isIdle(w.handles[p])
}

// isIdle returns an error unless each call of a master's group reports that no job of the topic is left. Groups with
// the same name share their state, so Lags also lists the topics of other features, which have their own goals.
func (w *workQueue) isIdle(handle *workqueue.Group) error {
	ctx := w.r.ctx
	lags, err := handle.Lags(ctx)
	for _, lag := range lags {
		if lag.Topic != w.name {
			continue
		}
		count, _, counting := handle.Backlog(ctx, w.name, lag.QueueID)
		at, locating := handle.Position(ctx, w.name, lag.QueueID)
		if err := errors.Join(counting, locating); err != nil {
			return err
		}
		if lag.Messages() > 0 || count > 0 || at.Oldest != at.Next {
			return fmt.Errorf("%+v, a backlog of %d, %+v", lag, count, at)
		}
	}
	return err
}

// work takes a batch of jobs, and does something with each.
func (w *workQueue) work(p *process) error {
	var batch workqueue.Batch
	defer batch.Release()
	began, handle, epoch := time.Now(), w.handles[p], p.epoch()
	if err := w.take(p, &batch); err != nil || p.isDead {
		return err
	}
	w.takes += len(batch.Leases)
	w.skipCorrupt(p, batch.Corrupt)
	if batch.Lost > 0 {
		w.checkLoss(p, batch.Lost)
	}
	if len(batch.Leases) > 0 {
		copy(w.drained, w.formerEnds)
	}
	jobs := make([]placed, len(batch.Records()))
	for i, v := range batch.Records() {
		jobs[i] = placedOf(&v)
		w.noteRecord(jobs[i], v.PhysicalOffset())
		w.checkTake(p, jobs[i], began)
		w.checkInvisible(p, jobs[i], batch.Leases[i])
		w.checkAttempt(p, jobs[i], batch.Leases[i].Attempt, began)
		w.checkAlone(p, jobs[i], batch.Leases[i].Attempt, len(jobs))
		w.noteProgress(p, epoch, jobs[i], batch.Leases[i].Attempt)
	}
	w.receive(p, batch.Records()...)
	if len(jobs) > 1 && w.options.Backoff != nil && chance(5) { // the worker crashes, and fails its whole batch
		return nil
	}
	if chance(3) {
		err := handle.Ack(p.ctx, batch.Leases...)
		w.noteFinished(p, epoch, err, jobs...)
		return nil
	}
	var running sync.WaitGroup
	defer running.Wait()
	isParallel := chance(2) // so that acknowledgements share records
	for i, job := range jobs {
		if isParallel {
			running.Go(func() { w.finish(p, job, batch.Leases[i]) })
		} else {
			w.finish(p, job, batch.Leases[i])
		}
	}
	return nil
}

// take fills a batch in one of the ways that a group offers.
func (w *workQueue) take(p *process, batch *workqueue.Batch) error {
	handle := w.handles[p]
	if w.queues > 100 { // a Pull that waits takes processor time for each queue, twice a second
		err := handle.Take(4, batch)
		if len(batch.Leases) == 0 {
			wake.Pause(p.ctx, 2*time.Second)
		}
		return err
	}
	switch rand.N(8) {
	case 0:
		return handle.Take(4, batch)
	case 1:
		req := workqueue.Request{Topic: w.name, QueueID: rand.N(w.queues), Max: 4, Holder: "ann"}
		ctx, cancel := context.WithTimeout(p.ctx, 300*time.Millisecond)
		defer cancel()
		if isReady, _ := handle.Ready(ctx, req); !isReady && handle.Wait(ctx, req) != nil {
			return nil
		}
		return errors.Join(handle.TakeFrom(p.ctx, req, batch), handle.Sync(p.ctx))
	}
	return handle.Pull(p.ctx, 4, batch)
}

// checkLoss checks that a node had a reason to remove jobs that the group may not have finished.
func (w *workQueue) checkLoss(p *process, lost int64) {
	best := warrantOf(w.isRenumbered || w.isMovedBack && slices.Max(w.trimAsked) > 0, false)
	if w.r.hasArchive() && w.r.archive.mayHaveDropped(w.r.began) { // that leaves a gap in the middle of a queue
		best = max(best, possible)
	}
	for queue := range w.queues {
		b, err := w.boundsAt(p.Store(), queue)
		if err != nil {
			best = max(best, possible)
		} else if b.first > w.drained[queue] || b.first > 0 && w.isMovedBack {
			best = max(best, w.removalAt(p, place{queue, b.first - 1}))
			if oldest := w.drained[queue]; oldest < b.first { // the group may have consumed the later ones since
				best = max(best, w.removalAt(p, place{queue, oldest}))
			}
		}
	}
	if w.r.judges("keeps-jobs", best == possible) && best == unwarranted && !p.isDead {
		w.fail("keeps-jobs", "%s tells %s that %d jobs are lost", p.name, w.group, lost)
	}
}

// noteRecord forgets a job if a retry of its producer has stored it at the same place again, as after a deletion.
func (w *workQueue) noteRecord(job placed, physical int64) {
	if w.records[job] != physical {
		delete(w.finished, job)
		delete(w.invisible, job)
	}
	w.records[job] = physical
}

// mayForget reports whether a master may lack a receipt or an acknowledgement: because it lacks the end of the log, or
// because a full disk had no space for the record until the reign ended.
func (w *workQueue) mayForget(step moment) bool {
	if step.Before(w.r.round.began) {
		return false // it has been on all disks, or its job was repeated then
	}
	w.r.observe()
	return step.isLost() || step.isDiskFull && (step.taker == nil || step.taker.hasEndedFull)
}

// mayRepeat is mayForget for a job that another master has. One that was lost with its step can be repeated only by the
// master that has taken the step, which has no excuse.
func (w *workQueue) mayRepeat(step jobStep) bool {
	isJobLost := step.reign != nil && step.record >= step.reign.start && origin{step.reign, step.record + 1}.isLost()
	return w.mayForget(step.moment) && !isJobLost
}

// mayLackResult reports whether a storm may have corrupted the result of a job. A master that cannot repair it at once
// repeats the job.
func (w *workQueue) mayLackResult(job placed) bool {
	return w.r.round.isStorm && slices.Contains(w.r.round.corrupted, job.id)
}

// hasClockJumped reports whether the clock of the master may have ended a receipt early.
func (w *workQueue) hasClockJumped(receipt moment) bool {
	return w.r.mayShorten(period{receipt.Time, receipt.Add(ackWait)})
}

// countChecks adds the acknowledgements and receipts of this round to the tally.
func (w *workQueue) countChecks() {
	for job, ack := range w.finished {
		if !ack.Before(w.r.round.began) && !w.isMovedBack {
			w.r.judges("finishes", w.mayRepeat(jobStep{ack, w.records[job]}) || w.mayLackResult(job))
		}
	}
	for _, receipt := range w.receipts {
		w.r.judges("invisible", w.mayRepeat(receipt) || w.hasClockJumped(receipt.moment))
	}
	w.receipts = nil
}

// mustKnow reports whether a node must know a step. The master that has taken it always must, and a replaced master
// need not know those of its successor.
func (w *workQueue) mustKnow(p *process, step moment) bool {
	return step.taker != nil && step.taker == p.reign || !w.mayForget(step) && p.isCurrentMaster()
}

// checkTake checks that a master repeats no job whose acknowledgement it must have.
func (w *workQueue) checkTake(p *process, job placed, asked time.Time) {
	ack, isFinished := w.finished[job]
	if isFinished && ack.Before(asked) && !w.isMovedBack && !w.mayLackResult(job) && w.mustKnow(p, ack) {
		w.fail("finishes", "%s gives %s to %s again after its acknowledgement", p.name, job.id, w.group)
	}
}

// receiptAt returns the moment of a receipt that a node has just handed out. It can be lost with the end of the log,
// which a kill keeps. That of an ordered job must be confirmed, so only the loss of confirmed records excuses it,
// unless the master may go on without its slaves.
func (w *workQueue) receiptAt(p *process) moment {
	at, store := p.now(), parts.Of(p.Store())
	isAlone := errors.Is(store.ReplicasRefusal(), parts.ErrTooFew) && (!w.r.hasLease() || w.r.hasFullDisk())
	switch {
	case !w.options.Ordered:
	case !isAlone:
		at.origin = p.originOf(store.Ends().Visible)
	case w.r.durability == warmlog.Flushed:
		return p.nowSynced()
	}
	return at
}

func (r *run) hasFullDisk() bool { return slices.ContainsFunc(r.machines, (*machine).isShortOfSpace) }

// checkInvisible checks that a master repeats no job whose receipt is still valid.
func (w *workQueue) checkInvisible(p *process, job placed, lease workqueue.Lease) {
	if w.isMovedBack {
		return
	}
	former, receipt := w.invisible[job], w.receiptAt(p)
	// The call may have waited for a slow disk since the receipt began. If that gives a time in the future or long ago,
	// the clock was set during the call, and the beginning is unknown.
	if waited := time.Since(lease.Until.Add(-ackWait - p.skew)); waited > 0 && waited < 2*callTimeout {
		receipt.Time = receipt.Add(-waited)
	} else if waited != 0 {
		receipt.Time = receipt.Add(-ackWait)
	}
	w.invisible[job], w.receipts = receipt, append(w.receipts, jobStep{receipt, w.records[job]})
	// A call that waits can return after a later one. Its own receipt is then the one that has ended early.
	hasJumped := w.hasClockJumped(former) || receipt.Before(former.Time) && w.hasClockJumped(receipt)
	if left := ackWait - time.Since(former.Time); left > latency && !hasJumped && w.mustKnow(p, former) {
		w.fail("invisible", "%s gives %s to %s again, %v early", p.name, job.id, w.group, left)
	}
}

// checkAttempt checks that a master knows the receipts and acknowledgements that were made safe, also after faults.
func (w *workQueue) checkAttempt(p *process, job placed, attempt int, asked time.Time) {
	known := w.secured[job]
	if w.mayLackResult(job) {
		return
	}
	if attempt <= known.attempt && known.at.Before(asked) && known.at.isSafe() && p.isCurrentMaster() {
		w.fail("finishes", "%s gives %s to %s in attempt %d, but attempt %d was safe at %s",
			p.name, job.id, w.group, attempt, known.attempt, known.at.Format("04:05.000"))
	}
}

// checkAlone checks that a job has a batch of its own in its last attempt, and gets no further one. No fault excuses
// that, because a master that has lost receipts also counts fewer attempts.
func (w *workQueue) checkAlone(p *process, job placed, attempt, jobs int) {
	if last := len(w.options.Backoff) + 1; last > 1 && (attempt > last || attempt == last && jobs > 1) {
		w.fail("last-alone", "%s gives %s to %s in attempt %d of %d, in a batch of %d",
			p.name, job.id, w.group, attempt, last, jobs)
	}
}

func (w *workQueue) noteProgress(p *process, epoch int64, job placed, attempt int) {
	if !w.isMovedBack && !w.isRenumbered {
		p.onceSafe(epoch, func() { w.secured[job] = progress{attempt, p.now()} })
	}
}

func (w *workQueue) noteFinished(p *process, epoch int64, err error, jobs ...placed) {
	for _, job := range jobs {
		if err == nil && !p.isDead {
			w.finished[job] = p.now()
			w.noteProgress(p, epoch, job, math.MaxInt)
		}
	}
}

// finish ends a job, or leaves it for a later attempt.
func (w *workQueue) finish(p *process, job placed, receipt workqueue.Lease) {
	handle, ctx, epoch := w.handles[p], p.ctx, p.epoch()
	var err error
	switch action := rand.N(20); {
	case action == 0: // the worker drops it
		return
	case action == 1:
		delete(w.invisible, job)
		_, _ = handle.Extend(ctx, receipt, 0)
		return
	case action == 2:
		if _, err = handle.Extend(ctx, receipt, 2*ackWait); err == nil {
			wake.Pause(ctx, ackWait)
			err = handle.Ack(ctx, receipt)
		}
	case action == 3 && !w.isRenumbered && !w.r.mayLose(time.Now()):
		var n int
		if n, err = handle.AckOffsets(ctx, w.name, job.queue, job.offset); n == 0 {
			return
		}
	case action < 12 && w.outcomes != nil:
		result := w.outcomes.messageFor(job.id)
		if action == 4 && !w.r.mayLose(time.Now()) {
			err = handle.Complete(ctx, w.name, job.queue, job.offset, result)
		} else {
			err = handle.Forward(ctx, receipt, result)
		}
		if err == nil && !p.isDead {
			w.outcomes.awaited[job.id] = p.now()
		}
	default:
		if receipt, err = workqueue.ParseLease(receipt.String()); err == nil {
			err = handle.Ack(ctx, receipt)
		}
	}
	w.r.log("%s: %s finishes %s: %v", p.name, w.group, job.id, err == nil)
	w.noteFinished(p, epoch, err, job)
}

// claim takes the pending jobs of a queue from their workers, and drops them.
func (w *workQueue) claim() {
	_ = w.r.atMaster(func(ctx context.Context, p *process) error {
		for receipt, err := range w.handles[p].Pending(ctx, w.name, rand.N(w.queues), workqueue.First) {
			if err == nil {
				_, err = w.handles[p].Claim(ctx, workqueue.ClaimOptions{Holder: "bob", SameAttempt: true}, receipt)
			}
			if err != nil {
				return finalUnlessSlave(err)
			}
		}
		return nil
	})
}

// checkHolders checks that the counts and lists by holder are those of all pending jobs, unless these change meanwhile.
func (w *workQueue) checkHolders(ctx context.Context, p *process) error {
	handle, queue, takes := w.handles[p], rand.N(w.queues), w.takes
	var failure error
	list := func(all iter.Seq2[workqueue.Lease, error]) (leases []workqueue.Lease) {
		for lease, err := range all {
			leases, failure = append(leases, lease), cmp.Or(failure, err)
		}
		return leases
	}
	pending := list(handle.Pending(ctx, w.name, queue, workqueue.First))
	holders, err := handle.Holders(ctx, w.name, queue)
	var byHolder []workqueue.Lease
	isCounted := true
	for _, h := range holders {
		own := list(handle.PendingOf(ctx, w.name, queue, h.Name, workqueue.First))
		isCounted = isCounted && len(own) == h.Pending && len(own) > 0 &&
			own[0].Offset == h.Lowest && own[len(own)-1].Offset == h.Highest
		byHolder = append(byHolder, own...)
	}
	isSteady := slices.Equal(pending, list(handle.Pending(ctx, w.name, queue, workqueue.First))) && takes == w.takes
	if err = cmp.Or(err, failure); err != nil || !isSteady || p.isDead {
		return finalUnlessSlave(err)
	}
	slices.SortFunc(byHolder, func(a, b workqueue.Lease) int { return cmp.Compare(a.Offset, b.Offset) })
	if !isCounted || !slices.Equal(byHolder, pending) {
		w.fail("holders", "%s counts %+v, and lists %#v of %#v", p.name, holders, byHolder, pending)
	}
	return nil
}

// addSeeks moves a work queue back, skips its jobs, and deletes it. After the last seek or deletion it must get all
// jobs from there on.
func addSeeks(r *run) {
	t := r.topic("seeks", 1)
	t.produce(2 * time.Second)
	w := t.workers("seekers", nil)
	w.isMovedBack = true
	var target int64
	var asked time.Time
	var answered moment // zero: the last change may have failed
	r.operation(20*time.Second, func() {
		_ = r.atMaster(func(ctx context.Context, p *process) error {
			b, err := t.boundsAt(p.Store(), 0)
			if err != nil || !p.Replication().IsMaster() {
				return warmlog.ErrRole
			}
			asked, answered = time.Now(), moment{}
			target = max(b.first, b.end-rand.Int64N(20))
			w.maySkip[0] = max(w.maySkip[0], target)
			if err = w.move(ctx, p, b, &target); err == nil && !p.isDead {
				answered = p.now()
			}
			return finalUnlessSlave(err)
		})
	})
	r.rule(func() {
		if !answered.IsZero() && r.judges("moves", !answered.isSafe()) {
			w.checkRepeats(place{0, target}, asked, false)
		}
		answered = moment{}
	})
}

// move changes the position of the group. It sets target to the offset from which the group gets all jobs again.
func (w *workQueue) move(ctx context.Context, p *process, b bounds, target *int64) error {
	handle := w.handles[p]
	switch rand.N(4) {
	case 0:
		w.r.log("%s: %s skips the jobs below %d", p.name, w.group, *target)
		below := *target
		*target = math.MaxInt64
		return handle.Skip(ctx, w.name, 0, below)
	case 1:
		w.r.log("%s: %s is deleted", p.name, w.group)
		*target = b.first
		return handle.Delete(ctx, w.name)
	}
	w.r.log("%s: %s seeks %d", p.name, w.group, *target)
	if chance(2) {
		return handle.SeekVersion(ctx, w.name, 0, *target, 1)
	}
	return handle.Seek(ctx, w.name, 0, *target)
}
