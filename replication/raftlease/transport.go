package raftlease

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// resendPause is the time after a request of the leader that has not arrived.
const resendPause = 50 * time.Millisecond

// transport is the raft.Transport of a session.
type transport struct {
	*raft.NetworkTransport
	s     *session
	inbox inbox

	abdicated atomic.Uint64 // the last term in which abdicate has run
}

func newTransport(s *session, logger hclog.Logger) *transport {
	network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: streams{s}, Logger: logger, MaxPool: 3,
		Timeout:         paceOf(defaultTTL).request(), // of a dial; see stream.SetDeadline for that of a request
		MaxRPCsInFlight: 1,                            // a pipeline would bypass deliver
	})
	return &transport{NetworkTransport: network, s: s, inbox: newInbox(s)}
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.inbox.toRaft }

// SetHeartbeatHandler implements raft.Transport. It ignores the handler, which is not safe: see inbox.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

// receive passes the requests of other voters to Raft, until the session ends.
func (t *transport) receive() {
	t.NetworkTransport.SetHeartbeatHandler(t.inbox.heartbeat)
	t.inbox.run(t.NetworkTransport.Consumer())
}

// deliver repeats a request of the leader until it has arrived, or until it is obsolete. Raft itself would wait longer
// after each failure, for up to 10 s. So it would keep a restarted voter out for so long, and a rolling restart could
// leave the leader without a majority.
func (t *transport) deliver(to raft.ServerID, term uint64, attempt func() error) error {
	for {
		err := t.s.v.storage.stall()
		if err == nil {
			err = attempt()
		} else if errors.Is(err, errUnwritable) {
			t.abdicate(term)
		}
		if err == nil || !t.s.isLeaderOf(voterID(to), term) {
			return err
		}
		wake.Pause(t.s.ctx, resendPause)
	}
}

// AppendEntries implements raft.Transport.
func (t *transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, r *raft.AppendEntriesRequest,
	answer *raft.AppendEntriesResponse,
) error {
	return t.deliver(id, r.Term, func() error { return t.NetworkTransport.AppendEntries(id, to, r, answer) })
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, r *raft.InstallSnapshotRequest,
	answer *raft.InstallSnapshotResponse, from io.Reader,
) error {
	data, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	return t.deliver(id, r.Term, func() error {
		return t.NetworkTransport.InstallSnapshot(id, to, r, answer, bytes.NewReader(data))
	})
}

// streams is the raft.StreamLayer of a session. Its addresses are the IDs of voters.
type streams struct{ s *session }

// Dial returns a connection to a voter. That voter has confirmed its ID and its group, so no other state answers for
// it.
func (l streams) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	s, v := l.s, l.s.v
	place, ok := v.book.look().find(voterID(to))
	if !ok {
		return nil, fmt.Errorf("the voter %s does not answer", to)
	}
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	conn, err := v.o.connect(ctx, place.address)
	if err != nil {
		return nil, err
	}
	answer, err := exchange(ctx, conn, &request{Kind: kindRaft, From: v.card(), To: voterID(to), Group: s.group})
	if err == nil {
		err = answer.err()
	}
	if err == nil && answer.Card != nil && v.storage.get().isContradictedBy(answer.Card) {
		err = errForgotten
	}
	if err != nil {
		hangUp(conn)
		return nil, err
	}
	return s.bind(conn), nil
}

// Accept returns the next connection that the server has passed on.
func (l streams) Accept() (net.Conn, error) {
	select {
	case conn := <-l.s.accepted:
		return conn, nil
	case <-l.s.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close does nothing: the streams end with their session.
func (streams) Close() error { return nil }

// Addr returns the ID of this voter.
func (l streams) Addr() net.Addr { return l.s.id }

// Network implements net.Addr.
func (voterID) Network() string { return "voter" }

func (id voterID) String() string { return string(id) }

// stream is a connection of Raft, which carries no byte once its session has ended.
type stream struct {
	net.Conn
	v     *voter
	ctx   context.Context
	close context.CancelFunc
}

func (s *session) bind(conn net.Conn) *stream {
	ctx, cancel := context.WithCancel(s.ctx)
	context.AfterFunc(ctx, func() { hangUp(conn) })
	return &stream{conn, s.v, ctx, cancel}
}

// SetDeadline is called by Raft before each request. Its own limit is fixed, and ours follows the TTL.
func (s *stream) SetDeadline(time.Time) error {
	return s.Conn.SetDeadline(time.Now().Add(s.v.pace().request()))
}

func (s *stream) Write(b []byte) (int, error) {
	if s.ctx.Err() != nil {
		return 0, net.ErrClosed
	}
	return s.Conn.Write(b)
}

func (s *stream) Close() error {
	s.close()
	return nil
}
