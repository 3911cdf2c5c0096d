//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
)

// drillOvertakenConsumers lets a static master lose messages that consumers have read. They go on only when other
// messages have taken their offsets, so that no node can tell from the offsets alone what has happened.
func drillOvertakenConsumers(r *run, master, slave *machine) {
	t := r.overtakenTopic(master)
	t.putAt(master, 5)
	time.Sleep(3 * time.Second) // the slaves get the offsets
	r.weaken(r.round.began, "the master goes on alone")
	master.setPaths(memnet.Fault{Cut: memnet.Reset})
	master.goOnAlone()
	r.startClients(func() {
		h := r.pickHabits(true)
		h.isSteady, h.isNew = true, true
		t.pullersWith(fmt.Sprint("new-", len(t.readers)), h)
	})
	t.putAt(master, 3)
	time.Sleep(time.Second)
	r.round.areConsumersStopped = true // each still takes the answer to its long poll
	t.putAt(master, 8)
	time.Sleep(50 * time.Millisecond)
	next := master.loseNewest(slave)
	t.putAt(next, 20)
	if r.plan.IntN(3) == 0 {
		t.monitorAt(next)
	}
	r.round.areConsumersStopped = false
	for range 6 { // a replaced master that still runs stays ahead
		t.putAt(master, 7)
		t.putAt(next, 3)
		time.Sleep(time.Second)
	}
}

// overtakenTopic returns the topic of the drill. The first call adds it, with groups that all nodes know.
func (r *run) overtakenTopic(master *machine) (t *topic) {
	const name = "overtaken"
	if i := slices.IndexFunc(r.topics, func(t *topic) bool { return t.name == name }); i >= 0 {
		return r.topics[i]
	}
	r.startClients(func() {
		prepared := len(r.preparations)
		t = r.topic(name, 1)
		t.pullersWith("marked", r.pickHabits(true))
		t.pullersWith("unmarked", r.pickHabits(false))
		t.pullersWith("steady", habits{commitsAtMaster: true, isSteady: true})
		for _, prepare := range r.preparations[prepared:] {
			if err := master.command("a new group", prepare); err != nil {
				r.abort("available", "%s refuses a new group: %v", master.name, err)
			}
		}
	})
	return t
}

// goOnAlone lets a master accept messages without slaves.
func (m *machine) goOnAlone() {
	if m.r.acks > 0 {
		_ = m.command("LowerAcks 0", func(ctx context.Context, p *process) error { return p.LowerAcks(ctx, 0) })
	}
}

// loseNewest makes the group lose the newest messages of a master that is cut off. It returns the next master.
func (m *machine) loseNewest(slave *machine) *machine {
	r := m.r
	switch way := r.plan.IntN(2); {
	case way == 0 && r.hasFault("power-cut") && r.durability != warmlog.Flushed:
		m.cutPower()
		r.reconnect()
		m.start()
		r.await(r.running, goal{name: "leads", isUrgent: true, check: r.follows})
		return m
	case r.plan.IntN(2) == 0:
		m.crash(false)
	}
	_ = slave.promote()
	slave.goOnAlone()
	return slave
}

// putAt appends one batch at a machine, if that accepts it.
func (t *topic) putAt(m *machine, count int) {
	all, ids := make([]*message.Message, count), make([]string, count)
	for i := range all {
		all[i], ids[i] = t.message()
		all[i].Body = all[i].Body[:20] // the batch must fit into a segment
	}
	_ = m.command(fmt.Sprint("a batch of ", count), func(ctx context.Context, p *process) error {
		placed, err := p.local().Put(ctx, warmlog.PutOptions{}, all...)
		if err == nil {
			for i, result := range placed {
				t.acknowledgeAt(p, ids[i], result)
			}
		}
		return err
	})
}

// monitorAt asks a node for the offsets of the groups, which must make no stale commit count.
func (t *topic) monitorAt(m *machine) {
	for _, g := range t.readers {
		_ = m.command("a monitor asks", func(ctx context.Context, p *process) error {
			_, _, err := p.Offset(ctx, t.name, g.group, 0)
			return err
		})
	}
}

// pullDrill makes a pull in drillTopic for a consumer that needs no records.
func (p *process) pullDrill(req node.PullRequest) node.PullResult {
	var b getmessage.Batch
	defer b.Release()
	req.Topic, req.Offset, req.Stay = drillTopic, node.Committed, true
	result, err := p.Pull(p.r.ctx, req, &b)
	p.r.must(err)
	return result
}

// drillLostResults lets two consumers pull at a master that is then lost, and store their results at the next one. Each
// commit would pass messages that have no results there: the lost master had the only offset of one group, and the
// filter of the other has passed messages whose offsets others have taken.
func drillLostResults(r *run, master, slave *machine) {
	p, known := master.serving, newDrillGroup()
	unknown := known + "-unknown"
	r.must(appendDrill(r.ctx, p.Store(), 12), p.Commit(drillTopic, known, 0, 12), p.FlushOffsets(r.ctx))
	time.Sleep(2 * time.Second) // the slaves get the offset
	r.weaken(r.round.began, "the master goes on alone")
	r.round.hasLostMaster = true
	master.setPaths(memnet.Fault{Cut: memnet.Reset})
	master.goOnAlone()
	defer r.deleteDrillTopics()
	defer r.repair()
	if appendDrill(r.ctx, p.Store(), 6) != nil {
		return
	}
	r.must(p.Store().Dispatch(r.ctx), p.commitFirst(drillTopic, unknown, 3))
	first := p.pullDrill(node.PullRequest{Group: unknown, MaxMessages: 3})
	passed := p.pullDrill(node.PullRequest{Group: known, Filter: getmessage.NewTagFilter("other", true)})
	master.kill()
	if slave.promote() != nil {
		return
	}
	slave.goOnAlone()
	if p = slave.serving; appendDrill(r.ctx, p.Store(), 10) != nil {
		return
	}
	second := p.pullDrill(node.PullRequest{Group: unknown, Mark: first.Mark})
	moved := p.pullDrill(node.PullRequest{Group: known, Mark: passed.Mark})
	p.pullDrill(node.PullRequest{Group: known, Mark: moved.Mark})
	for _, c := range []warmlog.Commit{second.Commit, passed.Commit} {
		if _, err := p.local().Put(r.ctx, warmlog.PutOptions{Commit: &c}); c.From < c.To && err == nil {
			r.abort("commits-read", "%s has taken the commit of %s from %d to %d", p.name, c.Group, c.From, c.To)
		}
	}
}

// drillStaleOffset lets a consumer begin at a slave that lacks the last commit of its group. The master has trimmed
// those messages since, and must not report them as lost. The offset then gets stale by a reset.
func drillStaleOffset(r *run, master, slave *machine) {
	p, group := master.serving, newDrillGroup()
	r.must(appendDrill(r.ctx, p.Store(), 10))
	r.must(p.commitFirst(drillTopic, group, 2), p.FlushOffsets(r.ctx))
	time.Sleep(2 * time.Second) // the slaves get the offset
	slave.setPaths(memnet.Fault{Cut: memnet.Reset})
	r.must(r.atMaster(func(ctx context.Context, p *process) error {
		if p.machine != master {
			return warmlog.ErrRole
		}
		return errors.Join(p.Commit(drillTopic, group, 0, 8), p.local().Trim(ctx, drillTopic, 0, 8))
	}))
	req := node.PullRequest{Group: group, MaxMessages: 2}
	for _, at := range []*process{slave.serving, p} {
		result := at.pullDrill(req)
		if req.Mark = result.Mark; result.Lost > 0 {
			r.abort("false-loss", "%s reports the loss of %d consumed messages", at.name, result.Lost)
		}
		r.must(p.CommitMarked(drillTopic, group, 0, result.NextOffset, result.Mark))
	}
	p.checkLostReset(group, 9)
	p.checkLateCommit(group, 8, 10)
	r.repair()
	r.deleteDrillTopics()
}

// checkLostReset resets a group whose consumer has no marks. It is one message further, and misses the first answer.
func (p *process) checkLostReset(group string, offset int64) {
	var b getmessage.Batch
	defer b.Release()
	p.r.must(p.Reset(drillTopic, group, 0, offset))
	for range 2 {
		result, err := p.Pull(p.r.ctx, node.PullRequest{Topic: drillTopic, Group: group, Offset: offset + 1}, &b)
		if p.r.must(err); result.NextOffset != offset {
			p.r.abort("keeps-reset", "%s lets %s go on at %d after a reset to %d",
				p.name, group, result.NextOffset, offset)
		}
	}
}

// checkLateCommit resets a group whose consumer has no marks, and has the messages up to an end in work. It commits
// them after it has read the first one again.
func (p *process) checkLateCommit(group string, first, end int64) {
	var b getmessage.Batch
	defer b.Release()
	for _, count := range []int64{end - first, 1} {
		p.r.must(p.Reset(drillTopic, group, 0, first))
		req := node.PullRequest{Topic: drillTopic, Group: group, Offset: first, MaxMessages: int(count), Stay: true}
		_, err := p.Pull(p.r.ctx, req, &b)
		p.r.must(err)
	}
	p.r.must(p.Commit(drillTopic, group, 0, end))
	if offset, _, err := p.Offset(p.r.ctx, drillTopic, group, 0); err == nil && offset != first {
		p.r.abort("keeps-reset", "%s takes the commit of %d by %s after its reset to %d", p.name, offset, group, first)
	}
}
