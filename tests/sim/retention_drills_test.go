//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/internal/files/layout"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/node"
	"github.com/warmlog/warmlog/tests/sim/internal/simrt"
)

// These drills check that nothing is deleted before its replacement is safe. They use topics of their own, which the
// other rules do not know, and delete them afterwards.

const (
	drillTopic  = "drill"
	drillFiller = "drill-filler"
)

// newDrillGroup returns an unused name. A group of an earlier drill would have to follow the deletion of its topic.
func newDrillGroup() string { return fmt.Sprint("drill-", time.Now().UnixMilli()) }

// commitFirst gives a new group an offset in queue 0. It reads the message before that, because an earlier fail-over
// may have lost messages, after which the first commit of a group counts only as far as it has read.
func (p *process) commitFirst(topic, group string, offset int64) error {
	var b getmessage.Batch
	defer b.Release()
	req := getmessage.Request{Topic: topic, Group: group, Offset: max(offset-1, 0), MaxMessages: 1}
	if err := p.Store().Get(p.r.ctx, &req, &b); err != nil {
		return err
	}
	return p.Commit(topic, group, 0, offset)
}

func (r *run) hasPlainLogs() bool  { return !r.limits.isSet && !r.hasArchive() }
func (r *run) fillsSegments() bool { return r.hasPlainLogs() && r.segment < largeSegment }
func (r *run) showsUncopied() bool { return r.fillsSegments() && r.leadsAlone() }

// must ends the run if a step of a drill has failed in a healthy group.
func (r *run) must(errs ...error) {
	if err := errors.Join(errs...); err != nil {
		r.abort("available", "a step of the drill has failed: %v", err)
	}
}

// appendDrill appends a batch of small messages to drillTopic.
func appendDrill(ctx context.Context, s *warmlog.Store, count int) error {
	batch := make([]*message.Message, count)
	for i := range batch {
		batch[i] = &message.Message{Topic: drillTopic, Body: []byte("drill")}
	}
	_, err := s.Put(ctx, warmlog.PutOptions{}, batch...)
	return err
}

// fillSegments appends about so many segments to drillFiller.
func (r *run) fillSegments(s *warmlog.Store, count int) {
	for range 4 * count {
		_, err := s.Append(r.ctx, &message.Message{Topic: drillFiller, Body: make([]byte, r.segment/4-200)})
		r.must(err)
	}
}

func (r *run) deleteDrillTopics() {
	r.must(r.atMaster(func(ctx context.Context, p *process) error {
		return errors.Join(p.DeleteTopic(ctx, drillTopic), p.DeleteTopic(ctx, drillFiller))
	}))
	r.pauseClients() // or the log may never be synced up to its end
	r.awaitCopies()
	r.await(r.running, goal{name: "syncs", check: hasSynced})
}

// drillLostCommits kills the master just after a group has consumed a topic with a limit. The group may repeat
// messages, but it has lost none.
func drillLostCommits(r *run, master, slave *machine) {
	capped := node.Topic{MaxMessages: 10}
	p, limit := master.serving, pick(r.plan, capped, capped, node.Topic{MaxBytes: 1000})
	raises, promotes := r.plan.IntN(2) == 0, r.plan.IntN(2) == 0
	group := newDrillGroup()
	limit.Name = drillTopic
	r.must(p.CreateTopic(r.ctx, limit), appendDrill(r.ctx, p.Store(), 4))
	r.must(p.Commit(drillTopic, group, 0, 4), p.FlushOffsets(r.ctx))
	r.awaitCopies()
	consume := func() error {
		s := p.Store()
		return errors.Join(appendDrill(r.ctx, s, 16), s.Dispatch(r.ctx), p.Commit(drillTopic, group, 0, 20))
	}
	if raises { // a change begins by saving the offsets, so only later commits are at risk
		r.must(p.ChangeTopic(r.ctx, drillTopic, func(t *node.Topic) error {
			t.MaxMessages *= 2
			return consume()
		}))
	} else {
		r.must(consume())
	}
	time.Sleep(20 * time.Millisecond) // the slaves copy the log sooner than the offsets
	r.round.hasLostMaster = true
	r.weakenWithoutAcks()
	master.kill()
	if promotes && !r.hasLease() {
		_ = slave.promote() // else the master returns
	}
	r.repair()
	time.Sleep(3 * time.Second) // for a check of retention
	r.must(r.atMaster(func(ctx context.Context, p *process) error {
		if !p.isCurrentMaster() {
			return warmlog.ErrRole
		}
		var b getmessage.Batch
		defer b.Release()
		result, err := p.Pull(ctx, node.PullRequest{Topic: drillTopic, Group: group, Offset: node.Committed}, &b)
		if result.Lost > 0 {
			r.abort("false-loss", "%s reports the loss of %d messages that the group has consumed", p.name, result.Lost)
		}
		return err
	}))
	r.deleteDrillTopics()
}

// drillWithoutNode gives the files of a killed master to a program with a small log. In a group the other nodes
// would make up for what that program loses, so a node alone then opens them.
func drillWithoutNode(r *run, master, _ *machine) {
	p, dir, group := master.serving, filepath.Join(os.TempDir(), "without-node"), newDrillGroup()
	r.must(p.CreateTopic(r.ctx, node.Topic{Name: drillTopic}), appendDrill(r.ctx, p.Store(), 10))
	r.must(p.commitFirst(drillTopic, group, 7), p.FlushOffsets(r.ctx))
	simrt.Atomically(func() { check(os.CopyFS(dir, os.DirFS(master.dir))) })
	defer os.RemoveAll(dir)
	r.deleteDrillTopics()
	check(os.Remove(layout.Store(dir).Replication()))

	o, want := master.storeOptions(), int64(7)
	o.Logger, o.Retention.MaxBytes = p.logger(), r.segment
	s, closeStore := r.openUnsaved(dir, o)
	if r.plan.IntN(2) == 0 {
		r.must(s.DeleteTopic(r.ctx, drillTopic))
		want = 0
	}
	r.fillSegments(s, 3)
	r.must(appendDrill(r.ctx, s, 10))
	_, err := s.Retain(r.ctx)
	r.must(err, closeStore())

	alone, err := node.Open(r.ctx, dir, node.Options{Store: master.storeOptions(), Logger: p.logger()})
	r.must(err)
	r.must(alone.Ready(r.ctx))
	offset, _, err := alone.Offset(r.ctx, drillTopic, group, 0)
	if r.must(err, alone.Close()); offset != want {
		r.abort("keeps-state", "after a store without its node, the group is at %d instead of %d", offset, want)
	}
}

// openUnsaved opens a store whose offsets are not saved: it has no node, or one that cannot write its files.
func (r *run) openUnsaved(dir string, o warmlog.Options) (_ *warmlog.Store, closeStore func() error) {
	if r.plan.IntN(3) > 0 {
		s, err := warmlog.Open(dir, o)
		r.must(err)
		return s, s.Close
	}
	config := layout.Store(dir).Config()
	check(os.MkdirAll(config, 0o700))
	o.Events.Locked = func() error { // after the files were loaded
		return errors.Join(os.Rename(config, config+".away"), os.WriteFile(config, nil, 0o600))
	}
	n, err := node.Open(r.ctx, dir, node.Options{Store: o, Logger: o.Logger})
	r.must(err)
	r.must(n.Ready(r.ctx))
	return n.Store(), func() error {
		_ = n.Close() // it cannot save
		return errors.Join(os.Remove(config), os.Rename(config+".away", config))
	}
}

// drillUncopiedWork lets the segment of a timer expire while a slave is down. Each other node must keep it, because
// that slave may be promoted without the copy. MaxBytes must delete it all the same, and so must an hour.
func drillUncopiedWork(r *run, master, slave *machine) {
	const age = window + 5*time.Second
	time.Sleep(r.deadAfter) // the master tells the slaves of each other
	r.pauseClients()
	r.await(r.onlyLeader, r.goals...)
	r.await(r.onlyLeader, goal{name: "trims", check: r.trimQueues})
	p := master.serving
	id, timer, err := p.scheduler.Append(r.ctx, &message.Message{Topic: drillTopic}, p.Store().Now().Add(2*time.Hour))
	r.must(err)
	r.awaitCopies()
	slave.stop()
	limit := func(p *process, maxAge time.Duration, maxBytes int64) (begin int64) {
		limits := p.Store().Retention()
		limits.MaxAge, limits.MaxBytes = maxAge, maxBytes
		r.must(p.Store().SetRetention(limits))
		_, _ = p.Store().Retain(p.ctx) // the goals report a failure
		return p.Store().Stats().Min
	}
	r.fillSegments(p.Store(), 1)
	time.Sleep(age + time.Second)
	for _, p := range append(r.onlyLeader(), r.running()...) {
		if begin := limit(p, age, 0); begin > timer.PhysicalOffset {
			r.abort("keeps-work", "%s has deleted a timer whose copy %s lacks", p.name, slave.name)
		}
	}
	if r.plan.IntN(8) > 0 {
		r.fillSegments(p.Store(), 4)
		if begin := limit(p, age, r.segment); begin <= timer.PhysicalOffset && !r.hasWrongClocks() {
			r.abort("frees", "%s exceeds MaxBytes for %s: %v", p.name, slave.name, p.Store().Stats().Conditions)
		}
	} else { // it takes long to simulate
		master.stop() // it would forget the slave
		r.note("an hour passes")
		time.Sleep(time.Hour + time.Minute)
		p = r.running()[0]
		if all := fmt.Sprint(p.Store().Stats().Conditions); strings.Contains(all, "whose copies a slave lacks") {
			r.abort("frees", "%s still waits for %s: %s", p.name, slave.name, all)
		}
	}
	for _, p := range r.running() {
		limit(p, 0, 0)
	}
	r.repair()
	r.must(r.leader().scheduler.Cancel(r.ctx, id))
	r.deleteDrillTopics()
}
