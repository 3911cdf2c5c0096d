package router

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/warmlog/warmlog/internal/store/sources"
	"github.com/warmlog/warmlog/replication"
	"github.com/warmlog/warmlog/routing"
)

// Info describes a node. Nodes send it as a document.
type Info struct {
	Name          string `json:"name,omitempty"`
	ClientAddress string `json:"client,omitempty"`
	Readable      bool   `json:"read"` // consumers may read from it while it is a slave
	Zone          string `json:"zone,omitempty"`
	Start         int64  `json:"start,omitempty"` // physical offset where its log begins
	// Refused lists the consumers that it cannot serve, in ascending order: see detours.
	Refused []consumerKey `json:"refused,omitempty"`
	// Keeps is set if it can be a keeper: see expired.go.
	Keeps bool `json:"keeps,omitempty"`
	// KeeperStart is the Start of the keeper of a master; nil: it has none.
	KeeperStart *int64 `json:"keeperStart,omitempty"`
	// Limits are those of its retention, and Nodes is its table of sources.
	Limits *sources.Limits `json:"limits,omitempty"`
	Nodes  []sources.Node  `json:"nodes,omitempty"`
	// Store is the ID of its store, and FormerNames are the names that this has had.
	Store       string   `json:"store,omitempty"`
	FormerNames []string `json:"formerNames,omitempty"`
	// Token is a random text of its process. By it the other nodes prove at its address for clients that they take
	// part in replication.
	Token string `json:"token,omitempty"`
	// Verdicts tells where its consumers read.
	Verdicts *Report `json:"verdicts,omitempty"`

	// Host is set for a foreign slave, which is a RocketMQ broker and sends no documents. Its connections for the log
	// come from this host, but do not contain its id.
	Host     string `json:"-"`
	sameHost int    // number of foreign slaves on the host
}

// replaces reports whether another Info is from the time when the store of this one had another name.
func (i *Info) replaces(other *Info) bool {
	return i.Store == other.Store && slices.Contains(i.FormerNames, other.Name) &&
		!slices.Contains(other.FormerNames, i.Name) // after a move back, either may be the later one
}

// foreignEnd returns the minimum end of the log of a foreign slave: that of all connections from its host.
func (i *Info) foreignEnd(nodes []replication.Other) (end int64, connected bool) {
	if i.Host == "" {
		return 0, false
	}
	connections := 0
	for _, node := range nodes {
		if HostOf(node.Name) != i.Host || !node.Connected {
			continue
		}
		if connections == 0 || node.Written < end {
			end = node.Written
		}
		connections++
	}
	return end, connections >= i.sameHost
}

// HostOf returns an address without its port.
func HostOf(address string) string { return address[:max(strings.LastIndexByte(address, ':'), 0)] }

// directory contains the Info of the other nodes, by configured id. Pulls read it without a lock.
type directory struct {
	changing sync.Mutex
	all      atomic.Pointer[map[int64]Info] // a stored map is never changed
}

func (d *directory) update(change func(map[int64]Info)) {
	d.changing.Lock()
	defer d.changing.Unlock()
	next := map[int64]Info{}
	maps.Copy(next, d.known())
	change(next)
	d.all.Store(&next)
}

func (d *directory) known() map[int64]Info {
	if all := d.all.Load(); all != nil {
		return *all
	}
	return nil
}

// Known returns the Info of the other nodes, by configured id. The caller must not change the map.
func (r *Router) Known() map[int64]Info { return r.others.known() }

// SetForeign replaces the foreign slaves of this master, by id: see [Info].Host.
func (r *Router) SetForeign(slaves map[int64]Info) {
	perHost := map[string]int{}
	for _, info := range slaves {
		perHost[info.Host]++
	}
	r.others.update(func(all map[int64]Info) {
		maps.DeleteFunc(all, func(_ int64, info Info) bool { return info.Host != "" })
		for id, info := range slaves {
			info.sameHost = perHost[info.Host]
			all[id] = info
		}
	})
}

// Peers appends the other nodes. It runs for many pulls, and allocates nothing if all has capacity. returnBelow is the
// distance from the end of the log at which foreign slaves return consumers to the master.
func (r *Router) Peers(all []routing.Peer, returnBelow int64) []routing.Peer {
	var room [8]replication.Other
	nodes := r.replication.Others(room[:0])
	if !r.replication.IsMaster() {
		for _, node := range nodes {
			all = append(all, routing.Peer{ID: routing.MasterID, Alive: node.Connected, End: node.Written})
		}
		return all
	}
	known := r.others.known()
	for _, node := range nodes {
		id := ID(node.Name)
		info, described := known[id]
		if !described { // its Info has not arrived yet, or it is foreign
			continue
		}
		all = append(all, routing.Peer{
			ID: r.SlaveID(id), Alive: node.Connected, Readable: info.Readable,
			Start: info.Start, End: node.Written, Zone: info.Zone,
		})
	}
	for id, info := range known {
		if end, connected := info.foreignEnd(nodes); connected {
			all = append(all, routing.Peer{
				ID: id, Alive: true, Readable: info.Readable,
				Start: info.Start, End: end, ReturnBelow: returnBelow,
			})
		}
	}
	return all
}
