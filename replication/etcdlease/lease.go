package etcdlease

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/replication"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Options configure a [Lease].
type Options struct {
	Endpoints []string // HOST:PORT of all of etcd's members; see [ParseURL]
	Cluster   string   // as in [replication.Options]; the keys begin with /warmlog/CLUSTER/

	// TTL is the time until another node can lead after the leader has failed, in whole seconds; 0: 2 s. etcd extends
	// it to 1.5 of its election timeouts if it is shorter.
	TTL time.Duration

	TLS *tls.Config // nil: no TLS
	// Username and Password are for an etcd with authentication, which must then be reachable during Open. etcd
	// gets the password itself, so set TLS unless it runs on the same machine.
	Username, Password string
}

func (o *Options) prefix() string { return "/warmlog/" + o.Cluster + "/" }

const (
	minTTL     = 2 * time.Second // the shortest lease that etcd grants with its default election timeout
	defaultTTL = minTTL
)

// Lease elects the leader of one cluster.
type Lease struct {
	client *client
	prefix string // of the keys
	ttl    time.Duration
	tls    *tls.Config

	abandoned sync.WaitGroup      // releases of terms that Acquire has not returned
	closing   context.Context     // ends them
	cancel    *context.CancelFunc // of closing; the pointer keeps the struct comparable

	mu       sync.Mutex
	revision int64 // of keys, as Watch returns it; guarded by mu
	keys     keys  // as read last; guarded by mu
	closed   bool  // guarded by mu
}

var _ replication.Lease = (*Lease)(nil)

// Open returns a Lease. Its methods repeat a request until etcd has answered, for a TTL at most, or for 5 s if that is
// longer.
func Open(o Options) (*Lease, error) {
	o.TTL = cmp.Or(o.TTL, defaultTTL)
	switch {
	case len(o.Endpoints) == 0:
		return nil, errors.New("Options.Endpoints is empty")
	case o.Cluster == "":
		return nil, errors.New("Options.Cluster is empty")
	case o.TTL < minTTL || o.TTL%time.Second != 0:
		return nil, fmt.Errorf("Options.TTL is %v, must be whole seconds, at least %v", o.TTL, minTTL)
	}
	c, err := newClient(&o)
	if err != nil {
		return nil, err
	}
	l := &Lease{client: c, prefix: o.prefix(), ttl: o.TTL, tls: o.TLS}
	closing, cancel := context.WithCancel(context.Background())
	l.closing, l.cancel = closing, &cancel
	return l, nil
}

// Close closes the connections to etcd. It does not end a term; see [Lease.Release]. After a failed Acquire it waits up
// to a second for the removal of the leader key.
func (l *Lease) Close() error {
	defer time.AfterFunc(time.Second, *l.cancel).Stop()
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.abandoned.Wait()
	(*l.cancel)()
	return l.client.Close()
}

// Fault returns an error that names each endpoint which answers for another cluster of etcd, or nil. The Lease ignores
// these answers. Fault does not wait: it returns what the last requests and watches have found.
func (l *Lease) Fault() error { return l.client.pool.identity.strays() }

// TLSConfig returns Options.TLS. A node reports the expiry of its certificate.
func (l *Lease) TLSConfig() *tls.Config { return l.tls }

func (l *Lease) leaderKey() string { return l.prefix + "leader" }
func (l *Lease) stateKey() string  { return l.prefix + "state" }

// Watch implements [replication.Lease].
func (l *Lease) Watch(ctx context.Context, after int64) (replication.Cluster, error) {
	for {
		c, next, err := l.read(ctx)
		if err != nil || c.Revision != after {
			return c, err
		}
		if l.awaitEvent(ctx, next); ctx.Err() != nil {
			return replication.Cluster{}, fmt.Errorf("%s: %w", l.client.name, ctx.Err())
		}
	}
}

// read returns the state of the cluster, and the revision of etcd that follows it.
func (l *Lease) read(ctx context.Context) (c replication.Cluster, next int64, err error) {
	for c.Revision == 0 {
		before, _ := l.lastRead()
		var r *clientv3.GetResponse
		err = l.client.do(ctx, func(ctx context.Context) (err error) {
			r, err = l.client.Get(ctx, l.prefix, clientv3.WithPrefix())
			return err
		})
		if err != nil {
			return replication.Cluster{}, 0, err
		}
		k := l.keysOf(r)
		if c, err = k.parse(l.prefix); err != nil {
			return c, 0, err
		}
		c.Revision, next = l.remember(k, before), r.Header.Revision+1
	}
	return c, next, nil
}

func (l *Lease) keysOf(r *clientv3.GetResponse) (k keys) {
	for _, kv := range r.Kvs {
		switch string(kv.Key) {
		case l.leaderKey():
			k.leader = entry{string(kv.Value), kv.ModRevision}
		case l.stateKey():
			k.state = entry{string(kv.Value), kv.ModRevision}
		}
	}
	return k
}

// lastRead returns the newest keys that were read, and their revision.
func (l *Lease) lastRead() (int64, keys) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.revision, l.keys
}

// remember stores the keys of a read that began at the revision before, and returns their revision. It returns 0 if a
// concurrent read has stored other keys, which may be newer. The revisions of etcd itself cannot order the two: they go
// back when etcd is restored or loses its data.
func (l *Lease) remember(k keys, before int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.revision == 0 || k != l.keys {
		if l.revision != before {
			return 0
		}
		l.revision++
		l.keys = k
	}
	return l.revision
}

// awaitEvent returns when a key has changed at or after a revision of etcd. It also returns after half a TTL, because a
// watch can fail without an error (https://github.com/etcd-io/etcd/issues/8980).
func (l *Lease) awaitEvent(ctx context.Context, revision int64) {
	ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(ctx), l.ttl/2)
	defer cancel()
	select {
	case r := <-l.client.Watch(ctx, l.prefix, clientv3.WithPrefix(), clientv3.WithRev(revision)):
		if len(r.Events) == 0 { // the watch has failed
			pause(ctx)
		}
	case <-ctx.Done():
	}
}

// Acquire implements [replication.Lease].
func (l *Lease) Acquire(ctx context.Context, c replication.Candidate) (replication.Term, error) {
	revision, seen := l.lastRead()
	cluster, err := seen.parse(l.prefix)
	switch {
	case err != nil:
		return replication.Term{}, err
	case c.Revision != revision, cluster.Leader != nil && *cluster.Leader != c.Member:
		return replication.Term{}, replication.ErrLeaseTaken
	case c.Replace:
		cluster.InSync = []replication.Member{c.Member}
	case !slices.ContainsFunc(cluster.InSync, func(m replication.Member) bool { return m.ID == c.ID }):
		return replication.Term{}, replication.ErrNotInSync
	}
	epoch := max(cluster.Epoch, c.Epoch) + 1
	if epoch <= 0 || epoch > maxEpoch {
		return replication.Term{}, fmt.Errorf("the node has epoch %d, and the cluster %d: the maximum is %d", c.Epoch, cluster.Epoch, maxEpoch)
	}

	asked := time.Now()
	var granted *clientv3.LeaseGrantResponse
	err = l.client.do(ctx, func(ctx context.Context) (err error) {
		granted, err = l.client.Grant(ctx, int64(l.ttl/time.Second))
		return err
	})
	if err != nil {
		return replication.Term{}, err
	}
	err = l.client.do(ctx, func(ctx context.Context) error {
		r, err := l.client.Txn(ctx).
			If(append(seen.leader.unchanged(l.leaderKey()), seen.state.unchanged(l.stateKey())...)...).
			Then(clientv3.OpPut(l.leaderKey(), encode(c.Member), clientv3.WithLease(granted.ID)),
				clientv3.OpPut(l.stateKey(), encode(state{epoch, cluster.InSync}))).
			Else(clientv3.OpGet(l.leaderKey())).
			Commit()
		if errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return fmt.Errorf("%w: it expired during the request", replication.ErrLeaseTaken)
		}
		if err != nil || r.Succeeded {
			return err
		}
		// The transaction may be a repeated one, whose first answer was lost.
		if kvs := r.Responses[0].GetResponseRange().Kvs; len(kvs) == 0 || kvs[0].Lease != int64(granted.ID) {
			return replication.ErrLeaseTaken
		}
		return nil
	})
	t := replication.Term{Epoch: epoch, Until: until(asked, granted.TTL), Key: int64(granted.ID)}
	if err != nil {
		if !errors.Is(err, replication.ErrLeaseTaken) {
			l.abandon(t)
		}
		return replication.Term{}, err
	}
	return t, nil
}

// abandon releases a term in the background. Its transaction may have taken effect, or may still do so. The leader key
// would then name a node that does not lead, for a whole TTL.
func (l *Lease) abandon(t replication.Term) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.abandoned.Go(func() { _ = l.Release(l.closing, t) }) // after a failure the lease expires
	}
}

// until returns the end of a term of a number of seconds. The clock of etcd may be faster than ours.
func until(asked time.Time, seconds int64) time.Time {
	ttl := time.Duration(seconds) * time.Second
	return asked.Add(ttl - ttl/20)
}

// Renew implements [replication.Lease].
func (l *Lease) Renew(ctx context.Context, t replication.Term) (replication.Term, error) {
	err := l.client.do(ctx, func(ctx context.Context) error {
		asked := time.Now()
		kept, err := l.client.KeepAliveOnce(ctx, clientv3.LeaseID(t.Key))
		if err != nil {
			return err
		}
		r, err := l.client.Get(ctx, l.leaderKey())
		if err != nil {
			return err
		}
		if len(r.Kvs) == 0 || r.Kvs[0].Lease != t.Key {
			return replication.ErrLeaseLost
		}
		// A former leader of etcd may renew leases that have expired (https://github.com/etcd-io/etcd/issues/15247),
		// and does not know newer ones. It cannot answer the second request, which needs a majority.
		if kept.RaftTerm != r.Header.RaftTerm || kept.TTL <= 0 {
			return errors.New("etcd elected another leader during the renewal")
		}
		t.Until = until(asked, kept.TTL)
		return nil
	})
	return t, err
}

// SetInSync implements [replication.Lease].
func (l *Lease) SetInSync(ctx context.Context, t replication.Term, nodes []replication.Member) error {
	value := encode(state{t.Epoch, nodes})
	if _, err := parseState(value); err != nil {
		return err
	}
	return l.client.do(ctx, func(ctx context.Context) error {
		old, err := l.client.Get(ctx, l.stateKey(), clientv3.WithKeysOnly())
		if err != nil {
			return err
		}
		if len(old.Kvs) == 0 {
			return replication.ErrLeaseLost // etcd has lost its data
		}
		// The revision keeps an earlier request, of which the answer was lost, from undoing this one. Therefore an equal
		// set is written, too.
		r, err := l.client.Txn(ctx).
			If(clientv3.Compare(clientv3.LeaseValue(l.leaderKey()), "=", t.Key),
				clientv3.Compare(clientv3.ModRevision(l.stateKey()), "=", old.Kvs[0].ModRevision)).
			Then(clientv3.OpPut(l.stateKey(), value)).
			Else(clientv3.OpGet(l.leaderKey()), clientv3.OpGet(l.stateKey())).
			Commit()
		if err != nil || r.Succeeded {
			return err
		}
		if kvs := r.Responses[0].GetResponseRange().Kvs; len(kvs) == 0 || kvs[0].Lease != t.Key {
			return replication.ErrLeaseLost
		}
		if kvs := r.Responses[1].GetResponseRange().Kvs; len(kvs) > 0 && string(kvs[0].Value) == value {
			return nil // a copy of this request, sent to another member, has changed the revision
		}
		return errors.New("another request changed the state")
	})
}

// Release implements [replication.Lease].
func (l *Lease) Release(ctx context.Context, t replication.Term) error {
	return l.client.do(ctx, func(ctx context.Context) error {
		_, err := l.client.Revoke(ctx, clientv3.LeaseID(t.Key))
		if errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return nil
		}
		return err
	})
}
