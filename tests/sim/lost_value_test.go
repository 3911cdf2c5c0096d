//go:build linux

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/files/consumequeue"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/kv"
)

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
