package raftlease

import (
	"cmp"
	"slices"
	"time"
)

// A voter that cannot trust its state gives up its vote, and a majority of the others puts it back (members.go). If too
// many do that at once, as when the directories of a stopped pair are copied to larger disks, no majority is left. Then
// one rule applies, whatever the cause was: when all members answer, the voters begin again by themselves.
//
//  1. Each member of the newest membership that a voter remembers has a seat. The member fills it, or else the voter
//     that now runs at its address.
//  2. When all seats are filled and the group cannot elect a leader, each voter that is still in it leaves. It saves a
//     new ID before its card shows that.
//  3. When the voters on all seats have left, and a TTL has passed, they found the next generation (founding.go). It
//     has the newest in-sync set that one of them remembers, marked as inherited, and no holder.
//
// # Why there are never two masters
//
// A term needs a majority of a group, at its beginning and at each renewal. After step 2 no member of the old group has
// its ID, not even after a crash, so that group grants nothing more. The newest membership need not be the committed
// one. But Raft changes one member at a time, so each majority of the one before it includes a voter that has left.
// A term that was granted earlier ends within a TTL, for which step 3 waits. A master that goes on by the promises of
// its slaves has each of them bound, and the first election waits for those promises like any other one.
//
// Leaving is always safe, because it equals the loss of a disk. So a wrong decision in step 2 costs only a pause.
//
// The voters may all have forgotten the last changes of the in-sync set. So the first election does not rely on the
// set, and compares the logs of all known nodes: see [replication.Cluster].Inherited.
//
// The argument assumes that a member no longer runs if another voter has its address. Its state can still return, as
// when a volume is mounted again. It then meets the later generation, and gives up. Only a majority of such states that
// reaches none of the new voters could grant a term. The same holds for the rollback of most volumes at once.

// seat returns the voter that fills the seat of a member.
func (v view) seat(m member, all members) (_ sighting, ok bool) {
	if s, ok := v.find(m.ID); ok {
		return s, true
	}
	hasAddress := func(s sighting) bool { return s.hasAddress(m.Address) }
	// The member may have moved while the voter with this memory was away.
	isInPlace := func(s sighting) bool { return s.card.Former == m.ID && s.card.isAtHome() }
	for _, succeeds := range []func(sighting) bool{hasAddress, isInPlace} {
		for _, s := range v {
			if s.answers() && !all.get(s.card.ID).Votes && succeeds(s) {
				return s, true
			}
		}
	}
	return sighting{}, false
}

// seats returns the voters on the seats of some members, each one once, and the members whose seats are empty.
func (v view) seats(all members) (filled view, empty members) {
	for _, m := range all {
		switch s, ok := v.seat(m, all); {
		case !ok:
			empty = append(empty, m)
		case !filled.answers(s.card.ID):
			filled = append(filled, s)
		}
	}
	return filled, empty
}

// canElect reports whether the voters of a group that answer have a leader, or could elect one by the rules of Raft.
func (v view) canElect(g group) bool {
	voters := v.of(g)
	return slices.ContainsFunc(voters, func(candidate sighting) bool {
		c := candidate.card
		wouldVote := func(id voterID) bool {
			other, ok := voters.find(id)
			if !ok || len(other.card.Members) == 0 {
				return ok
			}
			return other.card.Members.get(c.ID).Votes && other.card.past().compare(c.past()) <= 0
		}
		return c.leads() || c.Members.get(c.ID).Votes && c.Members.hasMajority(wouldVote)
	})
}

// isStranded reports whether a voter fills a seat in a group that needs step 2.
//
// A voter of another origin fills no seat, because it would not leave its own group. But a group that has never had a
// master has nothing to lose. The empty directories that stand in for unmounted volumes can found such a group.
func (v view) isStranded(own *card, hadMaster bool) bool {
	isForeign := func(s sighting) bool {
		g := s.card.Group
		return !g.isZero() && g.Origin != own.Group.Origin
	}
	kin := slices.DeleteFunc(slices.Clone(v), func(s sighting) bool {
		return !s.answers() || s.card.past().Group.Origin != own.Group.Origin
	})
	all := kin.newest().Members
	filled, empty := v.seats(all)
	if len(empty) > 0 || !filled.answers(own.ID) || v.canElect(own.Group) {
		return false
	}
	return !hadMaster || !slices.ContainsFunc(filled, isForeign)
}

// leaveIfStranded takes step 2. A member that has only moved reports its new address within pollTimeout, and one
// that joins needs a sync. The voter waits for both. The caller holds switching.
func (v *voter) leaveIfStranded(s *session, seen view) error {
	hadMaster := v.storage.lease().Epoch > 0
	if s.leader() != "" || v.recoveries.Load() > 0 || !seen.isStranded(v.cardOf(s), hadMaster) {
		s.stranded = time.Time{}
		return nil
	}
	s.stranded = cmp.Or(s.stranded, time.Now())
	if time.Since(s.stranded) < max(pollTimeout, v.pace().stall()) {
		return nil
	}
	v.o.Logger.Warn("all voters answer, but too few of them have kept their state: they begin again")
	return v.replace((*saved).renounce)
}
