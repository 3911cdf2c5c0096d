package etcdlease

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// errWatchRefused is all that etcd 3.4 reports about a watch with an expired token.
var errWatchRefused = errors.New("etcd has refused the watch")

// watcher watches at all members of a pool at once. A watch at a faulty member looks like one of keys that do not
// change, so no timeout could replace it in time.
type watcher struct {
	clientv3.Watcher
	pool *pool
}

// Watch returns a channel that receives the first events of any member. A response without events means that a watch
// has broken: etcd may have been restored, with other revisions. The watches end with ctx; the channel is not closed.
func (w watcher) Watch(ctx context.Context, key string, options ...clientv3.OpOption) clientv3.WatchChan {
	op := clientv3.OpGet(key, options...)
	create := &pb.WatchCreateRequest{Key: op.KeyBytes(), RangeEnd: op.RangeBytes(), StartRevision: op.Rev()}
	responses := make(chan clientv3.WatchResponse, len(w.pool.members))
	for i := range w.pool.members {
		go func() {
			for ; ctx.Err() == nil; pause(ctx) {
				events, err := w.firstEvents(ctx, i, create)
				if err != nil {
					continue
				}
				if len(events) > 0 {
					w.pool.preferred.Store(int64(i)) // this member works, and the caller reads next
				}
				responses <- clientv3.WatchResponse{Events: events}
				return
			}
		}()
	}
	return responses
}

// firstEvents creates a watch at a member, and returns its first events, or none if it breaks. An error means that the
// watch was not created, or that the member belongs to another cluster.
func (w watcher) firstEvents(ctx context.Context, member int,
	create *pb.WatchCreateRequest) ([]*clientv3.Event, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var stream pb.Watch_WatchClient
	_, _, err := ask(ctx, w.pool, member, func(ctx context.Context, conn *grpc.ClientConn) (*pb.WatchResponse, error) {
		var err error
		if stream, err = pb.NewWatchClient(conn).Watch(ctx); err != nil {
			return nil, err
		}
		// Recv returns the reason of a failure.
		_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
		created, err := stream.Recv()
		if created.GetCanceled() {
			return nil, errWatchRefused
		}
		return created, err
	})
	if err != nil {
		return nil, err
	}
	r, _ := stream.Recv()
	return r.GetEvents(), nil
}
