// Package nameservice is a name server of RocketMQ. Brokers register there, and clients ask it which brokers have a
// topic. It serves the brokers and clients of RocketMQ 4.9 and 5, and the brokers of package broker.
//
// The server keeps the routes in memory: brokers register again after its restart. It gives no route rather than a
// wrong one, because a client that gets none keeps the route that it has. Static topics are not supported.
package nameservice

import (
	"errors"
	"net"
	"sync"

	"github.com/warmlog/warmlog/broker/acl"
	"github.com/warmlog/warmlog/broker/internal/naming"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/exposure"
)

// Server is a name server for brokers and clients.
type Server struct {
	// Users limits registrations to super users, so that no other client can redirect producers. Other changes need
	// permissions. All clients may read routes. Set it before Serve. nil: each client may do everything, so on
	// Linux the server admits only the account of its process, and root.
	Users *acl.Table
	// TrustedNetwork lets the server do without Users for other machines and other accounts. Users that it has stay in
	// force. Set it before Serve.
	TrustedNetwork bool

	inner    *naming.Server
	setUsers sync.Once // a second listener is added while the first one serves
}

// NewServer returns a server. It sets o.Handler and o.Closed.
func NewServer(o remoting.Options) *Server { return &Server{inner: naming.NewServer(o)} }

// OpenConfig reads the configuration of ordered topics and the other key-value pairs from a file, if it exists, and
// saves each change there. The format is that of RocketMQ's kvConfig.json. Call it before Serve. Without it, the pairs
// last until the server is closed.
//
// The server also keeps the names of its brokers, in warmlogBrokers.json beside that file. After a restart it withholds
// routes until they have registered again: for at least a second, and for at most 10 s, or 35 s for RocketMQ's.
func (s *Server) OpenConfig(path string) error { return s.inner.OpenConfig(path) }

// Serve accepts connections until the listener or the server is closed.
//
// A listener that is neither on the loopback interface nor a Unix socket needs Users or TrustedNetwork. Without them,
// Serve closes it, and returns an error at once.
func (s *Server) Serve(l net.Listener) error {
	s.setUsers.Do(func() { s.inner.Users = s.Users })
	err := exposure.CheckClients(exposure.NameService, l.Addr(), "Server", s.inner.Users != nil, s.TrustedNetwork)
	if err != nil {
		return errors.Join(err, l.Close())
	}
	return s.inner.Serve(exposure.GuardClients(exposure.NameService, l, s.inner.Users != nil, s.TrustedNetwork))
}

// Close closes all listeners and connections.
func (s *Server) Close() { s.inner.Close() }
