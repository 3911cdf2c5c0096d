package cluster

import (
	"maps"
	"net"
	"strconv"
	"time"

	"github.com/warmlog/warmlog/broker/internal/naming"
	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/routing"
)

// Names returns the broker's connection with the name servers.
func (c *Cluster) Names() *naming.Registrar { return c.names }

// registration returns the registration of this broker as it is now, or nil before Start.
func (c *Cluster) registration() *naming.Registration {
	select {
	case <-c.started:
	default:
		return nil
	}
	leads := c.router.Leads() // a master that starts may still lack the topics of its slaves
	c.settings.Prepare(c.ctx)
	r := c.registrationWith(func() tables.Configs[tables.Topic] { return c.o.Tables.Snapshot().Topics.Configs })
	r.AllTopics = leads && r.ID == routing.MasterID
	return r
}

// registrationSince returns the registration of a master with the topics that have changed since its last one, or nil
// if more may have changed.
func (c *Cluster) registrationSince(last *naming.Registration) *naming.Registration {
	changed, ok := c.o.Tables.TopicsSince(last.Version)
	r := c.registrationWith(func() tables.Configs[tables.Topic] { return changed })
	if !ok || r.ID != routing.MasterID || last.ID != r.ID || last.Version.StateVersion != r.Version.StateVersion {
		return nil
	}
	for name := range changed.Stamps {
		if _, exists := changed.Table[name]; !exists {
			r.Deleted = append(r.Deleted, name)
		}
	}
	return r
}

// registrationWith returns a registration, and calls getTopics if it needs topics.
func (c *Cluster) registrationWith(getTopics func() tables.Configs[tables.Topic]) *naming.Registration {
	r := &naming.Registration{
		Cluster:      c.o.Cluster,
		Name:         c.o.Name,
		ID:           c.router.PublicID(),
		Address:      c.o.Address,
		ActingMaster: c.router.Self().Readable,
	}
	if r.ID != routing.MasterID {
		r.Expiry = slaveExpiry(c.o.DeadAfter)
	}
	if at, ok := c.replication.Address().(*net.TCPAddr); ok {
		r.HA = Advertised(c.o.HAAddress, at)
	}
	revision, _ := c.o.Tables.Revisions()
	r.Version = revision.Version
	// The topics of a slave can be stale, and RocketMQ's name servers keep them. So only a slave without a master
	// sends them.
	if r.ID == routing.MasterID || r.ActingMaster && !c.router.Follows() {
		topics := getTopics()
		r.Version, r.Topics = topics.Version, topics.Table
	}
	r.Version.StateVersion = c.replication.Epoch() // a master of an older epoch does not replace this one
	restrict(r, c.o.Permission())
	return r
}

// peerAddresses returns the addresses for clients of the other brokers of the group. It is called after a registration.
func (c *Cluster) peerAddresses() (all []string) {
	for _, info := range c.router.Known() {
		all = append(all, info.ClientAddress)
	}
	return all
}

// restrict removes from the topics of a registration the permissions that the broker lacks.
func restrict(r *naming.Registration, permission int32) {
	lacks := (protocol.PermRead | protocol.PermWrite) &^ permission
	if lacks == 0 {
		return
	}
	r.Version.Timestamp += int64(lacks) // RocketMQ's name servers keep the topics of a version that they know
	r.Topics = maps.Clone(r.Topics)
	for name, topic := range r.Topics {
		topic.Perm &^= lacks
		r.Topics[name] = topic
	}
}

// Advertised returns the address of a listener for other machines. A configured address wins, and its port 0 is that of
// the listener. Without one, the host is one that other machines can use, if there is any.
func Advertised(configured string, at *net.TCPAddr) string {
	if host, port, _ := net.SplitHostPort(configured); port == "0" {
		return net.JoinHostPort(host, strconv.Itoa(at.Port))
	}
	if configured != "" {
		return configured
	}
	if !at.IP.IsUnspecified() {
		return at.String()
	}
	host := net.IPv4(127, 0, 0, 1)
	addresses, _ := net.InterfaceAddrs() // without them, only this machine can connect
	for _, address := range addresses {
		if n, ok := address.(*net.IPNet); ok && !n.IP.IsLoopback() && n.IP.To4() != nil {
			host = n.IP
			break
		}
	}
	return (&net.TCPAddr{IP: host, Port: at.Port}).String()
}

const (
	// connectionCheck is how soon a slave registers again when its master disconnects or returns.
	connectionCheck = 200 * time.Millisecond
	// searchInterval is the time between registrations of a slave without a master.
	searchInterval = time.Second
)

// findMasterLoop lets a slave without a master register more often, until the cluster is closed. The registration has
// its topics then, and the answer the master's address.
func (c *Cluster) findMasterLoop() {
	wasConnected := false
	registered := time.Now()
	for wake.Pause(c.ctx, connectionCheck) {
		connected := c.replication.IsMaster() || c.router.Follows()
		if connected != wasConnected || !connected && time.Since(registered) >= searchInterval {
			registered = time.Now()
			c.names.Update()
		}
		wasConnected = connected
	}
}

// noteMaster stores the master's address that a name server has returned.
func (c *Cluster) noteMaster(r naming.Registered) {
	if r.MasterHA != "" {
		c.master.Store(&r)
	}
}

// MasterAddress returns the master's address for slaves, or an empty string while it is unknown.
func (c *Cluster) MasterAddress() string {
	if c.o.Master != nil {
		return c.o.Master()
	}
	if master := c.master.Load(); master != nil {
		return master.MasterHA
	}
	return ""
}
