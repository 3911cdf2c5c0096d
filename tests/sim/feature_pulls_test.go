//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/node"
)

// addPulls adds consumers in other processes, which follow the advice of the nodes or stay at the master.
func addPulls(r *run) {
	t := r.topic("pulls", 2)
	t.produce(time.Second)
	r.operation(2*time.Second, func() { sendByTable(t) })
	t.pullers("remote")
	var newGroups int
	r.operation(5*time.Second, func() { // a group begins when its first offsets may not reach the slaves
		if newGroups < 2 && r.hasBadPath {
			newGroups++
			h := habits{hasMarks: true, ahead: rand.N(3), isSteady: true, isNew: true}
			r.startClients(func() { t.pullersWith(fmt.Sprint("new-", newGroups), h) })
		}
	})
	pullAny(t.withOffsets("staying", false))
}

// sendByTable appends a message at the node that a client's table selects.
func sendByTable(t *topic) {
	m, id := t.message()
	_ = newTable().Append(func(address string) error {
		return t.r.named(address).call(t.r.ctx, func(ctx context.Context, p *process) error {
			result, err := p.Append(ctx, m)
			if err == nil {
				t.acknowledgeAt(p, id, result)
			}
			return err
		})
	})
}

// seekToEnd lets a new group pull beyond the end, after a planned promotion. It must not go back to its offset.
func (t *topic) seekToEnd(ctx context.Context, p *process) error {
	b, err := t.boundsAt(p.Store(), 0)
	if err != nil || b.end == 0 {
		return err
	}
	req := node.PullRequest{Topic: t.name, Group: fmt.Sprint("seeker-", p.epoch()), Offset: math.MaxInt64}
	if err := p.commitFirst(t.name, req.Group, b.end-1); err != nil {
		return err
	}
	var batch getmessage.Batch
	defer batch.Release()
	result, err := p.Pull(ctx, req, &batch)
	if err == nil && result.NextOffset < b.end {
		t.fail("seeks-end", "%s moves a pull beyond the end %d to %d", p.name, b.end, result.NextOffset)
	}
	return errors.Join(err, p.DeleteGroup(req.Group))
}

// request returns the first pull of a consumer.
func (g *reader) request(queue int32) node.PullRequest {
	const wait = 3 * time.Second
	return node.PullRequest{
		Topic: g.name, Group: g.group, QueueID: queue, Offset: node.Committed, Wait: wait,
		MaxMessages: int(queue%2) * largePull,
	}
}

// stayingRequests returns the first pulls of a consumer of all queues that cannot change nodes.
func (g *reader) stayingRequests() (all []node.PullRequest) {
	for queue := range g.queues {
		req := g.request(queue)
		req.Stay, req.MaxMessages = true, 6
		all = append(all, req)
	}
	return all
}

// takePull notes the answer to a pull, and releases its batch.
func (g *reader) takePull(p *process, req node.PullRequest, result node.PullResult, batch *getmessage.Batch) {
	defer batch.Release()
	if p.isDead {
		return
	}
	if result.Moved {
		g.r.log("%s: %s is moved from %d to %d in %s/%d",
			p.name, g.group, req.Offset, result.NextOffset, g.name, req.QueueID)
	}
	first := place{req.QueueID, result.NextOffset - int64(len(batch.Records()))}
	if _, isPassed := g.gotAt[first]; isPassed && result.Lost == 0 && (result.Moved || req.Offset == node.Committed) {
		g.hasGoneBack = true
	}
	g.skipCorrupt(p, batch.Corrupt)
	if result.Moved {
		g.lose(p, place{req.QueueID, result.NextOffset - result.Lost}, result.Lost)
	}
	g.receive(p, batch.Records()...)
}

// pullAny adds a consumer of all queues that cannot change nodes. It asks for its offsets at each new master.
func pullAny(g *reader) {
	var batch getmessage.Batch
	var last *process
	var requests []node.PullRequest
	g.r.remote(func() error {
		return g.r.atMaster(func(ctx context.Context, p *process) error {
			if !p.Replication().IsMaster() {
				return warmlog.ErrRole
			}
			if p != last {
				requests = g.stayingRequests()
			}
			last = nil
			i, result, err := p.PullAny(ctx, requests, &batch)
			if err != nil {
				return err
			}
			g.takePull(p, requests[i], result, &batch)
			last, requests[i].Offset, requests[i].Mark = p, result.NextOffset, result.Mark
			return p.CommitMarked(g.name, g.group, int32(i), result.NextOffset, result.Mark)
		})
	})
}

// addFollows adds a program that asks for its offset, reads the store without naming its group, and commits. A commit
// that it has flushed must last.
func addFollows(r *run) {
	t := r.topic("follows", 1)
	t.produce(time.Second)
	t.follower("follower")
}

func (t *topic) follower(group string) *reader {
	g := t.withOffsets(group, false)
	t.r.embedded(func(p *process) func() error {
		return func() error {
			if err := p.Ready(p.ctx); err != nil {
				return err
			}
			asked := time.Now()
			from, _, err := p.Offset(p.ctx, t.name, group, 0)
			if err != nil {
				return err
			}
			g.continuesAt(p, place{0, from}, asked)
			return g.follow(p, from)
		}
	})
	return g
}

// follow reads and commits for some seconds, or until the node refuses a commit.
func (g *reader) follow(p *process, from int64) error {
	ctx, cancel := context.WithTimeout(p.ctx, 8*time.Second)
	defer cancel()
	epoch := p.Status().Epoch
	for item, err := range p.Store().FollowFrom(ctx, g.name, 0, warmlog.PositionAt(from)) {
		switch {
		case errors.Is(err, warmlog.ErrGone):
			g.lose(p, place{0, from}, item.Next-from)
		case errors.Is(err, warmlog.ErrCorrupt):
			g.fail("skips-corrupt", "%s lets %s skip a record that other nodes have: %v", p.name, g.group, err)
		case err != nil || !p.Replication().IsMaster():
			return err
		default:
			if from == 0 { // Follow begins at the first message that is left
				g.lose(p, place{0, 0}, item.QueueOffset())
			}
			g.receive(p, item.View)
		}
		from = item.Next
		g.r.dawdle(ctx)
		if !p.Replication().IsMaster() || p.Status().Epoch != epoch {
			return nil // a late commit would move the group back
		}
		if err := p.Commit(g.name, g.group, 0, item.Next); err != nil {
			return err
		}
		if g.isRenumbered {
			continue
		}
		p.onceSafe(epoch, func() { g.flushed(p, place{0, item.Next}) })
		if chance(8) {
			_ = p.sync(ctx)
		} else if chance(4) && p.FlushOffsets(ctx) == nil && p.isCurrentMaster() {
			g.flushedAt(p, place{0, item.Next}, p.nowSynced())
		}
	}
	return nil
}
