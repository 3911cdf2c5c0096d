package router

import (
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/warmlog/warmlog/getmessage"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/routing"
)

// The rules of routing identify nodes by number, and the master is always 0. So each node has two ids: the configured
// one follows from its name, and the public one also from its role.

// brokerPrefix begins the name of a node with a chosen id.
const brokerPrefix = "broker-"

// BrokerName returns the name of the node with a chosen id.
func BrokerName(id int64) string { return brokerPrefix + strconv.FormatInt(id, 10) }

// BrokerID reverses [BrokerName].
func BrokerID(name string) (id int64, ok bool) {
	digits, ok := strings.CutPrefix(name, brokerPrefix)
	if !ok || len(digits) > 1 && digits[0] == '0' {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 10, 63)
	return int64(n), err == nil
}

// ID returns the configured id of a node: the chosen one, or else a large hash of its name.
func ID(name string) int64 {
	if id, ok := BrokerID(name); ok {
		return id
	}
	return int64(xxhash.Sum64String(name)>>2 | 1<<62)
}

// LeaderDocument contains the configured id of the master. Its version is the master's epoch.
const LeaderDocument = "leader"

// AnnounceLeader tells the other nodes that this one is the master, if it accepts messages.
func (r *Router) AnnounceLeader() {
	if !r.Leads() {
		return
	}
	id := strconv.AppendInt(nil, r.id, 10)
	r.replication.SetDocument(replication.Document{Name: LeaderDocument, Version: r.replication.Epoch(), Data: id})
}

// Leads reports whether this node is a master that has finished its start.
func (r *Router) Leads() bool { return r.replication.IsMaster() && r.store.Role() == getmessage.Master }

// announcedLeader returns the configured id of the last known master.
func (r *Router) announcedLeader() (id int64, ok bool) {
	leader, _ := r.replication.Document(LeaderDocument)
	id, err := strconv.ParseInt(string(leader.Data), 10, 64)
	return id, err == nil
}

// spareID is the public id of a slave whose configured id is 0, until it knows the master. No other node has it.
const spareID = 1 << 20

// PublicID returns the public id of this node: 0 for the master, and the configured id for a slave. A slave whose
// configured id is 0 has the configured id of the master instead.
func (r *Router) PublicID() int64 {
	if r.replication.IsMaster() {
		return routing.MasterID
	}
	if r.id != routing.MasterID {
		return r.id
	}
	if leader, ok := r.announcedLeader(); ok && leader != routing.MasterID {
		return leader
	}
	return spareID
}

// SlaveID returns the public id of a slave of this master.
func (r *Router) SlaveID(configured int64) int64 {
	if configured == routing.MasterID {
		return r.id
	}
	return configured
}

// Slave returns the Info of the slave of this master that has a public id.
func (r *Router) Slave(public int64) Info {
	if public == r.id {
		public = routing.MasterID
	}
	return r.others.known()[public]
}

// Described reports whether the slave of this master that has a public id has sent its Info. A name server may still
// list the slave whose configured id is 0 under the id that it had before it knew the master.
func (r *Router) Described(public int64) bool {
	if public == r.id || public == spareID {
		public = routing.MasterID
	}
	_, described := r.others.known()[public]
	return described
}

// Master returns the Info of the master: this node, the node that it follows, or the last one that it knows. Otherwise
// it returns the zero Info.
func (r *Router) Master() Info {
	if r.replication.IsMaster() {
		return r.Self()
	}
	var room [1]replication.Other
	for _, master := range r.replication.Others(room[:0]) {
		if master.Connected && master.Name != "" {
			return r.others.known()[ID(master.Name)]
		}
	}
	if leader, ok := r.announcedLeader(); ok && leader != r.id {
		return r.others.known()[leader]
	}
	return Info{}
}

// Follows reports whether this node is a slave with a connection to its master.
func (r *Router) Follows() bool {
	if r.replication.IsMaster() {
		return false
	}
	var room [1]replication.Other
	masters := r.replication.Others(room[:0])
	return len(masters) == 1 && masters[0].Connected
}
