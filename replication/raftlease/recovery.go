package raftlease

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// Recover begins again after a majority of the voters is lost for good. The members that answer, and the voters with
// empty directories, become the whole group. It first waits for a TTL, so that each earlier term has ended. You need
// it only if a member is missing: when another voter runs at the address of each lost one, they begin again by
// themselves. Recover refuses if a majority answers, unless the voters have begun again already and all of them answer.
//
// The new group has the newest holder and in-sync set that one of its voters remembers. The lost majority may have
// removed a node from that set since. That node can then be elected without the last acknowledged messages, so start
// all nodes that are left before the call.
//
// The lost voters must stay down, or be able to reach the new group. They then give up their state, and wait for
// [Lease.AddVoter]. A majority of them that runs on its own would elect a second master.
//
// Copied directories whose list has none of the missing members begin a group of their own, as a staging system must.
// Their originals never join it.
func (l *Lease) Recover(ctx context.Context) error {
	v, err := l.survey(ctx)
	if err != nil {
		return err
	}
	if !v.hasBegunAgain() {
		err = l.forceNextGeneration(ctx, v)
	}
	// They may have begun again by themselves just before the request, and the last voter may still be joining.
	joining, cancel := l.within(ctx, pollTimeout)
	defer cancel()
	v, _ = l.book.await(joining, func(v view) bool { return v.group().Generation <= 1 || v.hasBegunAgain() })
	if v.hasBegunAgain() {
		return l.acceptInheritance(ctx)
	}
	return err
}

// hasBegunAgain reports whether the voters have a later generation than their first, and all its members answer.
func (v view) hasBegunAgain() bool {
	all, voters := v.members(), v.of(v.group())
	isMissing := func(m member) bool { return !voters.answers(m.ID) }
	return v.group().Generation > 1 && len(all) > 0 && !slices.ContainsFunc(all, isMissing)
}

// acceptInheritance lets the next election rely on an inherited set, as it does after a forced recovery. It takes a
// term for a member of the set and releases it, which needs no command of its own.
func (l *Lease) acceptInheritance(ctx context.Context) error {
	for {
		state, err := l.read(ctx)
		if err != nil || !state.Inherited {
			return err
		}
		if state.Holder != nil { // a node compares the logs
			if _, err := l.Watch(ctx, state.Revision); err != nil {
				return err
			}
			continue
		}
		c := command{Op: opAcquire, Key: rand.Int64(), TTL: state.TTL, Revision: state.Revision}
		c.Member = state.InSync[0]
		if _, err := l.submit(ctx, c); err != nil {
			return err
		}
		if _, err := l.submit(ctx, command{Op: opRelease, Key: c.Key}); err != nil {
			return err
		}
	}
}

// forceNextGeneration asks one of the survivors to found a group.
func (l *Lease) forceNextGeneration(ctx context.Context, v view) error {
	founders, err := v.survivors()
	if err != nil {
		return err
	}
	call := func(k kind, limit time.Duration) (*response, error) {
		ctx, cancel := l.within(ctx, limit)
		defer cancel()
		return l.book.call(ctx, founders[0].address, &request{Kind: k})
	}
	answer, err := call(kindRecall, pollTimeout)
	if err == nil {
		answer, err = call(kindRecover, changeTimeout+answer.State.TTL)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", founders[0].address, err)
	}
	return l.awaitChange(ctx, "the voters have begun again, but not all of them work yet", func(v view) bool {
		group := v.of(answer.Group)
		isMissing := func(m member) bool { return !group.answers(m.ID) }
		return len(group) > 0 && group[0].card.leads() && !slices.ContainsFunc(v.members(), isMissing)
	})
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
	v.recoveries.Add(1)
	defer v.recoveries.Add(-1)
	v.switching.Lock() // a step of healing may be running
	before := v.storage.get()
	v.switching.Unlock()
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
	if before.Group.isZero() && v.book.look().hasOnlyCopies() {
		// As a later generation, the copies would make their originals give up their state.
		next = group{}.successor()
	}
	state.Inherited = false // the operator accepts the set
	return next, v.found(next, survivors, state)
}
