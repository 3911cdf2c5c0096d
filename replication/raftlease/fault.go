package raftlease

import (
	"errors"
	"fmt"
	"time"
)

// patience is how long the voters may be incomplete without a fault. It is longer than the restart of a node.
const patience = 30 * time.Second

// Fault returns why the voters have had fewer reserves than they should for half a minute, or nil. For example, a
// member is silent, or a voter has no vote. Fault does not wait. A node calls it once a second, and reports the error.
func (l *Lease) Fault() error {
	err := l.book.look().problems()
	if l.voter != nil {
		err = errors.Join(l.voter.problem(), err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.troubled = time.Time{}
	} else if l.troubled.IsZero() {
		l.troubled = time.Now()
	}
	if err == nil || time.Since(l.troubled) < patience {
		return nil
	}
	return oneLine{err}
}

// problems returns what each process can see of the voters.
func (v view) problems() (err error) {
	g := v.group()
	if g.isZero() {
		return errors.Join(v.whyNoGroup(), v.silence())
	}
	for _, m := range v.members() {
		if v.answers(m.ID) {
			continue
		}
		s := v.at(m.Address)
		cause := s.err
		if s.answers() {
			cause = fmt.Errorf("the voter %q has its address", s.card.ID)
		}
		err = errors.Join(err,
			fmt.Errorf("the voter %q at %q is silent, so start or remove it: %w", m.ID, m.Address, cause))
	}
	for _, s := range v.running() {
		if other := s.card.Group; !other.isZero() && other.Origin != g.Origin {
			err = errors.Join(err,
				fmt.Errorf("the voter at %s has another group of voters: empty its directory", s.address))
		}
	}
	return err
}

// problem returns what is wrong with the voter of this process.
func (v *voter) problem() error {
	if err := v.storage.stall(); err != nil {
		return err
	}
	own, seen := v.card(), v.book.look()
	if own.Address == "" {
		return fmt.Errorf("this voter, which listens on %s, is at no address of its list", v.server.listener.Addr())
	}
	members := seen.members()
	if len(members) > 0 && !members.get(own.ID).Votes {
		return fmt.Errorf("the voter at %s has no vote: add it to the voters, or run the node without it", own.Address)
	}
	return nil
}
