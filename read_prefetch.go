package warmlog

import (
	"context"

	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/generation"
	"github.com/warmlog/warmlog/internal/files/remote"
)

// prefetch is the [remote.Prefetcher] of the store. It ignores errors, which the reader gets from its own pull.
func (s *Store) prefetch(ctx context.Context, p remote.Position) {
	if p.Offset < 0 {
		var ok bool
		if p.Offset, ok = s.prefetchFirst(ctx, p.Name); !ok {
			return
		}
	}
	s.prefetchAt(ctx, p)
}

// prefetchFirst returns where a new group will begin. If a slave has to tell that, the answer stays in the cache for
// history.History.First, which pulls without a group.
func (s *Store) prefetchFirst(ctx context.Context, name remote.Name) (first int64, ok bool) {
	q, ok := s.view.Find(name.Topic, name.QueueID)
	if !ok {
		return 0, false
	}
	if first, _, err := q.Bounds(ctx); err != nil || first == 0 {
		return 0, err == nil
	}
	name.Group = ""
	return s.prefetchAt(ctx, remote.Position{Name: name, Offset: remote.Beginning})
}

// prefetchAt makes a pull in the mode [generation.Prefetch], and returns its MinOffset.
func (s *Store) prefetchAt(ctx context.Context, p remote.Position) (first int64, ok bool) {
	req := getmessage.Request{Group: p.Group, Topic: p.Topic, QueueID: p.QueueID, Offset: p.Offset, MaxMessages: 1}
	generation.SetFetchMode(&req, generation.Prefetch)
	var b getmessage.Batch
	defer b.Release()
	_, err := s.get(ctx, &req, &b)
	return b.MinOffset, err == nil && b.Status != getmessage.OffsetFoundNull
}

// sweep requests the next messages of the other pulls from a slave, after one has waited for a round trip.
func (s *Store) sweep(reqs []getmessage.Request, missed int) {
	name := func(r *getmessage.Request) remote.Name { return remote.Name(*readerOf(r)) }
	s.fetched.Sweep(name(&reqs[0]), s.prefetch, func() (next []remote.Position) {
		for i := 1; i < len(reqs); i++ {
			r := &reqs[(missed+i)%len(reqs)]
			next = append(next, remote.Position{Name: name(r), Offset: r.Offset})
		}
		return next
	})
}
