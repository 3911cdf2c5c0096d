package core

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"
)

// election is what a node knows about the lease.
type election struct {
	cluster Cluster // Revision is 0 until the first Watched
	vacant  Time    // since when no other node has had the lease
	former  Member  // the last other leader
	seeking Time    // when the node has first stood since it had a leader; 0: it has not
	next    Time    // the node does not stand before
	// advertise is when the node may next take the lease without a proof, after a pause: see mustAdvertise.
	advertise, pause Time
	// registered is the address of the last holder that has taken or renewed the lease since a copy first read it.
	registered string
	// requested are the last terms that the node has asked for, unless another node has got one.
	requested Terms

	acquiring, releasing, renewing, storing bool // the request is running

	lease   Lease // Epoch is 0 unless this node has it
	promise Time  // see Quorum.Promise
	renewal Time  // when the lease is renewed next

	yieldAgain Time  // a leader that refuses producers does not let others try before
	isolations int   // how often it has done that in a row for lack of members
	handedOver bool  // a HandOver waits for its Done
	unrelieved bool  // no other node has had the lease since a HandOver began
	problem    error // the last one that was logged
}

// hesitation is how long a node that should not lead leaves the lease to others.
const hesitation = time.Second

func (e *election) abstain(until Time) { e.next = max(e.next, until) }

// electedLeader returns the address of the other node that has the lease, or an empty string.
func (c *Core) electedLeader() string {
	if leader := c.election.cluster.Leader; leader != nil && !leader.is(c.self()) {
		return c.addressOf(*leader)
	}
	return ""
}

func (c *Core) isVacant() bool {
	cluster := &c.election.cluster
	return cluster.Revision != 0 && (cluster.Leader == nil || cluster.Leader.is(c.self()))
}

func (w Watched) apply(c *Core) {
	e := &c.election
	old, wasVacant := e.cluster, c.isVacant()
	if e.cluster = w.Cluster; old.Revision == w.Revision {
		return
	}
	c.inspectLease(&old)
	if c.isVacant() && !wasVacant {
		e.vacant = c.now
		hasMetHolder := old.Revision != 0 && !IsDropped(c.link.address)
		if c.link.accepted == "" && hasMetHolder { // the holder has not led
			c.delayAdvertising()
		}
	}
	c.dropAliases()
	mayHaveOtherSet := w.Epoch != old.Epoch || len(w.InSync) == 0 || w.Inherited != old.Inherited
	switch {
	case e.lease.Epoch != 0 && w.Epoch <= e.lease.Epoch:
		c.checkOwnLease()
	case !c.isVacant():
		c.followElected()
	case e.lease.Epoch != 0:
		c.resign(ErrLeaseLost)
	case c.attempt != nil && !e.acquiring && !c.attempt.forced && mayHaveOtherSet:
		c.attempt = nil
	}
}

// checkOwnLease handles a state of the lease while this node holds it. The state may be an old one, or the lease may
// have been restored from a backup.
func (c *Core) checkOwnLease() {
	e, l := &c.election, c.lead
	switch {
	case e.cluster.Epoch != e.lease.Epoch || e.cluster.Leader == nil:
		e.renewal = min(e.renewal, c.now)
	case l != nil && l.possible == nil && !sameSet(e.cluster.InSync, l.stored):
		l.possible = [][]Member{e.cluster.InSync}
		c.require()
	}
}

// followElected makes the node a follower of the other node that has the lease.
func (c *Core) followElected() {
	e := &c.election
	e.former, e.problem, e.unrelieved, e.requested = *e.cluster.Leader, nil, false, Terms{}
	c.stepDown(fmt.Errorf("%w: the cluster has elected another leader", ErrLeaseTaken))
	c.finishHandOver(nil)
	if address := c.addressOf(e.former); c.resume == 0 && (c.role != Follower || c.link.address != address) {
		c.follow(address)
	}
}

func (c *Core) advanceElection() {
	switch e := &c.election; {
	case e.lease.Epoch != 0:
		c.keepLease()
	case c.attempt == nil && c.shouldStand():
		c.standForElection()
	case e.handedOver && c.now >= e.next:
		c.finishHandOver(errUnrelieved)
	}
}

// shouldStand reports whether it is time for this node to ask for the lease.
func (c *Core) shouldStand() bool {
	e := &c.election
	switch {
	case !c.isVacant() || c.now < e.next || c.resume != 0 || c.leaving != nil || c.seen.Failed != nil:
		return false
	case e.acquiring || e.releasing || e.handedOver || c.isOut():
		return false
	case c.seen.Linked && c.isBoundByPromise() && c.now-e.vacant < c.grace():
		return false // the leader goes on by the promises, and may get the lease again
	}
	// The others may need a whole round of requests, in which this node is silent.
	delay := min(Time(e.isolations)*hesitation, c.config.DeadAfter+2*hesitation)
	if c.seen.Full {
		delay = max(delay, hesitation)
	}
	return len(e.cluster.InSync) < 2 || c.now-e.vacant >= delay
}

// standForElection begins a take-over, if the lease allows this node one.
func (c *Core) standForElection() {
	s, set := &c.state, c.election.cluster.InSync
	switch {
	case c.identity().indexIn(set) >= 0:
		c.startElection(c.resumesFounding())
	case len(set) > 0:
		c.noteProblem(slog.LevelInfo, ErrNotInSync)
	case c.mayFound(), len(s.Epochs) > 0 && s.ownsLastEpoch() && !s.Elected:
		c.startElection(true) // the first node of a new cluster, or the master of a static group
	default:
		c.noteProblem(slog.LevelInfo, errNoSet)
	}
}

var errNoSet = errors.New("the cluster has no in-sync set: if any node has messages, start all nodes and force " +
	"the promotion of one, which copies them first; only a group without messages begins with Options.Init")

func (c *Core) noteProblem(level slog.Level, err error) {
	if e := &c.election; e.problem == nil || e.problem.Error() != err.Error() {
		e.problem = err
		c.notice(level, "this node does not follow an elected leader, and is not the leader",
			slog.Any("error", err))
	}
}

func (c *Core) startElection(replaces bool) {
	cluster := &c.election.cluster
	c.election.seeking = cmp.Or(c.election.seeking, c.now)
	c.attempt = &attempt{
		grant: byLease, since: c.election.seeking, began: c.now,
		members: cluster.InSync, lastTerm: cluster.Epoch, replaces: replaces,
		distrusts: c.isLeaseBehind() || cluster.Inherited, inherited: cluster.Inherited,
	}
	c.listContacts(c.located(cluster.InSync))
	c.advanceAttempt()
}

// hasMoved reports whether the in-sync set of a take-over has this node with another name or address.
func (c *Core) hasMoved() bool {
	i := c.identity().indexIn(c.attempt.members)
	return i >= 0 && c.attempt.members[i] != c.self()
}

// mustAdvertise reports whether a member takes the lease although its proof has failed. If all nodes have moved, none
// reaches another one, and the same holds if all are copies. They connect to the holder of the lease, which repeats the
// proof, and releases it if that fails.
//
// An inherited set also needs the nodes outside of it, which do not stand, and so tell no node that they have moved. A
// lease that is only behind must not be taken, because its new epoch would hide that.
func (c *Core) mustAdvertise() bool {
	a := c.attempt
	isApart := c.hasMoved() || c.lacksAddress()
	seeksOthers := isApart && !a.distrusts
	if a.inherited {
		seeksOthers = isApart || c.now-a.since >= c.grace()
	}
	return a.grant == byLease && !a.fenced && seeksOthers && c.now >= c.election.advertise
}

// delayAdvertising makes the next such attempt wait longer than the last one. A forced promotion needs a vacant lease.
func (c *Core) delayAdvertising() {
	e := &c.election
	e.pause = min(max(2*e.pause, 2*c.grace()), maxAdvertisingPause)
	e.advertise = c.now + e.pause
}

const maxAdvertisingPause = time.Minute

// isLeaseBehind reports whether the lease has lost terms, as by the restore of a backup.
func (c *Core) isLeaseBehind() bool {
	return len(c.election.cluster.InSync) > 0 && c.state.Term.Number > c.election.cluster.Epoch
}

// forceElection handles a promotion with a lease.
func (c *Core) forceElection(force bool) {
	e := &c.election
	switch {
	case !c.isVacant():
		c.finishPromotion(fmt.Errorf("%w: the cluster has elected another leader", ErrLeaseTaken))
	case (e.lease.Epoch != 0 || e.acquiring) && c.attempt != nil: // it is being elected
		if force {
			c.forceAttempt()
		}
	case !force:
		c.finishPromotion(fmt.Errorf("%w: a forced promotion loses the messages above the physical offset %d "+
			"that no running node has: the in-sync set %v of epoch %d is replaced",
			ErrIncomplete, c.seen.End, e.cluster.InSync, e.cluster.Epoch))
	case e.acquiring: // for an abandoned take-over, so the answer may be a lease that has kept its set
		c.finishPromotion(fmt.Errorf("%w: an earlier request for it is still running: try again", ErrLeaseTaken))
	default:
		c.attempt = &attempt{
			grant: byLease, forced: true, since: c.now,
			members: e.cluster.InSync, lastTerm: e.cluster.Epoch, replaces: true, inherited: e.cluster.Inherited,
		}
		c.surveyAnew(c.located(e.cluster.InSync))
	}
}

// acquire asks the lease for the term of a take-over.
func (c *Core) acquire() {
	e, a := &c.election, c.attempt
	if e.cluster.Inherited != a.inherited && !a.forced { // it has changed during an earlier request
		c.attempt = nil
		return
	}
	if c.isLeaseBehind() && !a.distrusts && !a.forced { // the survey has found a later term
		a.distrusts = true
		return
	}
	// A node that has just started leaves the lease to others until it could use it.
	if p := &c.link.promise; c.now < e.next && !a.forced || e.releasing || c.now < p.until && !p.void {
		return
	}
	e.acquiring = true
	a.members, a.lastTerm = e.cluster.InSync, e.cluster.Epoch
	if e.requested.Last != e.cluster.Epoch {
		e.requested.After = e.cluster.Epoch
	}
	e.requested.Last = max(e.cluster.Epoch, c.highestNumber()) + 1
	c.do(Acquire{Member: c.self(), Epoch: c.highestNumber(), Revision: e.cluster.Revision, Replace: a.replaces})
}

func (r Acquired) apply(c *Core) {
	e := &c.election
	e.acquiring = false
	if r.Err != nil {
		if !errors.Is(r.Err, ErrLeaseTaken) {
			c.noteProblem(slog.LevelInfo, r.Err)
		}
		if errors.Is(r.Err, ErrLeaseTaken) || errors.Is(r.Err, ErrNotInSync) { // else it may have taken effect
			e.requested = Terms{}
		}
		if c.promoting {
			c.abandon(r.Err)
		}
		e.abstain(c.now + retryInterval)
		return
	}
	e.lease, e.problem = r.Lease, nil
	c.delayAdvertising()
	t := Term{Number: r.Lease.Epoch, Owner: c.config.Name}
	if c.attempt == nil || !t.After(c.state.Term) {
		c.stepDown(ErrLeaseTaken)
		return
	}
	// A promise does not outlast the lease, so that it does not delay the next election.
	e.promise = min(c.config.DeadAfter, max(idleInterval, r.Lease.Until-c.now))
	c.scheduleRenewal()
	c.fence(t)
}

func (c *Core) scheduleRenewal() { c.election.renewal = c.now + c.renewalInterval() }

// renewalInterval is a quarter of the lease. After a slow request little of it is left, so the promise counts, too.
func (c *Core) renewalInterval() Time {
	e := &c.election
	return max(retryInterval, (e.lease.Until-c.now)/4, e.promise/4)
}

// keepLease renews the lease, or gives it up.
func (c *Core) keepLease() {
	e, l := &c.election, c.lead
	valid := e.lease.Until
	if l != nil && c.now >= valid {
		q := c.electedQuorum()
		l.valid = max(l.valid, q.ValidUntil(c.seen.Slaves))
		valid = l.valid
	}
	switch {
	case c.seen.Failed != nil:
		c.resign(c.seen.Failed)
		return
	case c.now-valid >= c.config.DeadAfter:
		c.resign(ErrLeaseLost)
		return
	case !e.renewing && c.now >= e.renewal:
		e.renewing = true
		c.do(Renew{Lease: e.lease, Within: 2 * c.renewalInterval(), Probe: l != nil && len(l.stored) > 1})
	}
	if l != nil {
		c.advanceHandOver()
	}
}

func (r Renewed) apply(c *Core) {
	e := &c.election
	e.renewing = false
	switch {
	case r.Lease.Epoch != e.lease.Epoch:
	case r.Err == nil:
		e.lease = r.Lease
		c.scheduleRenewal()
		if c.lead != nil {
			c.require()
		}
	case errors.Is(r.Err, ErrLeaseLost):
		c.resign(r.Err)
	default:
		e.renewal = c.now + retryInterval
	}
}

// resign gives up the lease, and tells the followers, whose promises end with that.
func (c *Core) resign(cause error) {
	if cause != nil {
		c.noteProblem(slog.LevelWarn, cause)
	}
	var followers []Member
	for _, s := range c.seen.Slaves {
		followers = append(followers, s.Member)
	}
	c.follow(c.electedLeader()) // first: the node accepts no message once another one can have the lease
	c.stepDown(cause)
	c.listContacts(followers)
	for _, m := range followers {
		if k := c.contactAt(m.Address); k != nil {
			k.asking = false // an earlier request has an earlier report
			k.promised = true
			c.ask(k, 0)
		}
	}
}

func (c *Core) releaseLease() {
	if e := &c.election; e.lease.Epoch != 0 {
		c.do(Release{Lease: e.lease})
		e.lease, e.releasing, e.vacant = Lease{}, true, c.now
	}
}

func (Released) apply(c *Core) { c.election.releasing = false }
