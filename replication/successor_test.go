package replication_test

import (
	"testing"
	"time"
)

func TestStoppingMasterWaitsForASlaveThatCatchesUp(t *testing.T) {
	for name, headStart := range map[string]time.Duration{"not connected yet": 0, "connected": time.Second / 2} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 2, ttl: defaultTTL})
			master, slave := g.members[0], g.members[1]
			slave.stop()
			master.giveBacklog(slave, 3)
			slave.start()
			time.Sleep(headStart)
			closed, n := make(chan error, 1), master.node
			go func() { closed <- n.Close() }()
			time.Sleep(time.Second)
			master.wantUnready("stopping")
			must(t, master.send(10))
			must(t, <-closed)
			g.converge(slave)
		}))
	}
}

func TestStoppingMasterLimitsItsWait(t *testing.T) {
	const atOnce = 100 * time.Millisecond
	for name, row := range map[string]struct {
		limit   time.Duration
		prepare func(master, slave *machine)
	}{
		"in sync":    {atOnce, func(_, _ *machine) {}},
		"stopped":    {atOnce, func(_, b *machine) { b.stop() }},
		"killed":     {atOnce, func(_, b *machine) { b.kill() }},
		"hanging":    {time.Second, func(_, b *machine) { b.hang(); time.Sleep(2 * defaultDeadAfter) }},
		"far behind": {5 * time.Second, func(a, b *machine) { b.stop(); a.giveBacklog(b, 10); b.start() }},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			g := startGroup(t, groupOptions{size: 2, ttl: defaultTTL})
			row.prepare(g.members[0], g.members[1])
			began := time.Now()
			g.members[0].stop()
			if took := time.Since(began); took > row.limit {
				t.Errorf("Close has taken %v", took)
			}
		}))
	}
}
