package raftlease

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// One voter founds a group: it stores a first snapshot with the members and the state. The others join when they find
// their IDs on its card, and get the snapshot from Raft.

// founders returns the IDs of this voter and of those of its list, in order. It returns nothing unless all of them
// answer, and no voter that answers has a group.
func (v view) founders(own voterID) []voterID {
	all := []voterID{own}
	for _, s := range v {
		switch {
		case s.answers() && !s.card.Group.isZero(), s.listed && !s.answers():
			return nil
		case s.listed:
			all = append(all, s.card.ID)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// foundFirst founds a group if all voters of the list wait for one, and this voter has the lowest ID. They must agree
// on the list, or two groups could count on the same voter. The caller holds switching.
func (v *voter) foundFirst(seen view) error {
	own := v.storage.get().ID
	ids := seen.founders(own)
	if len(ids) == 0 || ids[0] != own {
		return nil
	}
	var others view
	for _, id := range ids[1:] {
		other, _ := seen.find(id)
		if !slices.Equal(other.card.Sees, ids) {
			return nil
		}
		others = append(others, other)
	}
	// If the files of all voters were copied, they still know the in-sync set.
	_, state, err := v.recall(others)
	if err != nil {
		return nil //nolint:nilerr // the voter that has failed is silent at the next tick, or answers then
	}
	return v.found(group{}.successor(), others, state)
}

// recall returns the latest group and the newest state that this voter or one of some others remembers.
func (v *voter) recall(others view) (group, leaseState, error) {
	ctx, cancel := context.WithTimeout(v.ctx, pollTimeout)
	defer cancel()
	latest, newest := v.storage.get().recall()
	for _, other := range others {
		answer, err := v.book.call(ctx, other.address, &request{Kind: kindRecall})
		if err != nil {
			return group{}, leaseState{}, fmt.Errorf("%s: %w", other.address, err)
		}
		if latest.isZero() || answer.Group.supersedes(latest) {
			latest = answer.Group
		}
		if s := answer.State; cmp.Or(cmp.Compare(s.Epoch, newest.Epoch), cmp.Compare(s.Revision, newest.Revision)) > 0 {
			newest = s
		}
	}
	return latest, newest, nil
}

// found makes this voter the first one of a group. The caller holds switching.
func (v *voter) found(g group, others view, state leaseState) error {
	// The revision must differ from each one that a node has seen in an earlier group.
	state.Revision += 1<<32 + rand.Int64N(1<<40)
	first := snapshot{Index: 1, Term: 1, MembersIndex: 1, State: state}
	first.Members = []member{{ID: v.storage.get().ID, Votes: true}}
	for _, other := range others {
		first.Members = append(first.Members, member{ID: other.card.ID, Votes: true})
	}
	v.o.Logger.Info("the voter founds a group", "voters", len(first.Members), "generation", g.Generation)
	return v.replace(func(s *saved) { s.enter(g, first) })
}

// survivors returns the voters that begin again after the loss of a majority: the members that answer, and the voters
// without a group.
func (v view) survivors() (view, error) {
	members, group := v.members(), v.of(v.group())
	if members.hasMajority(group.answers) {
		return nil, refusal("a majority of the voters answers, so they need no recovery: remove or replace the others")
	}
	all := slices.DeleteFunc(group, func(s sighting) bool {
		return len(members) > 0 && !members.has(s.card.ID)
	})
	for _, s := range v.running() {
		if s.card.Group.isZero() {
			all = append(all, s)
		}
	}
	if len(all) == 0 {
		return nil, refusal("no member of the voters answers: start a voter with an empty directory, and try again")
	}
	return all, nil
}

// recoverGroup handles a request of the kind kindRecover.
func (v *voter) recoverGroup() (group, error) {
	before := v.storage.get()
	others := func() (view, error) {
		all, err := v.book.look().survivors()
		return slices.DeleteFunc(all, func(s sighting) bool { return s.card.ID == before.ID }), err
	}
	survivors, err := others()
	if err != nil {
		return group{}, err
	}
	_, state, err := v.recall(survivors)
	if err != nil {
		return group{}, err
	}
	// The lost majority may have granted a term that no survivor knows. A voter that only restarts can return now.
	wake.Pause(v.ctx, cmp.Or(state.TTL, v.o.TTL))
	v.switching.Lock()
	defer v.switching.Unlock()
	if now := v.storage.get(); now.ID != before.ID || now.Group != before.Group || v.ctx.Err() != nil {
		return group{}, refusal("the voter has changed its group meanwhile, or stops")
	}
	if survivors, err = others(); err != nil {
		return group{}, err
	}
	latest, state, err := v.recall(survivors)
	if err != nil {
		return group{}, err
	}
	v.o.Logger.Warn("the voters begin again at the request of an operator", "epoch", state.Epoch)
	next := latest.successor()
	return next, v.found(next, survivors, state)
}
