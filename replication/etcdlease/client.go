package etcdlease

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/warmlog/warmlog/replication"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// ParseURL returns the endpoints of a URL like etcd://HOST:PORT,HOST:PORT.
func ParseURL(url string) ([]string, error) {
	list, ok := strings.CutPrefix(url, "etcd://")
	if !ok {
		return nil, fmt.Errorf("%q does not begin with etcd://", url)
	}
	endpoints := strings.Split(strings.TrimSuffix(list, "/"), ",")
	for _, e := range endpoints {
		if host, port, err := net.SplitHostPort(e); err != nil || host == "" || port == "" {
			return nil, fmt.Errorf("%q in %q is not HOST:PORT", e, url)
		}
	}
	return endpoints, nil
}

// client repeats requests that etcd has not answered.
type client struct {
	*clientv3.Client
	// login requests tokens; nil without a user. Client would send its old token with that request. etcd 3.4 refuses
	// the request then, if the token has expired or was lost in a restart, and Client repeats it without end.
	login *clientv3.Client
	ttl   time.Duration

	mu    sync.Mutex
	conns map[*conn]struct{} // open connections; guarded by mu
}

const (
	retryPause  = 100 * time.Millisecond
	dialTimeout = 2 * time.Second
)

func newClient(o *Options) (*client, error) {
	c := &client{ttl: o.TTL, conns: map[*conn]struct{}{}}
	config := clientv3.Config{
		Endpoints: o.Endpoints, TLS: o.TLS,
		DialTimeout:     o.TTL / 2,    // of the authentication
		Logger:          zap.NewNop(), // errors are returned
		MaxUnaryRetries: 1,            // do repeats requests
		DialOptions: []grpc.DialOption{
			grpc.WithContextDialer(c.dial),
			// By default the client waits for up to two minutes before it connects again.
			grpc.WithConnectParams(grpc.ConnectParams{MinConnectTimeout: dialTimeout,
				Backoff: backoff.Config{BaseDelay: retryPause, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}}),
			grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
				if method == etcdserverpb.Auth_Authenticate_FullMethodName {
					cc = c.login.ActiveConnection()
				}
				// Without a connection a request fails at once, and the error has the reason.
				return invoke(ctx, method, req, reply, cc, append(opts, grpc.WaitForReady(false))...)
			}),
		},
	}
	if err := c.connect(config, o.Username, o.Password); err != nil {
		return nil, fmt.Errorf("etcd at %s: %w", strings.Join(o.Endpoints, ","), err)
	}
	return c, nil
}

// connect creates the clients from a configuration without a user.
func (c *client) connect(config clientv3.Config, user, password string) (err error) {
	if user != "" {
		if c.login, err = clientv3.New(config); err != nil {
			return err
		}
	}
	config.Username, config.Password = user, password
	c.Client, err = clientv3.New(config)
	if err != nil && c.login != nil {
		_ = c.login.Close()
	}
	return err
}

// Close closes all connections.
func (c *client) Close() error {
	if c.login != nil {
		defer c.login.Close()
	}
	return c.Client.Close()
}

// do repeats a request until etcd has answered it, for at most a TTL. An answer is success or an error of package
// replication. All requests can be repeated, also if an earlier one took effect and its answer was lost.
func (c *client) do(ctx context.Context, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.ttl)
	defer cancel()
	var reason error
	for {
		attempt, cancel := context.WithTimeout(ctx, max(c.ttl/4, time.Second))
		err := request(attempt)
		late := errors.Is(attempt.Err(), context.DeadlineExceeded)
		cancel()
		if err == nil || errors.Is(err, replication.ErrLeaseLost) || errors.Is(err, replication.ErrLeaseTaken) {
			return err
		}
		if late {
			c.disconnect()
		}
		if end, _ := ctx.Deadline(); reason == nil || time.Now().Before(end) { // else the attempt was cut short
			reason = err
		}
		if pause(ctx); ctx.Err() != nil {
			if !errors.Is(reason, ctx.Err()) {
				reason = fmt.Errorf("%w (%w)", reason, ctx.Err())
			}
			return fmt.Errorf("etcd at %s: %w", strings.Join(c.Endpoints(), ","), reason)
		}
	}
}

// pause waits before a request is repeated.
func pause(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(retryPause):
	}
}

// conn is a connection to etcd.
type conn struct {
	net.Conn
	client *client
}

func (c *client) dial(ctx context.Context, address string) (net.Conn, error) {
	n, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	opened := &conn{n, c}
	c.conns[opened] = struct{}{}
	return opened, nil
}

func (c *conn) Close() error {
	c.client.mu.Lock()
	delete(c.client.conns, c)
	c.client.mu.Unlock()
	return c.Conn.Close()
}

// disconnect closes all connections, so that the next request has new ones. A connection can be dead without an error,
// for example behind a proxy. The pings of gRPC are too slow: it sends none in the first ten seconds.
func (c *client) disconnect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for n := range c.conns {
		_ = n.Conn.Close()
	}
}
