package raftlease

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/warmlog/warmlog/internal/base/wake"
)

// session runs Raft for one ID in one group.
type session struct {
	v     *voter
	id    voterID
	group group
	pace  pace // of Raft

	ctx      context.Context
	cancel   context.CancelFunc
	accepted chan net.Conn
	machine  machine
	raft     *raft.Raft
	started  chan struct{} // closed when raft is set

	settledTerm atomic.Uint64 // the last term in which this leader has applied all entries of earlier ones
	stranded    time.Time     // since when it needs to begin again; guarded by voter.switching
	changing    wake.Mutex    // held during a change of the members

	transferring atomic.Bool // a transfer of the lead runs, or has failed
	needsRestart atomic.Bool // see passLead

	verifying wake.Mutex
	verified  time.Time // the beginning of the last confirmation of this leader; guarded by verifying

	// calls use raft. They must end before it does, because it leaves some futures unanswered then.
	calls  sync.WaitGroup
	mu     sync.Mutex
	closed bool // guarded by mu
}

var errNotLeader = errors.New("the voters have no leader at the moment")

func startSession(v *voter) (_ *session, err error) {
	content := v.storage.get()
	s := &session{v: v, id: content.ID, group: content.Group, pace: v.pace()}
	s.accepted, s.started = make(chan net.Conn), make(chan struct{})
	s.ctx, s.cancel = context.WithCancel(v.ctx)
	store := raftStore{get: v.storage.get, update: func(change func(*saved)) error {
		return v.storage.update(s.ctx, func(content *saved) {
			content.Members = v.memories()
			change(content)
		})
	}}
	s.machine.arrival, s.machine.changed = store.arrival, s.changed
	config := raft.DefaultConfig()
	config.LocalID, config.Logger = raft.ServerID(s.id), newWarnings(s)
	config.HeartbeatTimeout, config.LeaderLeaseTimeout = s.pace.heartbeat(), s.pace.heartbeat()
	config.ElectionTimeout = s.pace.election()
	config.CommitTimeout = 250 * time.Millisecond // only the leader needs to know at once what is committed
	config.SnapshotInterval, config.SnapshotThreshold, config.TrailingLogs = time.Second, 24, 8
	config.ShutdownOnRemove = false
	transport := newTransport(s, config.Logger)
	if s.raft, err = raft.NewRaft(config, &s.machine, store, store, store, transport); err != nil {
		s.cancel()
		return nil, errors.Join(err, transport.Close())
	}
	// The filter of an observer runs at once, and needs no goroutine that reads a channel.
	s.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if _, ok := o.Data.(raft.LeaderObservation); ok {
			s.changed()
		}
		return false
	}))
	close(s.started)
	s.calls.Go(transport.receive)
	s.calls.Go(s.expireTerms)
	s.calls.Go(func() { s.watchRefusals(s.isOfHolder, s.deposeHolder) })
	s.calls.Go(func() {
		s.watchRefusals(s.isOfLeader, func(leader *card) bool { return s.replaceLeader(leader, transport.inbox) })
	})
	s.calls.Go(s.seekLead)
	s.calls.Go(s.leaveUnreachedLead)
	s.calls.Go(s.tendMembers)
	return s, nil
}

// changed wakes the goroutines that wait for another leader or revision. Some of them also wait for the book.
func (s *session) changed() {
	s.v.changed.Changed()
	s.v.book.changed.Changed()
}

// close ends the session. Nothing leaves it from its beginning on.
func (s *session) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.cancel()
	s.calls.Wait()                // a leader without connections steps down, which answers its futures
	_ = s.raft.Shutdown().Error() // is always nil
}

// asLeader runs a call if this voter leads.
func (s *session) asLeader(call func() error) error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return errNotLeader
	}
	s.calls.Add(1)
	s.mu.Unlock()
	defer s.calls.Done()
	if err := s.v.storage.stall(); err != nil {
		return err
	}
	// A new leader has all committed entries, but has not applied them yet.
	term := s.raft.CurrentTerm()
	if !s.leads() {
		return errNotLeader
	}
	if s.settledTerm.Load() != term {
		if err := s.raft.Barrier(s.v.pace().stall()).Error(); err != nil {
			return err
		}
		s.settledTerm.Store(term)
	}
	return call()
}

func (s *session) leads() bool { return s.raft.State() == raft.Leader }

func (s *session) leader() voterID {
	_, id := s.raft.LeaderWithID()
	return voterID(id)
}

func (s *session) members() members { return membersOf(s.raft.GetConfiguration().Configuration()) }

// isLeaderOf reports whether this voter still leads a member in a term of Raft.
func (s *session) isLeaderOf(id voterID, term uint64) bool {
	<-s.started
	return s.ctx.Err() == nil && s.leads() && s.raft.CurrentTerm() == term && s.members().has(id)
}

// read returns the state after a majority has confirmed this leader. It writes nothing. The confirmation can be a
// heartbeat that was under way, so each change still checks its conditions in the log.
func (s *session) read() (result outcome, _ error) {
	asked := time.Now()
	err := s.asLeader(func() error {
		s.verifying.Lock()
		defer s.verifying.Unlock()
		if s.verified.After(asked) { // the reads that wait share a confirmation
			return nil
		}
		began := time.Now()
		if err := s.raft.VerifyLeader().Error(); err != nil {
			return err
		}
		s.verified = began
		return nil
	})
	result.State, _ = s.machine.get()
	return result, err
}

// submit returns the outcome of a command once it is committed.
func (s *session) submit(c *command) (result outcome, _ error) {
	data, err := c.encode()
	if err != nil {
		return result, refusal(err.Error())
	}
	err = s.asLeader(func() error {
		future := s.raft.Apply(data, s.v.pace().stall())
		if err := future.Error(); err != nil {
			return err
		}
		result = future.Response().(outcome)
		return nil
	})
	return result, err
}

// expireTerms ends each term that is not renewed, while this voter leads.
func (s *session) expireTerms() {
	var watched *holder
	for waited := time.Duration(0); s.ctx.Err() == nil; wake.Pause(s.ctx, tick) {
		state, expiry := s.machine.get()
		left, grace := time.Until(expiry), s.v.pace().grace()
		takesRenewals := s.leads() && s.settledTerm.Load() == s.raft.CurrentTerm() && !s.transferring.Load()
		if !takesRenewals || state.Holder == nil || state.Holder != watched || left > grace {
			watched, waited = state.Holder, 0
			continue
		}
		if waited += tick; waited >= grace && left <= 0 { // a pause of this process counts as one tick
			// A renewal that gets into the log before makes the command void. A failure is tried again.
			_, _ = s.submit(&command{Op: opExpire, Key: watched.Key, Renewals: watched.Renewals})
		}
	}
}
