package replication

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/warmlog/warmlog/internal/node/exposure"
	"github.com/warmlog/warmlog/internal/node/secret"
)

// listen opens the replication port, unless that would admit other machines without credentials.
func (o *Options) listen() (net.Listener, error) {
	l, err := o.Network.Listen(o.Listen)
	if err != nil {
		return nil, err
	}
	if err := exposure.CheckPeers(exposure.Replication, l.Addr(), o.Secret, o.TLS, o.TrustedNetwork); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	switch {
	case len(o.Secret) > 0 && o.TrustedNetwork:
		o.Logger.Warn("this node still admits nodes without a secret: once all nodes have the same Options.Secret, " +
			"remove Options.TrustedNetwork")
	case len(o.Secret) == 0 && len(o.OtherSecrets) > 0:
		o.Logger.Warn("this node still admits nodes without a secret: once all nodes have the new one in " +
			"Options.OtherSecrets, move it to Options.Secret")
	}
	return l, nil
}

// accept serves connections until the listener is closed.
func (n *Node) accept() {
	for {
		conn, err := n.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // no file descriptor is left, or the client has closed the connection
			n.o.Logger.Warn("a connection was not accepted", "error", err)
			sleep(n.ctx, 50*time.Millisecond)
			continue
		}
		for n.connections.crowded() && n.ctx.Err() == nil {
			sleep(n.ctx, 10*time.Millisecond)
		}
		n.connections.move(conn, unidentified)
		n.done.Go(func() {
			plain := secret.WithoutTLS(conn)
			defer plain.Close()
			defer context.AfterFunc(n.ctx, func() { _ = plain.Close() })()
			err := n.serve(n.ctx, conn)
			if errors.Is(err, errWire) {
				n.counters.broken.Add(1)
			}
			if err != nil && !errors.Is(err, io.EOF) && n.ctx.Err() == nil && n.ended.isNew(err) {
				n.o.Logger.Info("connection closed", "address", conn.RemoteAddr(), "error", err)
			}
		})
	}
}

// sleep returns after a time, or when ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// tlsRecord is the first byte from a TLS client. As the first byte of a RocketMQ slave's report it would mean a log of
// more than an exabyte.
const tlsRecord = 0x16

// identifyLimit returns how long a connection can stay unidentified. RocketMQ's slaves send their first bytes after
// five to six seconds.
func (n *Node) identifyLimit() time.Duration {
	if !n.o.servesRocketMQ() {
		return n.o.DeadAfter
	}
	return max(n.o.DeadAfter, 10*time.Second)
}

// serve determines the protocol of a connection, and serves it.
func (n *Node) serve(ctx context.Context, conn net.Conn) (err error) {
	defer n.connections.remove(conn)
	var name string
	defer func() { n.observeRefusal(conn, name, err) }()
	if err := conn.SetDeadline(time.Now().Add(n.identifyLimit())); err != nil {
		return err
	}
	reject := func(format string, args ...any) error {
		n.counters.refused.Add(1)
		return fmt.Errorf("%w: "+format, append([]any{errRefused}, args...)...)
	}
	otherAccount := exposure.AdmitPeer(exposure.Replication, conn, n.o.Secret, n.o.TLS, n.o.TrustedNetwork)
	if n.o.TLS != nil {
		secure := secret.ServerTLS(conn, n.o.TLS)
		if err := secure.HandshakeContext(ctx); err != nil {
			return reject("TLS handshake: %w", err)
		}
		conn = secure
	}
	l := newLink(conn, n.o.DeadAfter)
	first, err := l.r.Peek(len(greeting))
	if err != nil {
		return err // for example of a port scan
	}
	switch {
	case errors.Is(otherAccount, exposure.ErrLeft):
		return otherAccount
	case otherAccount != nil && string(first) == greeting:
		return n.refuse(l, otherAccount)
	case otherAccount != nil: // RocketMQ's protocol cannot carry a reason
		return reject("%w", otherAccount)
	case string(first) == greeting:
		_, _ = l.r.Discard(len(greeting)) // it is buffered
		err := n.serveWarmlog(l)
		name = l.caller
		return err
	case first[0] == tlsRecord:
		return reject("the client requires TLS, and this node has no certificate")
	case first[0] >= 0x80:
		return reject("unknown protocol %x", first)
	case !n.o.servesRocketMQ():
		return reject("RocketMQ's protocol is switched off, or TLS or a secret is required: " +
			"its slaves have no credentials, and need Options.TrustedNetwork")
	}
	err = n.during(true, func(ctx context.Context) error {
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		return n.serveRocketMQ(ctx, l)
	})
	if refused := (*refusal)(nil); errors.As(err, &refused) {
		return reject("%w", refused)
	}
	return err
}
