//go:build linux

package sim_test

import (
	"context"
	"slices"
	"time"
)

// Most groups have three nodes. A lone node and a pair get only the faults and drills that this file names, so a new
// one may assume three nodes.

// sizeOf returns the number of nodes of a seed. The modulus shares no factor with archiveEvery and votersEvery.
func sizeOf(seed uint64) int {
	switch {
	case seed%7 == 2 && !isOmitted("lone"):
		return 1
	case seed%7 == 5 && !isOmitted("pair"):
		return 2
	}
	return 3
}

var (
	// A lone node has no second copy, so its disk keeps what it has synced.
	loneFaults = []string{"kill", "stop", "power-cut", "slow-syncs", "full-disk", "clock"}
	loneDrills = []string{
		"calm", "rolling-restart", "lone-crash", "long-full-disk", "long-backlog", "clock-steps", "bad-bucket",
		"copy", "copied-group", "wrong-age", "returning-group", "lost-value",
	}

	pairDrills = []string{
		"calm", "lost-partner", "replaced-partner", "moved-nodes", "swapped-roles", "slow-slave", "no-etcd",
		"long-full-disk", "long-backlog", "clock-steps", "corrupt-record", "bad-bucket", "two-masters",
		"corrupt-upload", "overtaken-consumers", "late-successor", "copy", "copied-group", "wrong-age",
		"returning-group", "replaced-backlog", "silent-corruption", "staging", "lost-value",
	}
	// In these drills one node is away, and the other one must accept messages.
	pairDrillsWithoutAcks = []string{
		"planned", "rolling-restart", "lost-master", "lost-files", "absent-slave", "full-slave", "full-former-master",
	}
)

// withSize adapts a configuration to a number of nodes. A lone node has no options of replication.
func (c config) withSize(nodes int) config {
	if c.nodes = nodes; nodes == 1 {
		c.ttl, c.acks = 0, 0
		c.faults = slices.DeleteFunc(c.faults, func(f fault) bool { return !slices.Contains(loneFaults, f.name) })
	}
	return c
}

func (c *config) isLone() bool { return c.nodes == 1 }

// allowsDrill reports whether the group has enough nodes for a drill.
func (c *config) allowsDrill(name string) bool {
	switch c.nodes {
	case 1:
		return slices.Contains(loneDrills, name)
	case 2:
		return slices.Contains(pairDrills, name) || c.acks == 0 && slices.Contains(pairDrillsWithoutAcks, name)
	}
	return true
}

// drillLoneCrash kills a lone node or cuts its power, often behind a backlog. It must accept messages when it is open.
func drillLoneCrash(r *run, m, _ *machine) {
	r.round.areConsumersStopped = r.plan.IntN(2) == 0
	for range 1 + r.plan.IntN(3) {
		time.Sleep(r.upTo(6 * time.Second))
		if r.hasFault("power-cut") && r.plan.IntN(2) == 0 {
			m.cutPower()
		} else {
			m.crash(false)
		}
		m.start()
		r.await(r.onlyLeader, goal{name: "available", isUrgent: true, check: r.follows})
	}
	r.round.areConsumersStopped = false
	r.withoutPauses(3*time.Second, func() {})
}

// drillLostPartner kills one node of a pair. The operator lets the other one go on alone, and the number of slaves must
// return by itself when the partner does.
func drillLostPartner(r *run, master, slave *machine) {
	lost, left := slave, master
	if r.plan.IntN(2) == 0 {
		lost, left, r.round.hasLostMaster = master, slave, true
	}
	r.weakenWithoutAcks()
	lost.crash(false)
	if !r.hasLease() && left == slave {
		if err := left.promote(); err != nil {
			r.abort("available", "%s cannot be promoted although only the master is lost: %v", left.name, err)
		}
	}
	r.await(r.onlyLeader, goal{name: "available", check: func(*process) error { return nil }})
	if r.acks > 0 {
		err := left.command("LowerAcks 0", func(ctx context.Context, p *process) error { return p.LowerAcks(ctx, 0) })
		if err != nil {
			r.abort("available", "%s cannot go on alone: %v", left.name, err)
		}
	}
	r.await(r.onlyLeader, goal{name: "available", check: func(p *process) error {
		ctx, cancel := context.WithTimeout(p.ctx, time.Second)
		defer cancel()
		return p.Ready(ctx)
	}})
	r.topics[0].flood()
	time.Sleep(r.upTo(10 * time.Second))
	lost.start()
	r.awaitCopies()
}
