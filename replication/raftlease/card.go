package raftlease

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
)

// voterID identifies the state of a voter. It is also its address for Raft, so that a move changes no configuration.
type voterID string

// randomName returns 60 random bits, in a form that an operator can type.
func randomName() string { return strings.ToLower(rand.Text()[:12]) }

// group identifies one log of Raft. The zero value is that of a voter that belongs to none.
type group struct {
	Origin     string `json:"origin"` // the ID of the first generation
	Generation int64  `json:"generation"`
	ID         string `json:"id"`
}

func (g group) isZero() bool { return g == group{} }

// successor returns a new group that supersedes g, or the first of its kind if g is zero.
func (g group) successor() group {
	id := randomName()
	return group{Origin: cmp.Or(g.Origin, id), Generation: g.Generation + 1, ID: id}
}

// supersedes reports whether g has replaced another group. Of two that were founded at once, the IDs decide.
func (g group) supersedes(other group) bool {
	order := cmp.Or(cmp.Compare(g.Generation, other.Generation), cmp.Compare(g.ID, other.ID))
	return g.Origin == other.Origin && order > 0
}

// progress is how far a voter has come in its group. Neither number ever falls, unless its disk has forgotten.
type progress struct {
	Term  uint64 `json:"term,omitempty"`
	Index uint64 `json:"index,omitempty"` // of a committed entry
}

func (p progress) exceeds(other progress) bool { return p.Term > other.Term || p.Index > other.Index }

// memory is what a voter remembers of a member of its group.
type memory struct {
	Address string `json:"address,omitempty"`
	progress
}

// member is a voter in the configuration of a group.
type member struct {
	ID    voterID `json:"id"`
	Votes bool    `json:"votes,omitempty"` // false: it is catching up
	memory
}

// members is a configuration.
type members []member

// get returns a member, or the zero value.
func (all members) get(id voterID) member {
	if i := slices.IndexFunc(all, func(m member) bool { return m.ID == id }); i >= 0 {
		return all[i]
	}
	return member{}
}

func (all members) has(id voterID) bool { return all.get(id).ID != "" }

// hasMajority reports whether most of the members that vote meet a condition.
func (all members) hasMajority(counts func(voterID) bool) bool {
	balance := 0
	for _, m := range all {
		switch {
		case !m.Votes:
		case counts(m.ID):
			balance++
		default:
			balance--
		}
	}
	return balance > 0
}

// card is what a voter tells about itself. It is not changed once it is made.
type card struct {
	ID      voterID `json:"id"`
	Address string  `json:"address,omitempty"` // at which it has found itself
	Former  voterID `json:"former,omitempty"`  // the ID of the state that it has given up

	// Sees are the voters with which it would found a group, in order, once all of them answer and have none.
	Sees []voterID `json:"sees,omitempty"`

	Group    group    `json:"group,omitzero"`
	Progress progress `json:"progress,omitzero"`
	Leader   voterID  `json:"leader,omitempty"`
	Revision int64    `json:"revision,omitempty"`
	Members  members  `json:"members,omitempty"`

	// Node is the name of the node in its process, which is empty at an arbiter.
	Node        string        `json:"node"`
	NodeAddress string        `json:"nodeAddress,omitempty"`
	TTL         time.Duration `json:"ttl,omitempty"` // of its options
	Last        progress      `json:"last,omitzero"` // the last entry of its log
	// Holds is the epoch of the present term, if its process holds that.
	Holds int64 `json:"holds,omitempty"`
	// Misses are the members to which it cannot connect.
	Misses []voterID `json:"misses,omitempty"`
	// Home is the address of the state that it has given up. Past are the members that it had then, while it has no
	// newer ones.
	Home string `json:"home,omitempty"`
	Past past   `json:"past,omitzero"`
	// Copied is set if Past is from copied files. Reaches are then the addresses in it at which a voter answers.
	Copied  bool     `json:"copied,omitempty"`
	Reaches []string `json:"reaches,omitempty"`
}

// isTooOld reports whether a card is from a voter that knows neither healing nor inherited sets. It gets no connection
// of Raft, and counts as silent.
func (c *card) isTooOld() bool { return c.TTL == 0 }

func (c *card) leads() bool { return c.Leader == c.ID }

// isValid reports whether a card from the network is bounded, and has only plain text.
func (c *card) isValid() bool {
	isInvalid := func(m member) bool {
		return m.ID == "" || !isPlain(string(m.ID)) || m.Address != "" && checkAddress(m.Address) != nil
	}
	areValid := func(all members) bool { return len(all) <= maxAddresses && !slices.ContainsFunc(all, isInvalid) }
	return c != nil && areValid(c.Members) && areValid(c.Past.Members) &&
		!isInvalid(member{ID: c.ID, memory: memory{Address: c.Address}})
}

// digest differs between two cards if the others should know of the change at once. Both ends compute it, so its
// fields must not change.
func (c *card) digest() uint64 {
	hash := xxhash.New()
	fmt.Fprintln(hash, c.ID, c.Address, c.Sees, c.Group, c.Leader, c.Revision)
	for _, m := range c.Members {
		fmt.Fprintln(hash, m.ID, m.Votes, m.Address)
	}
	return hash.Sum64()
}

// byAuthority orders the cards of one group. The first has the newest knowledge of the group.
func byAuthority(a, b *card) int {
	rank := func(c *card) int {
		if c.leads() {
			return 1
		}
		return 0
	}
	return -cmp.Or(cmp.Compare(a.Progress.Term, b.Progress.Term), cmp.Compare(rank(a), rank(b)),
		cmp.Compare(a.Progress.Index, b.Progress.Index))
}
