package etcdlease

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/warmlog/warmlog/internal/base/wake"
)

// pool sends requests to the members of etcd that answer. etcd's own client takes turns among all members that accept
// connections, also those that hang or are cut off from the majority. TestFaultyMemberDelaysNoRequest fails with it.
type pool struct {
	members   []*member
	identity  *identity    // nil until all members exist
	preferred atomic.Int64 // index of the member that answered last
}

// response is an answer of etcd.
type response interface{ GetHeader() *pb.ResponseHeader }

// sender sends a request over a connection.
type sender[T response] func(context.Context, *grpc.ClientConn) (T, error)

// ask sends a request to one member. It replaces the answer of another cluster by an error. decided reports whether
// the result is one that all members would return.
func ask[T response](ctx context.Context, p *pool, member int, request sender[T]) (answer T, decided bool, err error) {
	answered := false
	err = p.members[member].call(ctx, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		answer, err = request(ctx, conn)
		var refusal error
		switch {
		case err == nil:
			refusal = p.identity.check(ctx, member, answer.GetHeader())
		case isAnswer(rpctypes.Error(err)):
			refusal = p.identity.confirm(ctx, member, conn)
		default:
			return err
		}
		answered, decided = true, refusal == nil
		return cmp.Or(refusal, err)
	})
	if !answered && ctx.Err() == nil {
		p.identity.fail(member)
	}
	return answer, decided, err
}

const (
	hedgeDelay  = 50 * time.Millisecond  // without an answer, until the next member gets a request, too
	resendDelay = 150 * time.Millisecond // the minimum of that time once all members have the request
)

// hedge sends a request to the preferred member, then to one member after another, and returns the first answer.
// Earlier copies stay open, so a slow etcd can still answer them. A member gets further copies, because it drops those
// that it has forwarded to a failed leader. hedge gives up when all members have the request and all copies have
// failed.
func hedge[T response](ctx context.Context, p *pool, request sender[T]) (T, error) {
	type result struct {
		member  int
		answer  T
		decided bool
		err     error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	send := func(member int) {
		r := result{member: member}
		r.answer, r.decided, r.err = ask(ctx, p, member, request)
		select {
		case results <- r:
		case <-ctx.Done():
		}
	}

	began, first := time.Now(), int(p.preferred.Load())
	next := time.NewTimer(0)
	defer next.Stop()
	var none T
	var reason error // of the last failure
	for sent, failed := 0, 0; ; {
		select {
		case <-ctx.Done():
			if reason != nil {
				return none, fmt.Errorf("%w, and another member has failed: %v", ctx.Err(), reason)
			}
			return none, wake.Explain(ctx.Err(), "no member answers")
		case <-next.C:
			go send((first + sent) % len(p.members))
			if sent++; sent < len(p.members) {
				next.Reset(hedgeDelay)
			} else {
				next.Reset(max(resendDelay, time.Since(began)/8))
			}
		case r := <-results:
			failed, reason = failed+1, r.err
			switch {
			case r.decided:
				p.preferred.Store(int64(r.member))
				return r.answer, r.err
			case sent < len(p.members):
				next.Reset(0)
			case failed == sent:
				return none, r.err
			}
		}
	}
}

// isAnswer reports whether an error is a decision of the majority, which all members would return. A refused login is
// none: it does not show the cluster of the member.
func isAnswer(err error) bool {
	return errors.Is(err, rpctypes.ErrLeaseNotFound) ||
		errors.Is(err, rpctypes.ErrPermissionDenied) || errors.Is(err, rpctypes.ErrNoSpace)
}

// Invoke implements [grpc.ClientConnInterface] with hedge.
func (p *pool) Invoke(ctx context.Context, method string, request, reply any, options ...grpc.CallOption) error {
	kind := reply.(proto.Message).ProtoReflect().Type()
	answer, err := hedge(ctx, p, func(ctx context.Context, conn *grpc.ClientConn) (response, error) {
		answer := kind.New().Interface().(response)
		return answer, conn.Invoke(ctx, method, request, answer, options...)
	})
	if err == nil {
		proto.Merge(reply.(proto.Message), answer.(proto.Message))
	}
	return err
}

// NewStream implements [grpc.ClientConnInterface]. A stream belongs to one member: see lessor and watcher.
func (p *pool) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.ErrUnsupported
}

// login returns when one member has accepted the password.
func (p *pool) login(ctx context.Context) error {
	for {
		_, err := hedge(ctx, p, func(context.Context, *grpc.ClientConn) (*pb.AuthenticateResponse, error) {
			return nil, nil
		})
		if !errors.Is(err, rpctypes.ErrLeaderChanged) {
			return err
		}
	}
}

func (p *pool) close() (err error) {
	if p.identity != nil {
		p.identity.close()
	}
	for _, m := range p.members {
		err = errors.Join(err, m.etcd.Close())
	}
	return err
}

// lessor renews leases through a pool.
type lessor struct {
	clientv3.Lease
	pool *pool
}

// KeepAliveOnce renews a lease. The TTL of the answer is 0 if the member does not know the lease.
func (l lessor) KeepAliveOnce(ctx context.Context, id clientv3.LeaseID) (*clientv3.LeaseKeepAliveResponse, error) {
	r, err := hedge(ctx, l.pool, func(ctx context.Context, conn *grpc.ClientConn) (*pb.LeaseKeepAliveResponse, error) {
		stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
		if err != nil {
			return nil, err
		}
		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(id)}) // Recv returns the reason of a failure
		return stream.Recv()
	})
	if err != nil {
		return nil, clientv3.ContextError(ctx, err)
	}
	return &clientv3.LeaseKeepAliveResponse{ResponseHeader: r.Header, ID: id, TTL: r.TTL}, nil
}
