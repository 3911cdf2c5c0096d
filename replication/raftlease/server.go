package raftlease

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/exposure"
	"github.com/warmlog/warmlog/replication/internal/core"
)

const (
	// maxNewcomers limits the connections in their handshake. The oldest is closed for a new one, so that silent
	// clients cannot keep voters out.
	maxNewcomers = 64
	// maxConnections limits the others.
	maxConnections = 512
	// idleTimeout is the time after which a connection without a request is closed.
	idleTimeout = 30 * time.Second
)

// server answers the requests to a voter.
type server struct {
	v        *voter
	listener net.Listener
	refused  atomic.Int64 // connections of other accounts

	mu        sync.Mutex
	newcomers []net.Conn // guarded by mu
	admitted  int        // guarded by mu
}

// listen opens the port of a voter, unless that would admit other machines without credentials.
func (o *Options) listen() (net.Listener, error) {
	l, err := o.Network.Listen(o.Listen)
	if err != nil {
		return nil, err
	}
	if err := o.checkPort(l.Addr()); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	if len(o.Secret) > 0 && o.TrustedNetwork {
		o.Logger.Warn("this voter still admits nodes without a secret: once all nodes have the same Options.Secret, " +
			"remove Options.TrustedNetwork")
	}
	return l, nil
}

func (o *Options) checkPort(at net.Addr) error {
	return exposure.CheckPeers(exposure.Voter, at, o.Secret, o.TLS, o.TrustedNetwork)
}

// accept serves connections until the listener is closed.
func (s *server) accept() {
	v := s.v
	for {
		conn, err := s.listener.Accept()
		if errors.Is(err, net.ErrClosed) || v.ctx.Err() != nil && err != nil {
			return
		}
		if err != nil { // no file descriptor is left, or the client has closed the connection
			wake.Pause(v.ctx, tick)
			continue
		}
		s.mu.Lock()
		if s.newcomers = append(s.newcomers, conn); len(s.newcomers) > maxNewcomers {
			hangUp(s.newcomers[0])
			s.newcomers = slices.Delete(s.newcomers, 0, 1)
		}
		s.mu.Unlock()
		v.running.Go(func() { s.serve(conn) })
	}
}

// serve answers the requests of a connection. It logs only the refusal of another account, whose log the operator may
// not see. The other end reports all errors as a fault.
func (s *server) serve(plain net.Conn) {
	defer hangUp(plain)
	defer context.AfterFunc(s.v.ctx, func() { hangUp(plain) })()
	_ = plain.SetDeadline(time.Now().Add(connectTimeout)) // the next read shows a failure
	conn, err := s.v.o.admit(plain)
	if errors.Is(err, exposure.ErrAccount) && !errors.Is(err, exposure.ErrLeft) {
		s.warnOfAccount(plain, err)
	}
	defer s.count(plain, -1)
	if s.count(plain, 1) > maxConnections {
		return
	}
	for err == nil {
		_ = conn.SetDeadline(time.Now().Add(idleTimeout))
		var r *request
		if r, err = receive[request](conn, maxFrame); err != nil {
			return
		}
		if r.isTooOld() {
			_ = send(conn, responseOf(nil, refusal(core.ErrTooOld.Error()))) // the other end asks again
			return
		}
		if !s.v.admits(r.From) {
			_ = send(conn, responseOf(nil, strangerError(s.v.card().Address))) // the other end asks again
			return
		}
		if r.From != nil {
			s.v.book.announce(r.From.Address)
		}
		if r.Kind == kindRaft {
			s.serveRaft(conn, r)
			return
		}
		answer := responseOf(s.handle(r))
		_ = conn.SetDeadline(time.Now().Add(idleTimeout))
		err = send(conn, answer)
	}
}

// warnOfAccount logs the first, second, fourth, eighth … refusal, to keep the log short.
func (s *server) warnOfAccount(conn net.Conn, cause error) {
	if n := s.refused.Add(1); n&(n-1) == 0 {
		s.v.o.Logger.Warn("connection of another account refused",
			"address", conn.RemoteAddr(), "count", n, "error", cause)
	}
}

// count changes the number of connections that have ended their handshake, and returns it.
func (s *server) count(conn net.Conn, change int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newcomers = slices.DeleteFunc(s.newcomers, func(other net.Conn) bool { return other == conn })
	s.admitted += change
	return s.admitted
}

func responseOf(answer *response, err error) *response {
	if err != nil {
		return &response{Error: err.Error(), Final: isRefusal(err)}
	}
	return answer
}

var errOtherGroup = errors.New("the voter is not in this group")

// serveRaft passes a connection to Raft, and returns when Raft has closed it.
func (s *server) serveRaft(conn net.Conn, r *request) {
	current := s.v.session.Load()
	var err error
	switch {
	case current == nil || current.id != r.To || current.group != r.Group || r.From == nil:
		err = errOtherGroup
	case s.v.storage.get().isContradictedBy(r.From):
		err = errForgotten
	}
	if send(conn, responseOf(&response{Card: s.v.card()}, err)) != nil || err != nil {
		return
	}
	_ = conn.SetDeadline(time.Time{}) // Raft keeps idle connections; the keep-alive of TCP ends those of a dead machine
	bound := current.bind(conn)
	select {
	case current.accepted <- bound:
		<-bound.ctx.Done()
	case <-bound.ctx.Done():
	}
}

func (s *server) handle(r *request) (answer *response, err error) {
	v, answer := s.v, &response{}
	switch r.Kind {
	case kindCard:
		ctx, cancel := context.WithTimeout(v.ctx, pollHold)
		defer cancel()
		_ = v.changed.Wait(ctx, func() bool { // after pollHold the same card shows that the voter runs
			answer.Card = v.card()
			return answer.Card.digest() != r.Seen
		})
		return answer, nil
	case kindRecall:
		answer.Group, answer.State = v.storage.get().recall()
		return answer, nil
	case kindRecover:
		answer.Group, err = v.recoverGroup()
		return answer, err
	}
	current := v.session.Load()
	switch {
	case current == nil || current.group != r.Group:
		err = errOtherGroup
	case r.Kind == kindWitness:
		answer.Card, err = current.testify(current.ctx, r.To)
	case !current.leads():
		return s.forward(current, *r)
	case r.Kind == kindRead:
		answer.outcome, err = current.read()
	case r.Kind == kindCommand && r.Command != nil && r.Command.Op != opExpire:
		answer.outcome, err = current.submit(r.Command)
	case r.Kind == kindAdd:
		answer.Voter, err = current.add(r.Address)
	case r.Kind == kindRemove:
		err = current.remove(r.To)
	case r.Kind == kindLead:
		err = current.passLead(r.To)
	default:
		err = refusef("the voter knows no request %.20q", r.Kind)
	}
	return answer, err
}

// forward passes a request to the leader of the voters, for as long as that is its leader.
func (s *server) forward(current *session, r request) (*response, error) {
	id := current.leader()
	leader, ok := s.v.book.look().find(id)
	if r.Forwarded || !ok || id == current.id {
		return nil, errNotLeader
	}
	ctx, cancel := context.WithTimeout(current.ctx, 2*s.v.pace().request())
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel()
	watch.Go(func() {
		_ = s.v.changed.Wait(ctx, func() bool { return current.leader() != id })
		cancel()
	})
	r.Forwarded = true
	answer, err := s.v.book.call(ctx, leader.address, &r)
	if err != nil && !isRefusal(err) {
		err = fmt.Errorf("the leader of the voters at %s: %w", leader.address, err)
	}
	return answer, err
}
