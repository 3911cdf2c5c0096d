//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/internal/testing/memnet"
	"github.com/warmlog/warmlog/kv"
)

// drillLateDrop drops a table under its readers. Then a new slave begins its copy between the values and that drop. It
// must show neither missing values nor the drop too early, and must continue a watch from after the drop.
func drillLateDrop(r *run, master, slave *machine) {
	t, p := r.tables, master.serving
	r.pauseClients()
	r.await(r.onlyLeader, r.goals...)
	t.dropUnderReaders()
	t.change(cell{droppedTable, fixedKeys[0]})
	r.topics[0].flood()
	r.drainAndTrim()
	r.topics[0].flood()
	t.atWriter(t.drop)
	if slave == r.limits.source || !slave.damage() {
		return
	}
	r.awaitCopies()
	slave.replaceDisk()
	master.setPath(slave, memnet.Fault{Rate: int(r.segment)})
	slave.start()
	w := &watcher{tables: t, table: droppedTable, after: kv.Version(p.visibleEnd().end)}
	go func() { _ = slave.call(r.ctx, w.watch) }() // its rule judges the errors
	for range 100 {
		ctx, cancel := context.WithTimeout(r.ctx, 20*time.Millisecond)
		_ = slave.call(ctx, t.look) // it may wait for the values
		cancel()
	}
	master.setPath(slave, memnet.Fault{})
	r.awaitCopies()
}

// dropUnderReaders lets each node list a table as soon as its log has a drop, which may be before it has applied that.
func (t *tables) dropUnderReaders() {
	for range 8 {
		t.change(cell{droppedTable, fixedKeys[0]})
		var readers sync.WaitGroup
		for _, p := range t.r.running() {
			readers.Go(func() {
				ctx, cancel := context.WithTimeout(p.ctx, 50*time.Millisecond)
				defer cancel()
				store := parts.Of(p.Store())
				for end := int64(-1); store.Await(ctx, func() bool { return store.Log.Max() != end }) == nil; {
					end = store.Log.Max()
					_ = t.list(ctx, p, droppedTable, kv.ListOptions{}) // its rule judges the errors
				}
			})
		}
		t.atWriter(t.drop)
		readers.Wait()
	}
}

const lostKey, lostValue = "lost", "newer"

func (r *run) mayLoseValue() bool { return r.tables != nil && r.fillsSegments() }

// drillLostValue corrupts the last value of a key at all nodes. It has the rule "table-lost": no node may show the
// older value, also after a restart and after the record has left the log. The next set must cure the key.
func drillLostValue(r *run, master, _ *machine) {
	r.pauseClients()
	r.await(r.onlyLeader, r.goals...)
	s := master.serving.Store()
	for _, value := range []string{"older", lostValue} {
		_, err := openTable(s, drillTopic).Set(r.ctx, lostKey, []byte(value))
		r.must(err)
	}
	r.fillSegments(s, 1)      // a corrupt record at the end of a log would count as a torn tail
	_, err := s.Retain(r.ctx) // so that no copy is made just before the corruption
	r.must(err)
	r.awaitCopies()
	r.await(r.running, goal{name: "syncs", check: hasSynced})
	time.Sleep(time.Second) // a node trusts the records that it has just written

	const atKind, atKey, atValue = 88, 99, 103
	var at int64
	for v, err := range parts.Of(s).LocalMessages(r.ctx, consumequeue.TablePrefix+drillTopic, 0, 0) {
		r.must(err)
		at = v.PhysicalOffset() // the last record can be a copy
	}
	at += pick[int64](r.plan, atKind, atKey, atValue)
	r.observe()
	r.note("all logs are corrupt at %d", at)
	r.round.hasCorruption = true
	for _, m := range r.machines {
		m.flip(m.segmentFile(at), at%r.segment)
	}
	isLost := goal{name: "table-lost", check: hasLostKey}
	r.await(r.running, isLost)
	if r.plan.IntN(2) == 0 {
		pick(r.plan, r.machines...).stop()
		r.repair()
		r.await(r.running, isLost)
	}
	r.fillSegments(r.leader().Store(), 2+int(r.leader().youngBytes()/r.segment)) // young values stay
	r.deleteDrillTopics()
	r.await(r.running, goal{name: "trims", check: r.trimQueues}, goal{name: "frees", check: func(p *process) error {
		if s := p.Store().Stats(); s.Min <= at {
			return fmt.Errorf("the log begins at %d, kept by %q: %v", s.Min, s.KeptBy, s.Conditions)
		}
		return nil
	}})
	r.await(r.running, isLost)
	r.must(r.atMaster(cureLostKey))
}

// hasLostKey returns an error until a node reports the key of the drill as corrupt.
func hasLostKey(p *process) error {
	ctx, cancel := context.WithTimeout(p.ctx, callTimeout)
	defer cancel()
	e, err := openTable(p.Store(), drillTopic).Get(ctx, lostKey)
	isIntact := string(e.Value) == lostValue // a read-ahead can still have the record
	if p.r.judges("table-lost", isIntact) && (err == nil || errors.Is(err, kv.ErrNotFound)) {
		p.r.abort("table-lost", "%s shows %q for a corrupt value: %v", p.name, e.Value, err)
	}
	if errors.Is(err, warmlog.ErrCorrupt) {
		return nil
	}
	return err
}

// cureLostKey sets the key of the drill with the version that its read reports, and then drops the table.
func cureLostKey(ctx context.Context, p *process) error {
	table := openTable(p.Store(), drillTopic)
	e, _ := table.Get(ctx, lostKey) // it has a version beside its error
	if _, err := table.SetIf(ctx, lostKey, []byte("cured"), e.Version); err != nil {
		return err
	}
	if _, err := table.Get(ctx, lostKey); err != nil {
		p.r.abort("table-lost", "%s cannot read a key that it has set again: %v", p.name, err)
	}
	return table.Drop(ctx)
}
