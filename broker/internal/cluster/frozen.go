package cluster

import (
	"context"
	"time"

	"github.com/warmlog/warmlog/broker/internal/naming"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/router"
)

// RocketMQ's clients stay at a slave whose process is frozen until it leaves their route. Its connections with the name
// servers stay open, so these would keep it for two minutes. A slave therefore registers for a short time only. That
// does not depend on its link with the master.
//
// Name servers before RocketMQ 5 ignore that time. There the master unregisters a slave that it has lost. It does so
// once for each loss, because the slave may be healthy: that one registers again within searchInterval, and stays.

// minSlaveExpiry keeps a slave in the routes while one registration is slow.
const minSlaveExpiry = 4 * time.Second

// slaveExpiry returns how long a slave stays in the routes after a registration.
func slaveExpiry(deadAfter time.Duration) time.Duration {
	return max(3*min(deadAfter, naming.Expiry/3), minSlaveExpiry)
}

// UnregisterLostSlaves removes the slaves that this master has lost from name servers before RocketMQ 5, until ctx
// ends.
func (c *Cluster) UnregisterLostSlaves(ctx context.Context) {
	away := absences{}
	for wake.Pause(ctx, connectionCheck) {
		for _, address := range away.check(c.slaveLinks(), max(c.o.DeadAfter, searchInterval)) {
			if err := c.names.UnregisterSlave(ctx, address); err != nil && ctx.Err() == nil {
				c.o.Logger.Warn("a lost slave may stay in the routes for two minutes", "slave", address, "error", err)
			}
		}
	}
}

// slaveLinks reports for each known slave, by its address for clients, whether it is connected with this master.
func (c *Cluster) slaveLinks() map[string]bool {
	known, links := c.router.Known(), map[string]bool{}
	for _, info := range known {
		links[info.ClientAddress] = false
	}
	for _, slave := range c.replication.Others(nil) {
		links[known[router.ID(slave.Name)].ClientAddress] = true
	}
	delete(links, "") // RocketMQ's slaves
	return links
}

// absences has the time for which each slave has been disconnected. It adds up checks instead of reading the clock, so
// that a master which was frozen itself lets its slaves connect again.
type absences map[string]time.Duration

// check is called after each connectionCheck. It returns the slaves whose absence has just reached a limit.
func (a absences) check(links map[string]bool, limit time.Duration) (lost []string) {
	for address, isConnected := range links {
		if isConnected {
			delete(a, address)
		} else if a[address] < limit {
			if a[address] += connectionCheck; a[address] >= limit {
				lost = append(lost, address)
			}
		}
	}
	return lost
}
