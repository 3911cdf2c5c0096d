package raftlease

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// A silent master may only be slow, so the voters wait for its TTL. But when its process ends, its machine refuses
// connections to the port of its voter, and waiting is of no use. The voters then take two shortcuts:
//
//   - If that voter has led them, one of the others stands for election at once.
//   - Their leader ends the term that the process has held.
//
// A firewall can refuse connections to a master that runs. That loses no message, because the next master fences the
// slaves. But it costs a fail-over, so three rules limit such mistakes:
//
//  1. Only a refused connection counts. A reset or closed one only makes the book poll again soon.
//  2. Two members must be witnesses: the voter answers them at no address, and refuses a fresh connection. So neither
//     a fault of one path nor an old sighting is enough.
//  3. The last card of the voter must show the very term that is to end, of the lease or of Raft. A process that is
//     elected while it cannot be reached shows no such card, so it is not deposed again.
//
// In all other cases the timeouts apply. That includes a master without a voter, and one whose card has no epoch.

// refusing returns the sighting of a voter that answers nowhere, whose machine has refused the last poll, and whose
// last card meets a condition.
func (v view) refusing(g group, suits func(*card) bool) (_ sighting, ok bool) {
	for _, s := range v {
		isRefused := s.card != nil && errors.Is(s.err, syscall.ECONNREFUSED)
		if isRefused && s.card.Group == g && suits(s.card) && !v.answers(s.card.ID) {
			return s, true
		}
	}
	return sighting{}, false
}

// watchRefusals calls act for a refusing voter whose last card meets a condition, until the session ends.
func (s *session) watchRefusals(suits func(*card) bool, act func(*card) (succeeded bool)) {
	for s.ctx.Err() == nil {
		if last, err := s.awaitRefusal(s.ctx, suits); err == nil && !act(last.card) {
			wake.Pause(s.ctx, tick)
		}
	}
}

func (s *session) awaitRefusal(ctx context.Context, suits func(*card) bool) (last sighting, _ error) {
	_, err := s.v.book.await(ctx, func(v view) (ok bool) {
		last, ok = v.refusing(s.group, suits)
		return ok
	})
	return last, err
}

// isOfLeader reports whether a card shows the term of Raft in which this voter follows its owner.
func (s *session) isOfLeader(c *card) bool {
	return c.leads() && c.ID == s.leader() && c.ID != s.id && c.Progress.Term == s.raft.CurrentTerm()
}

// replaceLeader starts an election without waiting for Raft's timeout. Each witness runs it, but two candidates would
// split the votes. So only the one with the longest log stands, for which all other witnesses can vote.
func (s *session) replaceLeader(leader *card, in inbox) (stands bool) {
	witnesses := s.witnesses(leader.ID)
	if !s.members().hasMajority(func(id voterID) bool { return witnesses[id] != nil }) {
		return false
	}
	own := witnesses[s.id]
	for _, other := range witnesses {
		if byLog(other, own) > 0 {
			return false
		}
	}
	if !s.isOfLeader(leader) { // an election has begun meanwhile
		return false
	}
	// As after a transfer of the lead, the others vote although they still have a leader.
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
	return in.call(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: header}}).Error == nil
}

// byLog orders cards by the last entries of their logs, and equal ones by their IDs.
func byLog(a, b *card) int {
	x, y := a.Last, b.Last
	return cmp.Or(cmp.Compare(x.Term, y.Term), cmp.Compare(x.Index, y.Index), cmp.Compare(a.ID, b.ID))
}

// isOfHolder reports whether this voter leads, and a card shows the present term of the lease.
func (s *session) isOfHolder(c *card) bool {
	state, _ := s.machine.get()
	return s.leads() && state.Holder != nil && c.Holds == state.Epoch && c.ID != s.id
}

// deposeHolder ends a term without waiting for its TTL.
func (s *session) deposeHolder(holder *card) (ended bool) {
	if len(s.witnesses(holder.ID)) == 0 {
		return false
	}
	// A new leader knows the last renewal only within asLeader.
	err := s.asLeader(func() error {
		state, _ := s.machine.get()
		h := state.Holder
		if h == nil || state.Epoch != holder.Holds {
			return nil
		}
		result, err := s.submit(&command{Op: opExpire, Key: h.Key, Renewals: h.Renewals})
		if err == nil && result.State.Holder == nil {
			s.v.o.Logger.Info("the machine of the master refuses connections: its term has ended", "master", h.Name)
		}
		return err
	})
	return err == nil && !s.isOfHolder(holder)
}

// witnesses returns the cards of the members to which a voter refuses connections. It returns nothing unless these are
// this voter and at least one more.
func (s *session) witnesses(id voterID) map[voterID]*card {
	ctx, cancel := context.WithTimeout(s.ctx, s.pace.heartbeat())
	defer cancel()
	members := s.members()
	isOwn := func(other sighting) bool { return other.card.ID == s.id }
	others := slices.DeleteFunc(s.v.book.look().of(s.group), isOwn)
	cards := make([]*card, len(others)+1)
	var calls sync.WaitGroup
	for i, other := range others {
		calls.Go(func() {
			answer, err := s.v.book.call(ctx, other.address, &request{Kind: kindWitness, Group: s.group, To: id})
			if err == nil {
				cards[i] = answer.Card
			}
		})
	}
	cards[len(others)], _ = s.testify(ctx, id) // nil after an error
	calls.Wait()
	// The ID on the card counts, because a voter that does not know the request forwards it to its leader.
	all := map[voterID]*card{}
	for _, c := range cards {
		if c != nil && members.get(c.ID).Votes {
			all[c.ID] = c
		}
	}
	if all[s.id] == nil || len(all) < 2 {
		return nil
	}
	return all
}

var errNoRefusal = errors.New("the voter does not refuse connections")

// testify returns the card of this voter if another one refuses its connections.
func (s *session) testify(ctx context.Context, id voterID) (*card, error) {
	ctx, cancel := context.WithTimeout(ctx, s.pace.heartbeat())
	defer cancel()
	// The voter that asks may have noticed the end of the process first.
	last, err := s.awaitRefusal(ctx, func(c *card) bool { return c.ID == id })
	if err != nil {
		return nil, errNoRefusal
	}
	conn, err := s.v.o.Network.Dial(ctx, last.address)
	if err == nil {
		hangUp(conn)
	}
	if !errors.Is(err, syscall.ECONNREFUSED) {
		return nil, errNoRefusal
	}
	// The last entry of a dead leader may be on its way to the disk, and decides which witness stands.
	s.v.storage.writing.Lock()
	defer s.v.storage.writing.Unlock()
	return s.v.cardOf(s), nil
}
