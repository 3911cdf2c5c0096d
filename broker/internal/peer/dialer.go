// Package peer opens the connections of a broker to name servers and other brokers.
//
// Invariant: a broker that requires TLS sends nothing without it. So it cannot reach a RocketMQ server that has
// tls.server.mode=disabled. Any other broker sends its first request in plain text, and uses TLS only if the peer
// refuses that.
package peer

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"

	"github.com/warmlog/warmlog/broker/remoting"
)

// Dialer opens connections. All methods may be called concurrently.
type Dialer struct {
	Credentials remoting.Credentials
	// TLS is used for all connections. nil: only the peers that require TLS get it, and are not verified.
	TLS *tls.Config

	secure sync.Map // has the addresses that have refused a plain connection, and accepted TLS since
}

// Open connects to a peer, sends a first request, and returns its answer. The request may be sent twice: only its
// result shows whether the peer requires TLS.
func (d *Dialer) Open(
	ctx context.Context, address string, first *remoting.Command,
) (*remoting.Conn, *remoting.Command, error) {
	if _, known := d.secure.Load(address); !known && d.TLS == nil {
		conn, answer, err := d.open(ctx, address, first, nil)
		if !errors.Is(err, remoting.ErrPlain) && !errors.Is(err, remoting.ErrClosed) { // RocketMQ gives no reason
			return conn, answer, err
		}
	}
	conn, answer, err := d.open(ctx, address, first, cmp.Or(d.TLS, &tls.Config{InsecureSkipVerify: true}))
	if err != nil {
		d.secure.Delete(address)
		return nil, nil, fmt.Errorf("with TLS: %w", err)
	}
	d.secure.Store(address, true)
	return conn, answer, nil
}

func (d *Dialer) open(
	ctx context.Context, address string, first *remoting.Command, config *tls.Config,
) (*remoting.Conn, *remoting.Command, error) {
	conn, err := remoting.Dial(ctx, address, remoting.Options{Credentials: d.Credentials, TLS: config})
	if err != nil {
		return nil, nil, err
	}
	answer, err := conn.Call(ctx, first)
	if err == nil && answer.Code == remoting.NoPermission && answer.Remark == remoting.ErrPlain.Error() {
		err = remoting.ErrPlain
	}
	if err != nil {
		_ = conn.Close() // cannot fail
		return nil, nil, err
	}
	return conn, answer, nil
}
