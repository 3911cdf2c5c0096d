package raftlease

import (
	"errors"
	"fmt"
	"slices"
)

// view has the sightings of all addresses at one time, those of the list first. A voter can have several.
type view []sighting

// find returns the first address at which a voter answers.
func (v view) find(id voterID) (_ sighting, ok bool) {
	for _, s := range v {
		if s.answers() && s.card.ID == id {
			return s, true
		}
	}
	return sighting{}, false
}

func (v view) answers(id voterID) bool {
	_, ok := v.find(id)
	return ok
}

// at returns the sighting of an address.
func (v view) at(address string) sighting {
	if i := slices.IndexFunc(v, func(s sighting) bool { return s.address == address }); i >= 0 {
		return v[i]
	}
	return sighting{address: address, err: errUnasked}
}

// running returns one sighting for each voter that answers.
func (v view) running() (all view) {
	for _, s := range v {
		if s.answers() && !all.answers(s.card.ID) {
			all = append(all, s)
		}
	}
	return all
}

// isComplete reports whether each address has answered or failed.
func (v view) isComplete() bool {
	return !slices.ContainsFunc(v, func(s sighting) bool { return errors.Is(s.err, errUnasked) })
}

// group returns the group that most voters belong to, or did when they last answered. So a voter that has founded a
// group of its own by mistake is ignored. The result is zero if no voter has a group.
func (v view) group() (best group) {
	most := 0
	for _, s := range v {
		if s.card == nil || s.card.Group.isZero() {
			continue
		}
		g := s.card.Group
		weights, isSuperseded := map[voterID]int{}, false
		for _, other := range v {
			switch {
			case other.card == nil:
			case other.card.Group.supersedes(g):
				isSuperseded = true
			case other.card.Group == g && other.answers():
				weights[other.card.ID] = maxAddresses + 1 // decides between equal numbers
			case other.card.Group == g:
				weights[other.card.ID] = max(weights[other.card.ID], maxAddresses)
			}
		}
		sum := 0
		for _, weight := range weights {
			sum += weight
		}
		if sum > most && !isSuperseded {
			best, most = g, sum
		}
	}
	return best
}

// of returns the voters of a group that answer, in the order of their authority.
func (v view) of(g group) view {
	all := slices.DeleteFunc(v.running(), func(s sighting) bool { return g.isZero() || s.card.Group != g })
	slices.SortStableFunc(all, func(a, b sighting) int { return byAuthority(a.card, b.card) })
	return all
}

// leaderTerm returns the newest term of Raft if its leader answers, and otherwise 0.
func (v view) leaderTerm() uint64 {
	if all := v.of(v.group()); len(all) > 0 && all[0].card.leads() {
		return all[0].card.Progress.Term
	}
	return 0
}

// members returns the newest configuration of the group that a voter has told, or nothing.
func (v view) members() members {
	for _, s := range v.of(v.group()) {
		if len(s.card.Members) > 0 {
			return s.card.Members
		}
	}
	return nil
}

// silence returns why the voters of the list do not answer, or nil.
func (v view) silence() (err error) {
	for _, s := range v {
		if s.listed && !s.answers() {
			err = errors.Join(err, fmt.Errorf("%s: %w", s.address, s.err))
		}
	}
	return err
}
