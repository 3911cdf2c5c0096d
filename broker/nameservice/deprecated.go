package nameservice

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/warmlog/warmlog/broker/internal/peer"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/fault"
)

// Counters returns the counts of the server's connections.
//
// Deprecated: There is no successor. The server logs the connections that it refuses or closes to Options.Logger.
func (s *Server) Counters() remoting.Counters { return s.server.Counters() }

// Client registers a broker with name servers, each time that its caller asks for it. It keeps a connection with each
// of them. When that ends, the broker leaves the routes.
//
// Deprecated: Use a [Registrar], which repeats the registration and is not delayed by a silent name server.
type Client struct {
	addresses []string

	mu    sync.Mutex
	conns map[string]*remoting.Conn // by address; guarded by mu
}

// NewClient returns a client of name servers, HOST:PORT each.
//
// Deprecated: Use [NewRegistrar].
func NewClient(addresses ...string) *Client {
	return &Client{addresses: addresses, conns: map[string]*remoting.Conn{}}
}

// Register registers a broker with all name servers. The result is the answer of one that knows a master. The error has
// the reasons of those that did not answer, or refused.
//
// Deprecated: Use [NewRegistrar] and [Registrar.Update].
func (c *Client) Register(ctx context.Context, r *Registration) (got Registered, err error) {
	request := r.command()
	answers, err := askAll(c.addresses, func(address string) (*remoting.Command, error) {
		return c.call(ctx, address, request)
	})
	for _, answer := range answers {
		if master, _ := answer.Fields.Get("masterAddr"); master != "" {
			got.MasterAddress = master
			got.MasterHA, _ = answer.Fields.Get("haServerAddr")
		}
	}
	return got, err
}

// Unregister removes a broker from the routes of all name servers.
//
// Deprecated: Use [Registrar.Close].
func (c *Client) Unregister(ctx context.Context, r *Registration) error {
	request := r.command()
	request.Code = remoting.UnregisterBroker
	request.Body = nil
	_, err := askAll(c.addresses, func(address string) (*remoting.Command, error) {
		return c.call(ctx, address, request)
	})
	return err
}

// Brokers returns the addresses for clients of all brokers with a name, by id, from all name servers that answer. The
// error has the reasons of the others.
//
// Deprecated: Use [Registrar.Brokers].
func (c *Client) Brokers(ctx context.Context, name string) (addresses map[int64]string, err error) {
	answers, err := askAll(c.addresses, func(address string) (map[int64]string, error) {
		return brokers(ctx, new(peer.Dialer), address, name)
	})
	addresses = map[int64]string{}
	for _, answer := range answers {
		maps.Copy(addresses, answer)
	}
	return addresses, err
}

// Lost reports whether a connection has ended since its last registration. That name server may have restarted.
//
// Deprecated: Use a [Registrar], which then registers again.
func (c *Client) Lost() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		if hasEnded(conn) {
			return true
		}
	}
	return false
}

// Close ends the connections.
//
// Deprecated: Use [Registrar.Close].
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		_ = conn.Close() // it may have ended
	}
	clear(c.conns)
}

// call sends a request to one name server. If no answer arrives, the next call uses a new connection.
func (c *Client) call(ctx context.Context, address string, request *remoting.Command) (*remoting.Command, error) {
	conn, err := c.connect(ctx, address)
	if err != nil {
		return nil, err
	}
	answer, err := call(ctx, conn, request)
	if answer == nil {
		_ = conn.Close() // it may have ended
	}
	return answer, err
}

// connect returns the connection with a name server. It dials if there is none, or if the last one has ended.
func (c *Client) connect(ctx context.Context, address string) (*remoting.Conn, error) {
	c.mu.Lock()
	conn := c.conns[address]
	c.mu.Unlock()
	if conn != nil && !hasEnded(conn) {
		return conn, nil
	}
	dialed, err := remoting.Dial(ctx, address, remoting.Options{})
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if other := c.conns[address]; other != nil && !hasEnded(other) { // of a concurrent call
		_ = dialed.Close() // nothing was sent
		return other, nil
	}
	c.conns[address] = dialed
	return dialed, nil
}

func hasEnded(conn *remoting.Conn) bool {
	select {
	case <-conn.Done():
		return true
	default:
		return false
	}
}

// askAll asks name servers in parallel. It returns the answers, and the errors of the servers without one.
func askAll[T any](addresses []string, ask func(address string) (T, error)) (answers []T, err error) {
	var asked sync.WaitGroup
	var mu sync.Mutex
	for _, address := range addresses {
		asked.Go(func() {
			answer, failed := ask(address)
			mu.Lock()
			defer mu.Unlock()
			if failed != nil {
				err = errors.Join(err, fmt.Errorf("name server %s: %w", address, failed))
				return
			}
			answers = append(answers, answer)
		})
	}
	asked.Wait()
	return answers, err
}

// Faults returns the lasting faults with the name servers, in an internal type.
//
// Deprecated: Use Broker.Faults of package broker. The registrar also logs them.
func (r *Registrar) Faults() []fault.Fault { return privateRegistrar{r}.Faults() }

// UnregisterSlave removes a slave of this broker from the name servers that ignore its Registration.Expiry.
//
// Deprecated: There is no successor. A broker does this by itself.
func (r *Registrar) UnregisterSlave(ctx context.Context, address string) error {
	return r.unregisterSlave(ctx, address)
}
