package core

import (
	"cmp"
	"fmt"
	"log/slog"
	"strconv"
	"time"
)

// Config is what the options and the machine tell about a node.
type Config struct {
	Name, Address string
	// Run is unique for each start of the node. New IDs begin with it.
	Run     string
	Machine Machine
	Flushed bool // the store syncs each record before it is acknowledged

	Elected  bool // a lease grants the terms
	Init     bool // with a lease: the node may begin a new cluster
	Master   bool // without a lease: the options make the node the master
	Force    bool // such a master starts without the replicas that it needs
	RocketMQ bool // the node follows with RocketMQ's protocol
	Replicas []string
	// Peers are the addresses of all nodes of a group with Init, which may include this one: see founding.go.
	Peers []string
	// LeaseDropsAddresses is set if a copy of the lease names no address of its original: see copies.go.
	LeaseDropsAddresses bool

	Acks        int
	DefaultAcks bool // the options name no number, and Acks is 0: see defaults.go
	DeadAfter   Time
	MaxSlaves   int // that are remembered
}

const (
	// retryInterval is the time between requests to a node or a lease that is needed.
	retryInterval = 250 * time.Millisecond
	// patience is how long a node waits for something that is useful but not needed.
	patience = 200 * time.Millisecond
	// idleInterval is the time between requests that nothing waits for.
	idleInterval = time.Second
)

// Core is the state machine of one node. It must not be used concurrently.
type Core struct {
	config   Config
	state    State
	evidence Evidence
	crashed  bool  // the node was not closed the last time
	prior    Term  // see Report.Prior
	highest  int64 // the highest number of an epoch that the node has seen
	ids      int   // made so far
	// chosen is the number of a SetAcks or LowerAcks, until an epoch has it or the group has another one.
	chosen *number
	// minAcks and maxAcks are the extremes of Config.Acks since the start, which SetAcks replaces.
	minAcks, maxAcks int

	now     Time
	seen    Observed
	actions []Action
	started bool
	// resume is when the node takes up its role again after a failed change; 0: none has failed.
	resume Time

	role     Role
	link     link
	contacts []contact
	met      []identity  // of the nodes that have sent a report, the latest one last
	vacated  []string    // the aliases that this node and those have had in this run
	survey   int         // counts the calls of surveyAnew
	attempt  *attempt    // nil unless the node takes over
	lead     *leadership // nil unless the role is Leader
	election election
	leaving  *departure // nil before Leave
	removal  *removal   // nil unless a Remove waits for its Done

	promoting bool            // a Promote waits for its Done
	yielded   map[string]Time // when this node has last tried to copy what it lacked as the leader, by slave
	loss      string
}

// New returns the core of a node that starts with a saved state.
func New(config Config, state State) *Core {
	c := &Core{config: config, state: state, crashed: state.Boot != "", prior: state.Term}
	c.minAcks, c.maxAcks, c.state.Replaced = config.Acks, config.Acks, min(state.Replaced, config.Acks)
	if state.Boot == "" && state.Doubt == "" && state.Elected { // it was closed, which has ended its terms
		c.state.Covered = max(state.Covered, state.Led.Number)
	}
	c.evidence, c.state.Doubt = state.judge(config.Machine)
	c.identify()
	return c
}

// Step handles an event at a time. The actions are valid until the next step.
func (c *Core) Step(now Time, e Event) []Action {
	c.now, c.actions = now, c.actions[:0]
	e.apply(c)
	return c.actions
}

// Interval returns the longest time until the next Observed, or 0 if the node waits for other events only.
func (c *Core) Interval() Time {
	switch {
	case c.AwaitsSlaves():
		return 5 * time.Millisecond
	case c.attempt != nil || c.leaving != nil || c.removal != nil || c.config.Elected || c.link.behind,
		c.lead != nil && c.state.Policy.Restore > 0:
		return max(time.Millisecond, min(patience/4, c.config.DeadAfter/20))
	case len(c.contacts) > 0 || c.resume != 0:
		return idleInterval / 4
	}
	return 0
}

// AwaitsSlaves reports whether the next step depends on acknowledgements. A driver that delivers an Observed after each
// of them saves the wait for the Interval.
func (c *Core) AwaitsSlaves() bool { return c.lead != nil && c.lead.awaitsSlaves() }

func (c *Core) do(a Action) { c.actions = append(c.actions, a) }

func (c *Core) save() { c.do(Save{State: c.state}) }

func (c *Core) notice(level slog.Level, message string, attrs ...slog.Attr) {
	c.do(Notice{Level: level, Message: message, Attrs: attrs})
}

func (c *Core) newID() string {
	c.ids++
	return c.config.Run + strconv.Itoa(c.ids)
}

// grace is how long a node waits for others that may have more than a log that is probably whole.
func (c *Core) grace() Time { return c.config.DeadAfter * 3 / 2 }

func (o *Observed) apply(c *Core) {
	c.seen = *o
	if c.leaving != nil {
		c.advanceDeparture()
	}
	if c.removal != nil {
		c.advanceRemoval()
	}
	switch {
	case !c.started:
		c.start()
		c.started = true
	case c.resume != 0:
		if c.now >= c.resume {
			c.resume = 0
			c.takeRole()
		}
	case c.lead != nil:
		c.advanceLeader()
	case c.attempt != nil && c.role == Candidate:
		c.advanceAttempt()
	default:
		c.advanceFollower()
	}
	if c.config.Elected && len(c.actions) == 0 {
		c.advanceElection()
	}
}

// start records that the log is open, and gives the node its first role.
func (c *Core) start() {
	s := &c.state
	s.open(c.config.Machine, c.evidence)
	if len(s.Epochs) > 0 && !s.holdsTerm() { // it may have promised something before the restart
		c.link.promise = promise{to: s.Term.Owner, term: s.Term, until: c.now + c.config.DeadAfter}
	}
	switch {
	case c.config.Elected:
	case c.config.Master && s.Master != "" && c.config.Force:
		s.Master = ""
	case c.config.Master && s.Master != "":
		c.notice(slog.LevelInfo,
			"another node was promoted: this one is its slave, although it is configured as the master",
			slog.String("master", s.Master))
	case !c.config.Master && s.Promoted:
		c.notice(slog.LevelInfo, "this node was promoted: it is the master, although it is configured as a slave")
	}
	c.listContacts(nil)
	c.notePartners()
	c.noteCopy()
	if gap := c.knownGap(); c.isMaster() && gap != "" && c.isAlone() && !c.config.Force {
		c.do(Refuse{Err: fmt.Errorf("%w: %s; set Options.Replicas to copy the rest, "+
			"or AcceptLoss to give up the messages that only other nodes have", ErrIncomplete, gap)})
		return
	}
	c.save()
	c.takeRole()
}

// isMaster reports whether the options or a promotion make the node the master in static mode.
func (c *Core) isMaster() bool {
	return !c.config.Elected && !c.link.demoted && (c.state.Promoted || c.config.Master && c.state.Master == "")
}

// takeRole gives the node the role of its configuration and its saved state.
func (c *Core) takeRole() {
	switch {
	case c.config.Elected:
		c.follow(c.electedLeader())
	case c.isMaster():
		c.startMaster(c.config.Force)
	default:
		c.follow(c.state.Master)
	}
}

// trust records that the log has all records that this node has acknowledged. The caller saves the state.
func (c *Core) trust(flushed bool) {
	if flushed && !c.state.Flushed {
		c.do(Sync{})
	}
	m := c.config.Machine
	c.evidence, c.election.seeking = Current, 0
	if !c.config.Elected {
		c.state.confirmAliases()
	}
	c.state.Doubt, c.state.Incomplete, c.state.Flushed = "", 0, flushed
	c.state.Boot, c.state.Mount, c.state.FirstEpoch = m.Boot, m.Mount, 0
}

// After a failed change the node may be in any role. It gives up each of them, and starts from its saved state.
func (f Failed) apply(c *Core) {
	c.notice(slog.LevelError, "a change of the role or of the saved state has failed, and is repeated",
		slog.Any("error", f.Err))
	f.State.Doubt = cmp.Or(f.State.Doubt, c.state.Doubt)
	if c.state = f.State; c.state.Doubt != "" {
		c.evidence = Doubtful
	}
	c.prior = c.state.Term
	if c.state.Name != c.config.Name || c.state.Address != c.config.Address || c.mayBeCopy() {
		// The first save has failed.
		c.identify()
	}
	c.notePartners()
	if c.resume == 0 { // else Stand itself has failed
		c.stepDown(f.Err)
		c.do(Stand{})
	}
	c.role, c.resume = Follower, c.now+idleInterval
}

func (Closed) apply(c *Core) {
	if c.state.Doubt == "" {
		c.state.Boot = ""
		if c.election.requested.Last > c.state.Led.Number {
			c.state.Unused = c.election.requested
		}
		c.save()
	}
}
