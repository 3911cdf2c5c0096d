package core

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
)

// grant is the source of the term of a take-over.
type grant uint8

const (
	byConfiguration grant = iota
	byOperator
	byLease
)

// attempt is one take-over.
type attempt struct {
	grant  grant
	forced bool // the operator accepts a loss
	// since is when the node began to wait for the others, and began when the current round did.
	since, began Time

	// fenced is set once the node has its term. From then on only answers with that term count. resumes: it is the term
	// in which the node has led before.
	fenced, resumes bool
	again           bool   // a leader compares its log once more
	copying         string // the address of the running Copy

	master string // of a promotion: the address of the master that this node has followed

	// With a lease, members is the in-sync set. replaces: this node becomes its only member. distrusts: the set may
	// lack nodes that have confirmed records. inherited: the lease says so itself, and still does after an Acquire.
	members             []Member
	replaces, distrusts bool
	inherited           bool
	leavers             []Member // they have reported that they are being closed
	// lastTerm is the number of the last term before this one in which a node may have led.
	lastTerm int64
	// sets are those that the lease may have while a leader compares its log again. members is their union.
	sets [][]Member

	obstacle obstacle // of the last proof
}

// maxCopyFailures is how often a take-over tries to copy from a node before it goes on without, if it may.
const maxCopyFailures = 3

// startMaster begins the take-over of a node that is the master in static mode.
func (c *Core) startMaster(forced bool) {
	s := &c.state
	if s.Term == (Term{}) && len(s.Epochs) > 0 && s.ownsLastEpoch() { // it has led, and saved no term
		s.Term = Term{Number: s.Epochs.Last().Number, Owner: c.config.Name, Promoted: s.Promoted}
		s.Led = s.Term
	}
	c.attempt = &attempt{grant: byConfiguration, forced: forced, since: c.now, began: c.now}
	// A store under another name may be a copy, whose original resumes the term, too.
	isOwner := s.Term.Owner == c.config.Name || c.evidence >= Kept ||
		slices.ContainsFunc(s.Aliases, func(a Alias) bool { return a.Name == s.Term.Owner && a.Sure })
	resumes := s.holdsTerm() && isOwner
	c.attempt.fenced, c.attempt.resumes = resumes, resumes
	c.listContacts(nil)
	if !c.started && c.isAlone() {
		c.role = Candidate // a store that is a master already goes on without a break
		return
	}
	c.stand()
}

// stand makes the node a candidate. It acknowledges and accepts no records from now on.
func (c *Core) stand() {
	c.role, c.lead, c.link.behind = Candidate, nil, false
	c.do(Stand{})
}

func (p Promote) apply(c *Core) {
	c.promoting = true
	switch {
	case c.leaving != nil:
		c.finishPromotion(ErrClosed)
	case c.isOut():
		c.finishPromotion(ErrRemoved)
	case c.lead != nil && c.lead.isDisputed() && p.Force:
		c.overrule()
	case c.lead != nil || c.role == Candidate && !c.config.Elected && !p.Force:
		c.finishPromotion(nil)
	case c.seen.Failed != nil:
		c.finishPromotion(c.seen.Failed)
	case c.resume != 0:
		c.finishPromotion(errors.New("the node cannot change its role or save its state: see its log"))
	case c.config.Elected:
		c.forceElection(p.Force)
	case c.role == Candidate:
		c.forceAttempt()
	default:
		c.startPromotion(p)
	}
}

// forceAttempt lets the running take-over accept a loss. It first repeats the copies that have failed.
func (c *Core) forceAttempt() {
	c.attempt.forced = true
	for i := range c.contacts {
		if k := &c.contacts[i]; k.failures > 0 {
			k.failures, k.tried = 0, k.report != nil
		}
	}
}

// startPromotion begins the take-over of a slave in static mode.
func (c *Core) startPromotion(p Promote) {
	masters := c.possibleMasters(p.Master)
	c.attempt = &attempt{grant: byOperator, forced: p.Force, since: c.now, master: masters[0].Address}
	c.surveyAnew(masters)
}

// possibleMasters returns the nodes that may lead while this one is a slave, the most likely one first. There is always
// one, even if neither its name nor its address is known.
func (c *Core) possibleMasters(configured string) []Member {
	s := &c.state
	switch {
	case c.config.RocketMQ:
		return []Member{{}}
	case s.Master != "" && s.Master != s.Leader.Address && s.Leader.Address != "":
		return []Member{{Address: s.Master}, s.Leader}
	case s.Master != "" && s.Leader.Address == "":
		return []Member{{Address: s.Master}}
	case s.Leader.Address == "":
		return []Member{{Address: configured}}
	case c.link.accepted == "" && configured != "" && !s.Term.Promoted: // it may have moved
		return []Member{{Name: s.Leader.Name, Address: configured}, s.Leader}
	}
	return []Member{s.Leader}
}

func (e Cancel) apply(c *Core) {
	if c.attempt != nil && c.promoting && (c.attempt.grant == byOperator || c.attempt.grant == byLease) {
		c.abandon(e.Err)
	}
	c.finishPromotion(e.Err)
}

func (c *Core) finishPromotion(err error) {
	if c.promoting {
		c.promoting = false
		c.do(Done{Request: ToPromote, Err: err})
	}
}

// abandon ends a promotion or an election, and lets the node follow again.
func (c *Core) abandon(cause error) {
	stood := c.role == Candidate
	c.stepDown(cause)
	if stood {
		c.takeRole()
	}
}

// advanceAttempt takes the next step of a take-over.
func (c *Core) advanceAttempt() {
	a := c.attempt
	if a.copying != "" || c.election.acquiring {
		return
	}
	if a.inherited {
		for _, m := range c.missingNodes() {
			c.addContact(m)
		}
	}
	if a.replaces && !a.forced {
		c.addPeers()
	}
	for i := range c.contacts {
		if k := &c.contacts[i]; c.answerOf(k) == nil {
			c.ask(k, retryInterval)
		}
	}
	if !c.hasHeardEnough() || a.fenced && c.copyNext() {
		return
	}
	a.obstacle = c.prove()
	switch {
	case a.obstacle != none && !a.forced && !c.mustAdvertise():
		c.stall()
	case !a.fenced && a.grant == byLease:
		c.acquire()
	case !a.fenced:
		promoted := a.grant == byOperator || c.state.Promoted || c.state.Term.Promoted
		c.fence(Term{Number: c.highestNumber() + 1, Owner: c.config.Name, Promoted: promoted})
	case !c.isBoundByPromise():
		c.begin()
	}
}

// highestNumber returns the highest number of an epoch or term that the node has seen.
func (c *Core) highestNumber() int64 {
	return max(c.highest, c.state.Term.Number, c.state.Epochs.Last().Number)
}

// stall handles a proof that has failed. A promotion fails with it, and a node that has the lease lets others try.
func (c *Core) stall() {
	if a := c.attempt; a.grant == byOperator || a.grant == byLease && a.fenced {
		if a.inherited { // the status names the missing nodes until the next attempt, too
			c.noteProblem(slog.LevelWarn, errors.New(c.explainObstacle()))
		}
		c.abandon(fmt.Errorf("%w; try again when the other nodes run, or force the promotion", c.lossError()))
		c.election.abstain(c.now + hesitation)
	}
}

// lossError describes what a forced take-over loses.
func (c *Core) lossError() error {
	return fmt.Errorf("%w: a forced promotion loses the messages above the physical offset %d: %s; %s",
		ErrIncomplete, c.seen.End, c.explainSelf(), c.explainOthers())
}

// fence saves the term of this node, and begins the round in which the others save it.
func (c *Core) fence(t Term) {
	a := c.attempt
	if c.role != Candidate {
		c.stand()
	}
	c.prior, c.state.Term, c.state.Stood = c.state.Term, t, t
	c.save()
	a.fenced, a.began = true, c.now
	for i := range c.contacts {
		k := &c.contacts[i]
		// The take-over does not wait a second time for a node that has not answered.
		k.tried, k.asked, k.report = k.tried && k.report == nil, 0, nil
	}
}

// answerOf returns the report of a contact if it counts for the take-over, or nil.
func (c *Core) answerOf(k *contact) *Report {
	r := k.report
	if r == nil || r.Member.Name == c.config.Name || c.attempt == nil {
		return r
	}
	if r.Stuck { // it follows no leader, but may forget the term; with a lease it finds that there again
		if c.config.Elected {
			return r
		}
		return nil
	}
	if c.attempt.fenced && (r.Term != c.state.Term || r.Role == Leader) {
		return nil
	}
	return r
}

// hasHeardEnough reports whether the take-over has waited for the answers of this round. A current member of the
// in-sync set needs only enough vouching ones. It gives the others a moment, except the leader that has failed.
func (c *Core) hasHeardEnough() bool {
	a := c.attempt
	isMember := a.grant == byLease && !a.replaces && !a.distrusts && !a.again
	hurries := isMember && c.evidence == Current
	switch {
	case isMember && a.fenced && c.now-a.began < c.config.DeadAfter/2 && c.awaitsWitness():
		return false // a failed proof would cost the lease, and the others first save the term on their disks
	case hurries && (!a.fenced || c.now-a.began >= patience):
		return true
	case a.grant == byLease && a.fenced && c.now-a.began < c.arrivalTime() && (a.forced || c.mayKnowTooFew()):
		return false // nodes that this one does not know connect when they see who has the lease
	case isMember && !a.fenced && c.proves(c.evidence) && c.now-a.began >= patience:
		return true // it waits for the others once it has the lease
	}
	for i := range c.contacts {
		k := &c.contacts[i]
		isAwaited := !k.tried && (k.report != nil || !c.hasAnswered(k)) // else it has moved
		if isAwaited && (!hurries || k.name != c.election.former.Name) {
			return false
		}
	}
	return true
}

// awaitsWitness reports whether too few members vouch, and an answer may still arrive.
func (c *Core) awaitsWitness() bool {
	return !c.proves(c.setEvidence()) && slices.ContainsFunc(c.contacts, func(k contact) bool { return !k.tried })
}

// arrivalTime is how long the holder of the lease waits for nodes to connect. It waits longer for those whose addresses
// were dropped, because they have no other way to answer, and the next attempt follows only after a pause.
func (c *Core) arrivalTime() Time {
	if !c.attempt.forced && c.lacksAddress() {
		return max(2*retryInterval, c.config.DeadAfter/2)
	}
	return 2 * retryInterval
}

// mayKnowTooFew reports whether the saved list of the other nodes may be an old one.
func (c *Core) mayKnowTooFew() bool {
	return (c.evidence < Kept || c.hasMoved() || c.attempt.inherited) && !c.attempt.replaces
}

// copyNext begins a copy from the best log, if that is not this one. Then it gets the documents of the other nodes,
// unless this node has just followed an elected leader. It reports whether a copy runs.
func (c *Core) copyNext() bool {
	a, log := c.attempt, c.comparedLog()
	best := &log
	var source, other *contact
	for i := range c.contacts {
		k := &c.contacts[i]
		r := k.report
		if r == nil || !r.Stuck && c.answerOf(k) == nil || k.copied || k.name == c.config.Name {
			continue
		}
		if other == nil || other.report.Log.isBehind(&r.Log) { // a backup gets the epochs of the first one
			other = k
		}
		if log.isBehind(&r.Log) && best.isBehind(&r.Log) {
			best, source = &r.Log, k
		}
	}
	switch {
	case source != nil:
		a.copying = source.address
	case other != nil && (a.grant != byLease || c.evidence != Current) && !c.awaitsEpochs():
		a.copying = other.address
	default:
		return false
	}
	c.do(Copy{Address: a.copying, Log: source != nil})
	return true
}

// comparedLog returns this log with all that the answers know as confirmed in it. Otherwise the copy of the best log
// would lose against a worse one that has other confirmed records.
func (c *Core) comparedLog() History {
	log := c.history()
	for i := range c.contacts {
		if r := c.contacts[i].report; r != nil {
			log.Confirmed = max(log.Confirmed, min(r.Log.Confirmed, log.shared(&r.Log)))
		}
	}
	return log
}

// awaitsEpochs reports whether a restored backup must not yet take the epochs of a shorter log. Its end may belong to a
// later epoch, which only a silent node knows. It would then count as abandoned, and be reported as lost.
func (c *Core) awaitsEpochs() bool {
	return len(c.state.Epochs) == 0 && c.seen.End > c.seen.Min && !c.attempt.forced && c.prove() != none
}

func (e Copied) apply(c *Core) {
	a, k := c.attempt, c.contactAt(e.Address)
	if a == nil || a.copying != e.Address {
		return
	}
	a.copying = ""
	if e.Err != nil {
		c.notice(slog.LevelWarn, "a copy from another node has failed",
			slog.String("address", e.Address), slog.Any("error", e.Err))
		k.failures++
		k.report, k.err, k.asked, k.tried = nil, e.Err, c.now, k.failures >= maxCopyFailures
		for i := range c.contacts { // this log may have become shorter
			c.contacts[i].copied = false
		}
		return
	}
	if c.state.Incomplete != 0 && c.seen.End >= c.state.Incomplete {
		c.state.Incomplete = 0
		c.save()
	}
	if e.Report == nil {
		k.copied = true
		return
	}
	// A node that was restarted since its answer may have another log now, and other evidence.
	k.report = e.Report
	log := c.comparedLog()
	k.copied = !log.isBehind(&e.Report.Log) || e.Contained
	if theirs := e.Report.Log.reached(); log.shared(&e.Report.Log) >= theirs.Start && theirs.After(log.reached()) {
		c.state.Reached = theirs
	}
	c.hear(e.Report)
}
