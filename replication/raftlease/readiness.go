package raftlease

import (
	"context"
	"errors"
	"fmt"
	"net"
)

// Readiness returns nil if the voter of this process does its share, so that the next process of a rolling restart may
// stop: it is a member with a vote, follows the leader of the voters, and has caught up. Otherwise it returns the
// reason. It asks the other voters, for as long as [Lease] repeats a request. Without a voter it only checks that a
// majority answers.
//
// Call it at an arbiter. [replication.Node.Readiness] includes it.
func (l *Lease) Readiness(ctx context.Context) error {
	l.mu.Lock()
	closing := l.closing
	l.mu.Unlock()
	if closing {
		return fmt.Errorf("the lease is closed: %w", net.ErrClosed)
	}
	if l.voter != nil {
		if err := l.voter.readiness(); err != nil {
			return oneLine{err}
		}
	}
	_, err := l.read(ctx) // the cards may be from before this process was cut off
	return err
}

// readiness compares this voter with the last cards of the others.
func (v *voter) readiness() error {
	if err := v.storage.stall(); err != nil {
		return err
	}
	seen, own := v.book.look(), v.card()
	group := seen.of(seen.group())
	switch {
	case seen.group().isZero():
		return errors.Join(seen.whyNoGroup(), seen.silence())
	case own.Group != seen.group() || !own.Members.get(own.ID).Votes:
		return errors.New("this voter has no vote: if that lasts, add it to the voters, or run the node without it")
	case !group.answers(own.Leader):
		return errors.Join(errors.New("this voter follows no leader of the voters"), seen.silence())
	}
	reach := v.storage.get().reach()
	for _, other := range group {
		switch c := other.card; {
		case c.ID == own.ID || !own.Members.get(c.ID).Votes:
		case !c.Members.get(own.ID).Votes: // that member would not ask for this vote in an election
			return fmt.Errorf("the voter at %s does not count the vote of this one yet", other.address)
		case c.ID == own.Leader && c.Progress.exceeds(reach):
			return errors.New("this voter has not caught up with the leader of the voters")
		}
	}
	return nil
}
