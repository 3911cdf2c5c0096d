package etcdlease

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/warmlog/warmlog/replication"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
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
	clientv3.KV
	clientv3.Lease
	clientv3.Watcher
	pool  *pool
	name  string // for errors
	ttl   time.Duration
	limit time.Duration // of a request with its repetitions
}

const (
	retryPause = 100 * time.Millisecond
	minTimeout = 5 * time.Second // outlasts an election in etcd
)

func newClient(o *Options) (*client, error) {
	c := &client{pool: new(pool), name: "etcd at " + strings.Join(o.Endpoints, ","), ttl: o.TTL}
	c.limit = max(o.TTL, minTimeout)
	if err := c.connect(o); err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("%s: %w", c.name, err)
	}
	return c, nil
}

func (c *client) connect(o *Options) error {
	for _, endpoint := range o.Endpoints {
		m, err := newMember(endpoint, o)
		if err != nil {
			return err
		}
		c.pool.members = append(c.pool.members, m)
	}
	keys := clientv3.OpGet(o.prefix(), clientv3.WithPrefix())
	c.pool.identity = newIdentity(c.pool.members,
		&pb.RangeRequest{Key: keys.KeyBytes(), RangeEnd: keys.RangeBytes(), Serializable: true, CountOnly: true})
	c.KV = clientv3.NewKVFromKVClient(pb.NewKVClient(c.pool), nil)
	c.Lease = lessor{clientv3.NewLeaseFromLeaseClient(pb.NewLeaseClient(c.pool), nil, o.TTL), c.pool}
	c.Watcher = watcher{c.pool.members[0].etcd.Watcher, c.pool}
	ctx, cancel := context.WithTimeout(context.Background(), max(o.TTL/2, minTimeout))
	defer cancel()
	return c.pool.login(ctx)
}

// Close closes all connections.
func (c *client) Close() error { return c.pool.close() }

// do repeats a request until etcd has answered it, for at most c.limit. An answer is success or an error of package
// replication. All requests can be repeated, also if an earlier one took effect and its answer was lost. A
// member that has no leader refuses them at once.
func (c *client) do(ctx context.Context, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(ctx), c.limit)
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
			for _, m := range c.pool.members {
				m.reset()
			}
		}
		if end, _ := ctx.Deadline(); reason == nil || time.Now().Before(end) { // else the attempt was cut short
			reason = err
		}
		if pause(ctx); ctx.Err() != nil {
			if !errors.Is(reason, ctx.Err()) {
				reason = fmt.Errorf("%w (%w)", reason, ctx.Err())
			}
			return fmt.Errorf("%s: %w", c.name, reason)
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
