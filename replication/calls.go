package replication

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"

	"github.com/warmlog/warmlog/internal/node/secret"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// A node forwards calls to its master on a connection of their own, so that they never queue in front of the log. The
// tool operates a node in the same way. Package internal/node/calls decides what the two ends say. This file only gives
// it a stream of bytes, with the TLS, the secret, the checksums and the heartbeats of any other connection.
//
//	caller                              node
//	hello with toCall or toOperate ───▶
//	kindStream ◀──────────────────────▶ kindStream

// stream is the connection of a caller. Only one goroutine may read it, and one write it.
type stream struct {
	link   *link
	unread []byte // the rest of the last frame
	frame  []byte
}

// Read implements io.Reader.
func (s *stream) Read(b []byte) (int, error) {
	for len(s.unread) == 0 {
		k, content, err := s.link.in.next()
		switch {
		case err != nil:
			return 0, err
		case k == kindStream:
			s.unread = content
		case k == kindWait:
			s.link.receiveWait(content)
		case k == kindRefuse:
			return 0, s.link.refusal(content)
		default:
			return 0, fmt.Errorf("%w: kind %d instead of a call or its answer", errWire, k)
		}
	}
	n := copy(b, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}

// Write implements io.Writer.
func (s *stream) Write(b []byte) (int, error) {
	for part := range slices.Chunk(b, blockSize) {
		s.frame = append(append(s.frame[:0], make([]byte, headSize)...), part...)
		if err := s.link.send(seal(s.frame, kindStream)); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

// Close implements io.Closer.
func (s *stream) Close() error { return secret.WithoutTLS(s.link.conn).Close() }

// converse runs one end of a stream, with heartbeats. It closes the connection when ctx ends.
func (l *link) converse(ctx context.Context, end parts.StreamFunc) error {
	ctx, cancel := context.WithCancel(ctx)
	defer l.work.Wait()
	defer cancel()
	context.AfterFunc(ctx, func() { _ = secret.WithoutTLS(l.conn).Close() })
	l.work.Go(func() { l.sendHeartbeats(ctx, l.waitFrame) })
	return end(ctx, &stream{link: l})
}

// call opens a stream to the node at an address.
func (n *Node) call(ctx context.Context, address string, why purpose, use parts.StreamFunc) error {
	return n.connect(ctx, address, func(ctx context.Context, l *link) error {
		if _, err := n.greet(l); err != nil {
			return err
		}
		h := hello{versions: spoken, Purpose: why, Cluster: n.o.Cluster, Name: n.o.Name, DeadAfter: n.o.DeadAfter}
		if why == toCall { // the tool has no state
			h.Origin, h.Epochs = n.leaseOrigin(), n.state.get().Epochs
		}
		if err := l.sendJSON(kindHello, h); err != nil {
			return err
		}
		return l.converse(ctx, use)
	})
}

// callMaster implements parts.Replication.CallMaster. A stream ends with the role of this node, so a caller leaves a
// master that hangs as soon as there is another one.
func (n *Node) callMaster(ctx context.Context, use parts.StreamFunc) (role context.Context, _ error) {
	r := n.currentRole()
	if r == nil || r.ctx.Err() != nil {
		return ctx, errRoleEnds
	}
	if n.isOut() {
		return r.ctx, core.ErrRemoved
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.ctx, cancel)()
	if r.leads {
		return r.ctx, n.callSelf(ctx, use)
	}
	addresses := n.masterAddresses(r.master)
	if p := n.following.Load(); p.placed.Load() && !p.gone.Load() { // another slave may have named it
		addresses = []string{p.name}
	}
	var err error
	for _, address := range addresses {
		err = errors.Join(err, n.call(ctx, address, toCall, use))
	}
	return r.ctx, err
}

// callSelf is callMaster at the master.
func (n *Node) callSelf(ctx context.Context, use parts.StreamFunc) error {
	near, far := net.Pipe()
	defer context.AfterFunc(ctx, func() { _ = near.Close() })()
	served := make(chan error, 1)
	go func() {
		defer far.Close()
		served <- n.during(true, func(role context.Context) error {
			// A master that is not ready does not read from the pipe, so it would not notice that the caller has left.
			role, cancel := context.WithCancel(role)
			defer cancel()
			defer context.AfterFunc(ctx, cancel)()
			return n.callees.Load().Master(role, far)
		})
	}()
	_ = use(ctx, near) // the other end has the cause
	_ = near.Close()
	return <-served
}

// serveCaller serves a connection with the purpose toCall or toOperate.
func (n *Node) serveCaller(l *link, them *hello) error {
	callees := n.callees.Load()
	switch {
	case callees == nil:
		return n.refuse(l, errors.New("this port takes no calls: it is that of a broker, or its node is starting"))
	case len(n.o.Secret) > 0 && len(n.o.secrets()[l.secretForm]) == 0: // TrustedNetwork has admitted it
		return n.refuse(l, errors.New("calls need the secret of this port"))
	case them.Purpose == toCall && them.Cluster != n.o.Cluster:
		return n.refuse(l, fmt.Errorf("it belongs to the cluster %.300q, this node to %q", them.Cluster, n.o.Cluster))
	}
	if err := l.trust(); err != nil {
		return err
	}
	n.connections.move(l.conn, ofCallers)
	l.peer = newPeer(them.Name, l.conn.RemoteAddr().String(), Warmlog)
	l.beatWithin(them.DeadAfter)
	if err := l.send(l.waitFrame()); err != nil { // the caller's first heartbeat could be too late otherwise
		return err
	}
	if them.Purpose == toOperate {
		return l.converse(n.ctx, callees.Operator)
	}
	err := n.during(true, func(ctx context.Context) error { return l.converse(ctx, callees.Master) })
	if r, ok := errors.AsType[*refusal](err); ok { // no fault: the caller has not learned of the next master yet
		return l.sendJSON(kindRefuse, r)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

func init() { parts.Operate = operate }

// operate implements parts.Operate.
func operate(ctx context.Context, address string, c parts.Credentials, use parts.StreamFunc) error {
	o, err := Options{Name: "the tool", Security: Security{TLS: c.TLS, Secret: c.Secret}}.withDefaults()
	if err != nil {
		return err
	}
	return (&Node{o: o}).call(ctx, address, toOperate, use)
}
