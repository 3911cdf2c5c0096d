package broker

import (
	"time"

	"github.com/warmlog/warmlog/broker/internal/clients"
)

// docMembers is the document in which a slave reports the members of consumer groups. The name of its node follows.
const docMembers = "members/"

// heartbeatPeriod is how long it takes until all clients have sent a heartbeat to a broker that has started.
const heartbeatPeriod = 35 * time.Second

// lacksHeartbeats reports whether this broker has just started, and a group had members before.
func (b *Broker) lacksHeartbeats(group string) bool {
	return time.Since(b.began) < heartbeatPeriod && (b.tables.IsInitialGroup(group) || len(b.slaveMembers(group)) > 0)
}

// slaveMembers returns the members of a group that are connected with slaves. A master that has just started does not
// know all members yet. Without this, the known ones would take over the queues of the others.
func (b *Broker) slaveMembers(group string) (ids []string) {
	if !b.node.IsMaster() || time.Since(b.began) >= heartbeatPeriod {
		return nil
	}
	for _, slave := range b.node.Others(nil) {
		if d, ok := b.node.Document(docMembers + slave.Name); ok && slave.Connected {
			members, err := clients.DecodeMembers(d.Data, group)
			if err != nil {
				b.o.Logger.Warn("a slave has reported invalid members of consumer groups", "slave", slave.Name, "error", err)
			}
			ids = append(ids, members...)
		}
	}
	return ids
}
