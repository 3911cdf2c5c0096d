package core

import "cmp"

// Term is the authority to lead. A promotion, an election or the configuration of a new master grants a later one. A
// master that restarts keeps its term, although it may begin another epoch. The zero Term is before all others.
type Term struct {
	Number int64  `json:"number"`
	Owner  string `json:"owner"` // the name of the node that got it
	// Promoted is set if an operator has granted it. The other nodes then follow its owner, whatever their options say.
	Promoted bool `json:"promoted,omitempty"`
}

// After reports whether a term replaces another one.
func (t Term) After(other Term) bool {
	return cmp.Or(cmp.Compare(t.Number, other.Number), cmp.Compare(t.Owner, other.Owner)) > 0
}

// Terms is a range of the numbers of terms.
type Terms struct {
	After int64 `json:"after"`
	Last  int64 `json:"last"`
}

// Role is what a node does.
type Role uint8

const (
	Follower  Role = iota // it copies the log of a leader, or waits for one
	Candidate             // it follows no node, and takes over
	Leader                // it has begun its epoch
)

// Member identifies a node.
type Member struct {
	ID      string `json:"id"` // of its store
	Name    string `json:"name"`
	Address string `json:"address"` // empty: other nodes cannot connect to it
}

// is reports whether two values describe the same node with the same store. A copied store has the same ID, until a
// leader refuses it.
func (m Member) is(other Member) bool { return m.ID == other.ID && m.Name == other.Name }

// Report is what a node tells another one about itself, in each request and each answer.
type Report struct {
	Member   Member   `json:"member"`
	Role     Role     `json:"role"`
	Log      History  `json:"log"`
	Evidence Evidence `json:"evidence"`
	Run      string   `json:"run,omitempty"` // as in Config

	Term Term `json:"term,omitzero"`
	// Prior is the term that the node knew before Term, or Term if it has been restarted since.
	Prior Term `json:"prior,omitzero"`
	Led   Term `json:"led,omitzero"` // the last term in which it has led
	// Master is the address of the owner of Term, if the node knows it.
	Master string `json:"master,omitempty"`
	// Leader is the name under which that owner has welcomed the node, if it has. The next four fields are as in
	// [State].
	Leader   string            `json:"leader,omitempty"`
	Aliases  []Alias           `json:"aliases,omitempty"`
	Stood    Term              `json:"stood,omitzero"`
	Slaves   map[string]string `json:"slaves,omitempty"`
	Removals Removals          `json:"removals,omitzero"`
	// Acks, Restore, AcksChanged and AcksSource are from the [Policy] of its last master. AcksEpoch is as in [State].
	Acks        int    `json:"acks,omitempty"`
	Restore     int    `json:"restore,omitempty"`
	AcksChanged bool   `json:"acksChanged,omitempty"`
	AcksSource  Source `json:"acksSource,omitempty"`
	AcksEpoch   Epoch  `json:"acksEpoch,omitzero"`

	// The next three are as in [State]. They show that a move has lost nothing: see hasLogOfLastTerm.
	FirstEpoch int64 `json:"firstEpoch,omitempty"`
	Covered    int64 `json:"covered,omitempty"`
	Unused     Terms `json:"unused,omitzero"`

	Majority Majority `json:"majority,omitempty"`

	Behind  bool `json:"behind,omitempty"`  // it has not completed a copy: see State.Incomplete
	Full    bool `json:"full,omitempty"`    // its store refuses producers
	Stuck   bool `json:"stuck,omitempty"`   // it cannot save its state, and follows no leader
	Leaving bool `json:"leaving,omitempty"` // it is being closed
	// Lagging are the names in the in-sync set of a leader that could not replace it now.
	Lagging []string `json:"lagging,omitempty"`
	// Removing is a silent member that a leader has to remove before any node is ready. Only the driver sets it.
	Removing string `json:"removing,omitempty"`
}

// owner returns the address of the node that has the term of a report, or an empty string.
func (r *Report) owner() string {
	if r.Role != Follower || r.ownsTerm(r.Term) {
		return r.Member.Address
	}
	return r.Master
}

// Report returns the current report of this node.
func (c *Core) Report() Report {
	s := &c.state
	var leader string
	if s.Epochs.Last().Term == s.Term.Number {
		leader = s.Leader.Name
	}
	return Report{
		Member: c.self(), Role: c.role, Log: c.history(), Evidence: c.evidence, Run: c.config.Run,
		Term: c.state.Term, Prior: c.prior, Led: c.state.Led,
		Master: cmp.Or(c.state.Master, c.link.accepted), Acks: c.state.Policy.Acks, Restore: c.state.Policy.Restore,
		AcksChanged: c.state.Policy.Changed, AcksSource: s.Policy.Source, AcksEpoch: c.state.AcksEpoch,
		Behind: s.Incomplete > 0, FirstEpoch: s.FirstEpoch, Covered: s.Covered, Unused: s.Unused,
		Majority: Bound, Leader: leader, Aliases: s.Aliases, Stood: s.Stood, Slaves: s.Slaves, Removals: s.Removals,
		Full: c.seen.Full, Stuck: c.resume != 0, Leaving: c.leaving != nil, Lagging: c.lagging(),
	}
}

func (c *Core) self() Member {
	return Member{ID: c.state.ID, Name: c.config.Name, Address: c.config.Address}
}

func (c *Core) history() History {
	confirmed := c.state.Confirmed
	if p := c.state.Policy; p.Confirms && c.seen.Visible > p.Shown {
		confirmed = max(confirmed, c.seen.Visible)
	}
	return History{
		Epochs: c.state.Epochs, Min: c.seen.Min, End: c.seen.End,
		Confirmed: min(confirmed, c.seen.Whole), Reached: c.state.Reached,
	}
}

// acknowledged returns the end of the records of which the node knows that their producers have got a success. Under a
// master that waits for no slave, that holds for all.
func (c *Core) acknowledged() int64 {
	if p := c.state.Policy; !p.Confirms && p.Acks == 0 && p.Shown != Never {
		return c.seen.Whole
	}
	return max(c.history().Confirmed, min(c.state.Acknowledged, c.seen.Whole))
}
