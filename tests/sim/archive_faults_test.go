//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/files/archived"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/message"
)

func (r *run) hasArchive() bool { return r.archive != nil }

// hasSmallArchive reports whether the run has an archive, and segments of which a disk takes many. A few floods of
// large ones fill the disk of a node without a limit.
func (r *run) hasSmallArchive() bool { return r.hasArchive() && r.segment < largeSegment }

// spoilBucket spoils the path from one machine to the bucket, or from all.
func (m *machine) spoilBucket() {
	r := m.r
	f := pick(r.plan, bucketDown, bucketHangs, bucketSlow, bucketLossy, bucketLate)
	r.setBucketFault(f, pick(r.plan, []*machine{m}, r.machines)...)
}

func (r *run) setBucketFault(f bucketFault, machines ...*machine) {
	r.archive.isCramped = r.archive.isCramped || f == bucketFull || f == bucketReadOnly || f == bucketNoHeads
	for _, m := range machines {
		if m.bucketFault = f; f == bucketWorks {
			r.note("the bucket works for %s", m.name)
		} else {
			r.note("the bucket %s for %s", f, m.name)
		}
	}
}

// drillBadBucket spoils the bucket while it has the backlog of the consumers. Producers must not notice, and neither
// must a fail-over.
func drillBadBucket(r *run, master, slave *machine) {
	r.round.areConsumersStopped = true
	time.Sleep(3 * time.Second)
	r.topics[0].flood()
	time.Sleep(4 * time.Second) // upload and retention
	r.withoutPauses(8*time.Second, func() {
		master.spoilBucket()
		r.round.areConsumersStopped = false
	})
	if r.plan.IntN(2) == 0 && r.allowsDrill("lost-master") {
		drillLostMaster(r, master, slave)
	}
}

// drillFullInOutage lets the segments that wait for the bucket fill some disks. Once it is back, the nodes must free
// their disks without help.
func drillFullInOutage(r *run, master, slave *machine) {
	full := pick(r.plan, []*machine{master}, []*machine{slave}, []*machine{slave}, r.except(master), r.machines)
	full = slices.DeleteFunc(slices.Clone(full), func(m *machine) bool { return r.limits.own[m].MaxBytes == 0 })
	r.setBucketFault(bucketDown, r.machines...)
	for range 6 {
		r.topics[0].flood()
	}
	r.awaitCopies()
	for _, m := range full {
		r.note("the disk of %s is full", m.name)
		m.fill(0)
	}
	r.topics[0].burst(100)
	if slices.Equal(full, []*machine{slave}) { // the record of the upload lies far beyond what it can store
		for range 4 {
			r.topics[0].flood()
		}
	}
	time.Sleep(r.upTo(5 * time.Second))
	r.pauseClients()
	r.setBucketFault(bucketWorks, r.machines...)
	r.await(r.running, goal{name: "shrinks", check: r.hasShrunk}, goal{name: "leads", check: r.follows},
		goal{name: "archives", check: hasArchived})
}

// drillFullBucket leaves no byte in the bucket, and trims all archived messages. Their objects must go, also if the
// quota is so low that no root fits afterwards, and if another node becomes the master meanwhile.
func drillFullBucket(r *run, master, slave *machine) {
	a := r.archive
	r.topics[0].flood()
	r.pauseClients()
	r.await(r.onlyLeader, goal{name: "flushes", check: flushArchive})
	a.quota = pick(r.plan, 0, a.objects.size())
	r.setBucketFault(bucketFull, r.machines...)
	before := a.ownObjects()
	r.topics[0].flood()
	for _, q := range r.allQueues() {
		_ = master.command("trim", func(ctx context.Context, p *process) error {
			b, err := q.boundsAt(p.Store(), q.id)
			if err != nil {
				return err
			}
			return q.trim(ctx, p, place{q.id, b.end})
		})
	}
	if r.plan.IntN(3) == 0 {
		drillPlannedChange(r, master, slave)
	}
	r.await(r.onlyLeader, goal{name: "frees-bucket", check: func(p *process) error { return a.hasFreed(p, before) }})
	a.checkHeads()
}

// hasFreed returns an error while the bucket has one of some objects, and that has only removed messages.
func (a *archiving) hasFreed(p *process, objects bucket) error {
	a.endForks(p)
	s := a.snapshot()
	defer s.Close()
	for o, err := range s.Objects(a.r.ctx, s.heads[0].Root) {
		key := s.heads[0].Root.KeyOf(o)
		_, wasThere := objects[key]
		if _, isThere := s.objects[key]; err != nil || !wasThere || !isThere {
			continue
		}
		isShown := func(l archived.Loss) bool {
			if consumequeue.IsTable(l.Topic) { // the archive needs the values until it can take their copies
				keepPoint, err := parts.Of(p.Store()).Tables.KeepPoint(a.r.ctx, s.heads[0].Root.End)
				if err == nil && o.To > keepPoint {
					return true
				}
			}
			first, _, err := p.Store().QueueBounds(a.r.ctx, l.Topic, l.ID)
			return err == nil && first < l.To
		}
		if messages := a.messagesOf(key); len(messages) > 0 && !slices.ContainsFunc(messages, isShown) {
			return fmt.Errorf("the bucket keeps %s with %+v", key, messages)
		}
	}
	return nil
}

// drillTwoMasters lets a master go on alone after its replacement, until both have swept the bucket.
func drillTwoMasters(r *run, master, slave *machine) {
	r.weaken(r.round.began, "a replaced master goes on alone")
	master.setPaths(memnet.Fault{Cut: memnet.Reset})
	_ = slave.promote()
	_ = master.command("SetAcks 0", func(ctx context.Context, p *process) error { return p.SetAcks(ctx, 0) })
	r.topics[0].flood()
	if p := pick(r.plan, master, slave).serving; r.plan.IntN(2) == 0 { // only the other one still needs the objects
		b, _ := r.topics[0].boundsAt(p.Store(), 0)
		_ = p.command("trim", func(ctx context.Context, p *process) error {
			return r.topics[0].trim(ctx, p, place{0, b.end})
		})
	}
	time.Sleep(r.archive.Grace + r.upTo(2*r.archive.Grace))
	r.archive.checkHeads()
}

// drillLateSuccessor cuts a slave off for longer than Grace, and then lets the master rewrite an object. The slave is
// promoted, and reads a catalogue with the original. It publishes its head only after the master has swept.
func drillLateSuccessor(r *run, master, slave *machine) {
	a, t := r.archive, r.topics[0]
	t.flood()
	r.await(r.onlyLeader, goal{name: "flushes", check: flushArchive})
	b, err := t.boundsAt(master.serving.Store(), 0)
	check(err)
	r.awaitCopies()
	r.weaken(r.round.began, "a slave is promoted while it is cut off")
	r.round.hasLostMaster = true
	slave.setPaths(memnet.Fault{Cut: memnet.Reset})
	goAlone := func(ctx context.Context, p *process) error { return p.SetAcks(ctx, 0) }
	if r.nodes == 2 {
		_ = master.command("SetAcks 0", goAlone)
	}
	time.Sleep(a.Grace + r.upTo(a.Grace/2)) // an object is not rewritten earlier
	_ = master.command("trim", func(ctx context.Context, p *process) error {
		return errors.Join(t.trim(ctx, p, place{0, min(b.first+1, b.end)}), p.Store().FlushArchive(ctx))
	})
	r.setBucketFault(pick(r.plan, bucketReadOnly, bucketNoHeads), slave)
	_ = slave.command("forced promotion", func(ctx context.Context, p *process) error { return p.Promote(ctx, true) })
	_ = slave.command("SetAcks 0", goAlone)
	time.Sleep(a.Grace + a.Grace/2 + r.upTo(a.Grace/2))
	r.setBucketFault(bucketWorks, slave)
	_ = slave.command("flush", func(ctx context.Context, p *process) error { return p.Store().FlushArchive(ctx) })
	a.checkHeads()
}

// drillCorruptUpload corrupts a message at the master before its upload. The archive must get that of a slave.
func drillCorruptUpload(r *run, master, _ *machine) {
	r.setBucketFault(bucketDown, master)
	from := master.serving.Store().Stats().Written
	r.topics[0].flood()
	master.corruptOneOf(func(v *message.View) bool {
		return v.PhysicalOffset() >= from && string(v.Topic()) == r.topics[0].name
	}, r.plan.IntN(3) > 0)
	r.setBucketFault(bucketWorks, master)
	r.withoutPauses(8*time.Second, func() {})
}
