package raftlease

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// A master drops a failed slave only after the voters have stored the smaller set. If the voter of that slave has led
// them, they first need an election, and appends wait one or two seconds for it. So the voter of the master leads. When
// the master fails instead, that election ends before its term does, and adds no pause.

// takeOverLimit is how long a voter that stops keeps the lead for the successor of its master.
const takeOverLimit = 200 * time.Millisecond

// seekLead asks for the lead of the voters while the node of this process is the master.
func (s *session) seekLead() {
	// A voter with a slow disk loses the lead again, and must not disturb the others all the time.
	var asked time.Time
	var askedFor int64 // the key of a term
	for ; s.ctx.Err() == nil; wake.Pause(s.ctx, tick) {
		key := s.v.key.Load()
		if !s.shouldLead(key) || key == askedFor && time.Since(asked) < patience {
			continue
		}
		if leader, ok := s.v.book.look().find(s.leader()); ok {
			asked, askedFor = time.Now(), key
			ctx, cancel := context.WithTimeout(s.ctx, s.v.pace().request())
			// After a refusal, the other voter goes on leading.
			_, _ = s.v.book.call(ctx, leader.address, &request{Kind: kindLead, Group: s.group, To: s.id})
			cancel()
		}
	}
}

func (s *session) shouldLead(key int64) bool {
	state, _ := s.machine.get()
	switch h := state.Holder; {
	case h == nil || h.Key != key || s.leads():
		return false
	case h.Renewals == 0: // the take-over of the node still needs the voters
		return false
	case state.TTL < defaultTTL: // an election of the voters could outlast such a term
		return false
	}
	all := s.members()
	return s.v.storage.stall() == nil && all.get(s.id).Votes && s.v.book.look().isReached(s.id, all)
}

// isReached reports whether a majority of the members can connect to one of them.
func (v view) isReached(id voterID, all members) bool {
	return all.hasMajority(func(from voterID) bool {
		other, answers := v.find(from)
		return from == id || answers && !slices.Contains(other.card.Misses, id)
	})
}

// leaveUnreachedLead passes the lead on while the others cannot connect to this leader, as after a new firewall rule.
// Raft needs only the connections of the leader, so it would keep it. But no other node could use the lease then.
func (s *session) leaveUnreachedLead() {
	for ; s.ctx.Err() == nil; wake.Pause(s.ctx, pollHold) {
		if !s.leads() {
			continue
		}
		seen, all := s.v.book.look(), s.members()
		i := slices.IndexFunc(all, func(m member) bool {
			return m.ID != s.id && m.Votes && seen.answers(m.ID) && seen.isReached(m.ID, all)
		})
		if i >= 0 && !seen.isReached(s.id, all) {
			s.v.o.Logger.Warn("too few voters can connect to this one: another one leads them", "voter", all[i].ID)
			_ = s.passLead(all[i].ID) // a failure is tried again
		}
	}
}

// passLead makes another member the leader of the voters. Raft refuses all entries meanwhile.
//
// A transfer that fails can leave a request in a queue of the library. The next transfer to that member would block on
// the queue, and this voter would refuse all entries from then on, also in later terms
// (https://github.com/hashicorp/raft/issues/696). So a failed transfer is the last one of its session, and the voter
// starts another session.
func (s *session) passLead(to voterID) error {
	return s.asLeader(func() error {
		if to == s.id {
			return nil
		}
		if !s.members().get(to).Votes {
			return refusef("the voter %.20q has no vote", to)
		}
		if !s.transferring.CompareAndSwap(false, true) {
			return raft.ErrLeadershipTransferInProgress
		}
		err := s.raft.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(to)).Error()
		if err != nil && s.leads() { // the queue belongs to one term as the leader
			s.needsRestart.Store(true)
			return err
		}
		s.transferring.Store(false)
		return err
	})
}

// abdicate lets another member stand for election at once, because a write of this leader has failed. The master
// usually has the same disk, and its release of the lease needs a leader that can write. Without this request, the
// others would first wait for their timeouts, and could then split their votes, which pauses appends for seconds.
//
// passLead cannot do this, because it needs the main loop of Raft, which repeats the write.
func (t *transport) abdicate(term uint64) {
	s := t.s
	if t.abdicated.Swap(term) == term {
		return
	}
	members := s.members()
	others := slices.DeleteFunc(s.v.book.look().of(s.group), func(other sighting) bool {
		return other.card.ID == s.id || !members.get(other.card.ID).Votes
	})
	if len(others) == 0 || others[0].card.Progress.Term > term { // the latter: they have had their election
		return
	}
	// The members vote only for a log that is not behind their own.
	best := slices.MaxFunc(others, func(a, b sighting) int { return byLog(a.card, b.card) }).card.ID
	request := raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	// After a failure, the timeouts of the others apply.
	_ = t.TimeoutNow(raft.ServerID(best), raft.ServerAddress(best), &request, &raft.TimeoutNowResponse{})
}

// resign passes the lead of the voters on, so that they need no timeout and no election when this one stops.
func (s *session) resign() {
	seen, members := s.v.book.look().of(s.group), s.members()
	i := slices.IndexFunc(seen, func(other sighting) bool {
		return other.card.ID != s.id && members.get(other.card.ID).Votes
	})
	if i < 0 {
		return
	}
	// Appends pause from the release of a term until the next master has acquired the lease and stored its set, which
	// are two revisions. A transfer in between would add an election to that pause.
	if released := s.v.released.Load(); released > 0 {
		s.await(takeOverLimit, func() bool {
			state, _ := s.machine.get()
			return !s.leads() || state.Revision >= released+2
		})
	}
	if s.passLead(seen[i].card.ID) == nil {
		s.await(s.pace.heartbeat(), func() bool { return s.leader() != "" }) // the successor may need this vote
	}
}

// await waits until a condition on the card of this voter holds, or for a time.
func (s *session) await(limit time.Duration, condition func() bool) {
	ctx, cancel := context.WithTimeout(s.ctx, limit)
	defer cancel()
	_ = s.v.changed.Wait(ctx, condition) // the callers go on in both cases
}
