package raftlease

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
)

// Voter is a member of the group of voters, or a voter that runs without being one.
type Voter struct {
	ID      string // random; it belongs to the directory of the voter. Empty: the address has never answered.
	Address string // where it answers, or has answered last

	// Votes is false for a voter that is new, was removed, or is still catching up.
	Votes bool
	// Leads is set for the leader of the voters. Its node need not be the master.
	Leads bool
	// Answers reports whether this process reaches the voter.
	Answers bool
}

// changeTimeout limits a change of the members.
const changeTimeout = 20 * time.Second

// Voters returns the members of the group and the other voters that answer, by address. It needs no majority, and fails
// only if no voter answers. While there is no group, it returns the voters of the list.
func (l *Lease) Voters(ctx context.Context) ([]Voter, error) {
	v, err := l.survey(ctx)
	if err != nil {
		return nil, err
	}
	return v.voters(), nil
}

// survey returns a view in which each address has been asked.
func (l *Lease) survey(ctx context.Context) (view, error) {
	ctx, cancel := l.within(ctx, 3*pollTimeout)
	defer cancel()
	v, err := l.book.await(ctx, view.isComplete)
	if err != nil || len(v.running()) == 0 {
		return nil, l.book.explain(err, nil)
	}
	return v, nil
}

func (v view) voters() (all []Voter) {
	members, group := v.members(), v.of(v.group())
	for _, m := range members {
		s, answers := v.find(m.ID)
		leads := group[0].card.ID == m.ID && group[0].card.leads()
		all = append(all, Voter{string(m.ID), cmp.Or(s.address, m.Address), m.Votes, leads, answers})
	}
	for _, s := range v.running() {
		if !members.has(s.card.ID) {
			all = append(all, Voter{ID: string(s.card.ID), Address: s.address, Answers: true})
		}
	}
	for _, s := range v {
		if len(members) == 0 && s.listed && !s.answers() {
			all = append(all, Voter{Address: s.address})
		}
	}
	slices.SortStableFunc(all, func(a, b Voter) int { return cmp.Compare(a.Address, b.Address) })
	return all
}

// AddVoter makes the running voter at an address a member, and returns when it has caught up and votes. It does nothing
// for a member. Start the voter with an empty directory, and with a list that has its own address and a member.
func (l *Lease) AddVoter(ctx context.Context, address string) error {
	if err := checkAddress(address); err != nil {
		return err
	}
	answer, err := l.ask(ctx, request{Kind: kindAdd, Address: address}, changeTimeout)
	if err != nil {
		return err
	}
	return l.awaitChange(ctx, "the voter was added, but has no vote yet", func(v view) bool {
		return v.members().get(answer.Voter).Votes && v.answers(answer.Voter)
	})
}

// RemoveVoter removes a member, which may be running or not. It refuses if no majority of the other members answers. A
// removed voter does not return by itself, but its node can go on using the lease.
func (l *Lease) RemoveVoter(ctx context.Context, idOrAddress string) error {
	v, err := l.survey(ctx)
	if err != nil {
		return err
	}
	var named []voterID
	s := v.at(idOrAddress)
	for _, m := range v.members() {
		if string(m.ID) == idOrAddress || m.Address == idOrAddress || s.answers() && s.card.ID == m.ID {
			named = append(named, m.ID)
		}
	}
	switch {
	case len(named) == 0:
		return fmt.Errorf("no member of the voters has the ID or the address %q", idOrAddress)
	case len(named) > 1:
		return fmt.Errorf("the voters %q have had the address %q: name one by its ID", named, idOrAddress)
	}
	if _, err := l.ask(ctx, request{Kind: kindRemove, To: named[0]}, changeTimeout); err != nil {
		return err
	}
	return l.awaitChange(ctx, "the voter was removed, but the others do not show it yet", func(v view) bool {
		return !v.members().has(named[0])
	})
}

// awaitChange waits until the voters show a change that one of them has made.
func (l *Lease) awaitChange(ctx context.Context, otherwise string, condition func(view) bool) error {
	ctx, cancel := l.within(ctx, changeTimeout)
	defer cancel()
	if _, err := l.book.await(ctx, condition); err != nil {
		return fmt.Errorf("%s: %w", otherwise, err)
	}
	return nil
}
