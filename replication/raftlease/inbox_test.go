package raftlease

import (
	"bytes"
	"encoding/json"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// sender makes requests of Raft in the name of a voter, on connections of its own.
type sender struct {
	t         *testing.T
	from, to  voterID
	term      uint64
	transport *raft.NetworkTransport
}

// newSender makes requests in a term that is later than that of all voters.
func newSender(t *testing.T, from, to *host) *sender {
	s := from.voter.session.Load()
	return &sender{t, from.id(), to.id(), s.raft.CurrentTerm() + 1, raft.NewNetworkTransportWithConfig(
		&raft.NetworkTransportConfig{Stream: dialer{streams{s}}, Logger: newWarnings(s), Timeout: time.Minute})}
}

// dialer accepts none of the connections of its session.
type dialer struct{ streams }

func (d dialer) Accept() (net.Conn, error) {
	<-d.s.ctx.Done()
	return nil, net.ErrClosed
}

func (s *sender) close() { must(s.t, s.transport.Close()) }

func (s *sender) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(s.from), Addr: []byte(s.from)}
}

// appendAfter sends so many empty entries of its term, and reports whether they were accepted.
func (s *sender) appendAfter(previous progress, entries int, commit uint64) bool {
	r := raft.AppendEntriesRequest{
		RPCHeader: s.header(), Term: s.term,
		PrevLogEntry: previous.Index, PrevLogTerm: previous.Term, LeaderCommitIndex: commit,
	}
	for i := range uint64(entries) {
		r.Entries = append(r.Entries, &raft.Log{Index: previous.Index + 1 + i, Term: s.term, Type: raft.LogNoop})
	}
	var answer raft.AppendEntriesResponse
	err := s.transport.AppendEntries(raft.ServerID(s.to), raft.ServerAddress(s.to), &r, &answer)
	return err == nil && answer.Success
}

func (s *sender) install(end progress, all members, state leaseState) {
	s.t.Helper()
	data, err := json.Marshal(state)
	must(s.t, err)
	r := raft.InstallSnapshotRequest{
		RPCHeader: s.header(), SnapshotVersion: raft.SnapshotVersionMax, Term: s.term,
		LastLogIndex: end.Index, LastLogTerm: end.Term, Size: int64(len(data)),
		Configuration: raft.EncodeConfiguration(configurationOf(all)), ConfigurationIndex: 1,
	}
	var answer raft.InstallSnapshotResponse
	id := raft.ServerID(s.to)
	must(s.t, s.transport.InstallSnapshot(id, raft.ServerAddress(id), &r, &answer, bytes.NewReader(data)))
	if !answer.Success {
		s.t.Fatalf("the snapshot at %+v is refused", end)
	}
}

// withFollower runs a test with a follower that gets requests from the test only.
func withFollower(t *testing.T, test func(*testing.T, *host, *sender)) {
	t.Helper()
	withGroup(t, 3, func(t *testing.T, r *rig) {
		leader := r.leader()
		follower, other := r.except(leader)[0], r.except(leader)[1]
		r.setPath(leader, follower, memnet.Reset)
		s := newSender(t, other, follower)
		defer s.close()
		test(t, follower, s)
	})
}

func TestEntriesAfterASnapshotMayArriveTwice(t *testing.T) {
	withFollower(t, func(t *testing.T, h *host, s *sender) {
		end := progress{s.term, 100}
		s.install(end, h.voter.card().Members, leaseState{Revision: 7})
		for i := range 2 {
			if !s.appendAfter(end, 2, 100) {
				t.Fatalf("request %d is refused", i+1)
			}
		}
		if !s.appendAfter(progress{s.term, 98}, 5, 103) || h.voter.storage.get().last().Index != 103 {
			t.Errorf("entries that overlap the snapshot lead to the log %+v", h.voter.storage.get().Log)
		}
	})
}

func TestSnapshotReplacesAbandonedEntries(t *testing.T) {
	withFollower(t, func(t *testing.T, h *host, s *sender) {
		shared := h.voter.storage.get().last()
		if !s.appendAfter(shared, 6, 0) {
			t.Fatal("the entries of the first leader are refused")
		}
		abandoned := s.term
		s.term++
		end := progress{s.term, shared.Index + 3}
		s.install(end, h.voter.card().Members, leaseState{Revision: 7})
		if !s.appendAfter(end, 0, end.Index+2) || h.voter.session.Load().raft.CommitIndex() > end.Index {
			t.Fatal("a request without entries is refused, or commits abandoned ones")
		}
		isAbandoned := func(e entry) bool { return e.Term == abandoned }
		if !s.appendAfter(end, 1, end.Index) || slices.ContainsFunc(h.voter.storage.get().Log, isAbandoned) {
			t.Errorf("the log is %+v", h.voter.storage.get().Log)
		}
	})
}

func TestLateCopyOfASnapshotUndoesNothing(t *testing.T) {
	withFollower(t, func(t *testing.T, h *host, s *sender) {
		all := h.voter.card().Members
		s.install(progress{s.term, 200}, all, leaseState{Revision: 8})
		s.install(progress{s.term, 100}, all[:2], leaseState{Revision: 7})
		if c := h.voter.card(); c.Revision != 8 || c.Progress.Index != 200 || len(c.Members) != 3 {
			t.Errorf("the card is %+v", c)
		}
	})
}

// The main loop would go on as the leader, but with the term of the other one.
func TestHeartbeatDoesNotOvertakeTheMainLoop(t *testing.T) {
	withGroup(t, 3, func(t *testing.T, r *rig) {
		leader := r.leader()
		s := newSender(t, r.except(leader)[0], leader)
		defer s.close()
		leader.voter.storage.writing.Lock()
		entry := leader.voter.session.Load().raft.Apply(nil, 0) // the main loop now waits for its disk
		answered := make(chan bool, 1)
		go func() { answered <- s.appendAfter(progress{}, 0, 0) }()
		time.Sleep(tick)
		if !leader.leads() {
			t.Error("the role has changed while the main loop writes an entry")
		}
		leader.voter.storage.writing.Unlock()
		if !waitfor.Receive(t, "the answer to the heartbeat", answered) || leader.leads() {
			t.Error("the heartbeat has no effect after the write")
		}
		_ = entry.Error() // either result is right
	})
}
