package etcdlease

import (
	"context"
	"errors"
	"fmt"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// identity decides which cluster of etcd is the right one if the endpoints belong to several. A member that comes back
// with an empty disk and without its peers is a cluster of its own, and would report that the lease is lost.
//
// Each answer has the ID of its cluster. The right cluster is the one that most endpoints belong to. An endpoint that
// does not answer counts as it did last, so an outage changes nothing, while an etcd that was replaced at the same
// addresses takes over. Among equals, the cluster with the keys of the lease is the right one.
type identity struct {
	members []*member
	probe   *pb.RangeRequest // counts the keys of the lease, without a majority

	ctx     context.Context // of surveys; ends with close
	cancel  context.CancelFunc
	surveys sync.WaitGroup

	mu      sync.Mutex    // guards the following fields
	chosen  uint64        // 0: none yet
	votes   []vote        // by member
	changed bool          // a vote has changed since the last survey began
	done    chan struct{} // closed at the end of the running survey; nil: none runs
}

// vote is what is known about the cluster of a member.
type vote struct {
	cluster uint64 // of its last answer; 0: it has never answered
	answers bool   // its last request has not failed
}

// finding is the answer of a member in a survey.
type finding struct {
	member  int
	cluster uint64 // 0: no answer
	hasKeys bool
}

var errUndecided = errors.New("too few endpoints answer to tell which cluster of etcd is the right one")

func newIdentity(members []*member, probe *pb.RangeRequest) *identity {
	id := &identity{members: members, probe: probe, votes: make([]vote, len(members))}
	id.ctx, id.cancel = context.WithCancel(context.Background())
	return id
}

func (id *identity) close() {
	id.mu.Lock()
	id.cancel()
	id.mu.Unlock()
	id.surveys.Wait()
}

// check returns an error unless the answer of a member with a header comes from the right cluster.
func (id *identity) check(ctx context.Context, member int, header *pb.ResponseHeader) error {
	if len(id.members) == 1 {
		return nil
	}
	cluster := header.GetClusterId()
	if cluster == 0 { // a proxy may send no ID
		return nil
	}
	if done := id.record(member, cluster); done != nil {
		select {
		case <-done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	id.mu.Lock()
	defer id.mu.Unlock()
	switch id.chosen {
	case cluster:
		return nil
	case 0:
		return errUndecided
	}
	return id.strayError(member)
}

// confirm is check for an error, which has no header. It sends the member the probe.
func (id *identity) confirm(ctx context.Context, member int, conn *grpc.ClientConn) error {
	if len(id.members) == 1 {
		return nil
	}
	r, err := pb.NewKVClient(conn).Range(ctx, id.probe)
	if err != nil {
		return err
	}
	return id.check(ctx, member, r.Header)
}

// record notes the cluster of a member. If the choice may have to change, it returns the end of a survey.
func (id *identity) record(member int, cluster uint64) <-chan struct{} {
	id.mu.Lock()
	defer id.mu.Unlock()
	former := id.votes[member].cluster
	id.votes[member] = vote{cluster, true}
	if cluster == id.chosen {
		return nil
	}
	id.changed = id.changed || cluster != former || id.chosen == 0
	if id.changed && id.done == nil && id.ctx.Err() == nil {
		id.changed, id.done = false, make(chan struct{})
		id.surveys.Go(id.survey)
	}
	return id.done
}

// fail notes that a member does not answer.
func (id *identity) fail(member int) {
	id.mu.Lock()
	defer id.mu.Unlock()
	id.votes[member].answers = false
}

// survey asks all members, and chooses the cluster. It waits for slow ones only while no cluster has a majority.
func (id *identity) survey() {
	ctx, cancel := context.WithTimeout(id.ctx, dialTimeout)
	defer cancel()
	results := make(chan finding, len(id.members))
	for i := range id.members {
		id.surveys.Go(func() { results <- id.ask(ctx, i) })
	}
	var found []finding
	counts := map[uint64]int{}
	for range id.members {
		if f := <-results; f.cluster != 0 {
			found = append(found, f)
			if counts[f.cluster]++; 2*counts[f.cluster] > len(id.members) {
				break
			}
		}
	}
	absent := 0
	for _, m := range id.members {
		if m.unreachable.Load() {
			absent++
		}
	}

	id.mu.Lock()
	defer id.mu.Unlock()
	for _, f := range found {
		id.votes[f.member] = vote{f.cluster, true}
	}
	id.chosen = choose(id.chosen, id.votes, found, len(found)+absent >= len(id.members))
	close(id.done)
	id.done = nil
}

func (id *identity) ask(ctx context.Context, member int) finding {
	var r *pb.RangeResponse
	_ = id.members[member].call(ctx, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		r, err = pb.NewKVClient(conn).Range(ctx, id.probe)
		return err
	}) // after an error, r is nil
	return finding{member, r.GetHeader().GetClusterId(), r.GetCount() > 0}
}

// choose returns the right cluster after a survey, or 0. complete is set if each member that accepts connections has
// answered.
func choose(chosen uint64, votes []vote, found []finding, complete bool) uint64 {
	counts := map[uint64]int{}
	for _, v := range votes {
		if v.cluster != 0 {
			counts[v.cluster]++
		}
	}
	hasKeys := map[uint64]bool{} // of the clusters that have answered
	for _, f := range found {
		hasKeys[f.cluster] = hasKeys[f.cluster] || f.hasKeys
	}
	for _, f := range found {
		n := counts[f.cluster]
		keeps, answered := hasKeys[chosen]
		switch {
		case !f.hasKeys && !complete && 2*n <= len(votes): // a slow member may have the keys
		case n > counts[chosen], n == counts[chosen] && f.hasKeys && answered && !keeps:
			chosen = f.cluster
		}
	}
	return chosen
}

// strays returns an error that names each member that answers for another cluster, or nil.
func (id *identity) strays() (err error) {
	id.mu.Lock()
	defer id.mu.Unlock()
	for member, v := range id.votes {
		if v.answers && id.chosen != 0 && v.cluster != id.chosen {
			err = errors.Join(err, id.strayError(member))
		}
	}
	return err
}

// strayError describes a member of another cluster. The caller holds mu.
func (id *identity) strayError(member int) error {
	return fmt.Errorf("the member at %s belongs to the etcd cluster %x instead of %x, and its answers are ignored: "+
		"let it join that cluster, or name only the members of one cluster as endpoints",
		id.members[member].endpoint, id.votes[member].cluster, id.chosen)
}
