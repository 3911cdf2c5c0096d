package cluster

import (
	"time"

	"github.com/warmlog/warmlog/broker/internal/clients"
)

// heartbeatPeriod is how long it takes until all clients have sent a heartbeat to a broker that has started.
const heartbeatPeriod = 35 * time.Second

// JustStarted reports whether some clients may not have sent a heartbeat to this broker yet.
func (c *Cluster) JustStarted() bool { return time.Since(c.began) < heartbeatPeriod }

// LacksHeartbeats reports whether this broker has just started, and a group had members before.
func (c *Cluster) LacksHeartbeats(group string) bool {
	return c.JustStarted() && (c.o.Tables.IsInitialGroup(group) || len(c.SlaveMembers(group)) > 0)
}

// SlaveMembers returns the members of a group that are connected with slaves. A master that has just started does not
// know all members yet. Without this, the known ones would take over the queues of the others.
func (c *Cluster) SlaveMembers(group string) (ids []string) {
	if !c.replication.IsMaster() || !c.JustStarted() {
		return nil
	}
	for _, slave := range c.replication.Others(nil) {
		d, ok := c.replication.Document(membersPrefix + slave.Name)
		if !ok || !slave.Connected {
			continue
		}
		members, err := clients.DecodeMembers(d.Data, group)
		if err != nil {
			c.o.Logger.Warn("a slave has reported invalid members of consumer groups",
				"slave", slave.Name, "error", err)
		}
		ids = append(ids, members...)
	}
	return ids
}
