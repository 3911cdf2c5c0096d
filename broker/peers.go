package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/broker/routing"
	"github.com/warmlog/warmlog/replication"
)

// others has what routing needs to know of the other brokers with the same name, besides the state of their logs.
type others struct {
	changing sync.Mutex
	all      atomic.Pointer[map[int64]brokerInfo] // by configured id; a stored map is never changed
}

// brokerInfo describes a broker. Brokers send it as a document. RocketMQ slaves have no documents: see findRocketMQSlaves.
type brokerInfo struct {
	Readable bool   `json:"read"` // consumers may read from it while it is a slave
	Zone     string `json:"zone,omitempty"`
	Start    int64  `json:"start,omitempty"` // physical offset where its log begins
	// Refused has the consumers that it cannot serve, in ascending order: see detours.
	Refused []consumerKey `json:"refused,omitempty"`
	// Reports is set if it sends Start and Refused. Older releases do not.
	Reports bool `json:"reports,omitempty"`

	// Of a RocketMQ slave. Its connections for the log come from the same host, but do not have its id.
	host     string // empty: not a RocketMQ slave
	sameHost int    // number of RocketMQ slaves on the host
}

// omitsRefusals reports whether a slave returns refused consumers to the master without reporting them.
func (i *brokerInfo) omitsRefusals() bool { return !i.Reports && i.host == "" }

// docAbout is the prefix of the documents with a brokerInfo, before the configured id. It sorts before all other documents,
// so that it arrives first.
const docAbout = "about/"

func (o *others) update(change func(map[int64]brokerInfo)) {
	o.changing.Lock()
	defer o.changing.Unlock()
	next := map[int64]brokerInfo{}
	maps.Copy(next, o.known())
	change(next)
	o.all.Store(&next)
}

func (o *others) known() map[int64]brokerInfo {
	if all := o.all.Load(); all != nil {
		return *all
	}
	return nil
}

// sendInfo sends the brokerInfo of this broker to the others, if it has changed.
func (b *Broker) sendInfo() {
	b.sendingInfo.Lock()
	defer b.sendingInfo.Unlock()
	text, _ := json.Marshal(brokerInfo{ // cannot fail
		Readable: !b.o.NoSlaveRead, Zone: b.o.Zone,
		Start: b.store.Replica().Ends().Min, Refused: b.detours.reported.consumers(), Reports: true,
	})
	b.node.SetDocument(replication.Document{Name: docAbout + strconv.FormatInt(b.o.ID, 10), Data: text})
}

// receiveInfo stores the brokerInfo of another broker.
func (b *Broker) receiveInfo(id string, text []byte) error {
	n, err := strconv.ParseInt(id, 10, 64)
	if err != nil {
		return err
	}
	var info brokerInfo
	if err := json.Unmarshal(text, &info); err != nil {
		return err
	}
	b.others.update(func(all map[int64]brokerInfo) { all[n] = info })
	return nil
}

// peers appends the other brokers with the same name. It runs for many pulls, and allocates nothing if all has capacity.
// returnBelow is the distance from the end of the log at which RocketMQ slaves return consumers to the master.
func (b *Broker) peers(all []routing.Peer, returnBelow int64) []routing.Peer {
	var room [8]replication.Other
	nodes := b.node.Others(room[:0])
	if !b.node.IsMaster() {
		for _, node := range nodes {
			all = append(all, routing.Peer{ID: routing.MasterID, Alive: node.Connected, End: node.Written})
		}
		return all
	}
	known := b.others.known()
	for _, node := range nodes {
		if id, ok := idOf(node.Name); ok {
			info := known[id]
			all = append(all, routing.Peer{
				ID: b.followerID(id), Alive: node.Connected, Readable: info.Readable,
				Start: info.Start, End: node.Written, Zone: info.Zone,
			})
		}
	}
	for id, info := range known {
		if end, connected := info.logEnd(nodes); connected {
			all = append(all, routing.Peer{
				ID: id, Alive: true, Readable: info.Readable,
				Start: info.Start, End: end, ReturnBelow: returnBelow,
			})
		}
	}
	return all
}

// followerID returns the id of a follower for clients while this broker is the leader: see brokerID.
func (b *Broker) followerID(configured int64) int64 {
	if configured == routing.MasterID {
		return b.o.ID
	}
	return configured
}

// slaveInfo returns the brokerInfo of a follower by its id for clients: see followerID.
func (b *Broker) slaveInfo(id int64) brokerInfo {
	if id == b.o.ID {
		id = routing.MasterID
	}
	return b.others.known()[id]
}

// logEnd returns the minimum end of the log of a RocketMQ slave: that of all connections from its host.
func (i *brokerInfo) logEnd(nodes []replication.Other) (end int64, connected bool) {
	if i.host == "" {
		return 0, false
	}
	connections := 0
	for _, node := range nodes {
		if hostOf(node.Name) == i.host && node.Connected {
			if connections++; connections == 1 || node.Written < end {
				end = node.Written
			}
		}
	}
	return end, connections >= i.sameHost
}

// hostOf returns an address without its port.
func hostOf(address string) string { return address[:max(strings.LastIndexByte(address, ':'), 0)] }

// findInterval is the time between two searches for RocketMQ slaves.
const findInterval = 5 * time.Second

// findRocketMQSlaves finds the ids and settings of connected RocketMQ slaves through the name servers, until ctx ends.
func (b *Broker) findRocketMQSlaves(ctx context.Context) {
	logged := ""
	for pause(ctx, findInterval) {
		own, found := map[int64]bool{routing.MasterID: true}, false
		for _, node := range b.node.Others(nil) {
			if id, ok := idOf(node.Name); ok {
				own[b.followerID(id)] = true
			} else {
				found = true
			}
		}
		if !found {
			continue
		}
		if err := b.askRocketMQSlaves(ctx, own); err != nil && err.Error() != logged && ctx.Err() == nil {
			logged = err.Error()
			b.o.Logger.Warn("consumers are not sent to some RocketMQ slaves", "error", err)
		}
	}
}

// askRocketMQSlaves asks the registered brokers with the same name, except those of this project, for their settings.
func (b *Broker) askRocketMQSlaves(ctx context.Context, own map[int64]bool) error {
	ctx, cancel := context.WithTimeout(ctx, findInterval)
	defer cancel()
	addresses, err := b.names.Brokers(ctx, b.o.Name)
	found, perHost := map[int64]brokerInfo{}, map[string]int{}
	for id, address := range addresses {
		if own[id] {
			continue
		}
		info, failed := b.askInfo(ctx, address)
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("slave %d at %s: %w", id, address, failed))
			continue
		}
		found[id] = info
		perHost[info.host]++
	}
	b.others.update(func(all map[int64]brokerInfo) {
		maps.DeleteFunc(all, func(_ int64, info brokerInfo) bool { return info.host != "" })
		for id, info := range found {
			info.sameHost = perHost[info.host]
			all[id] = info
		}
	})
	return err
}

func (b *Broker) askInfo(ctx context.Context, address string) (info brokerInfo, err error) {
	conn, err := b.dial(ctx, address)
	if err != nil {
		return info, err
	}
	defer conn.Close()
	answer, err := call(ctx, conn, remoting.GetBrokerConfig)
	if err != nil {
		return info, err
	}
	info.Readable = strings.Contains("\n"+string(answer.Body), "\nslaveReadEnable=true")
	info.host = hostOf(conn.RemoteAddr().String())
	runtime := brokerStats(ctx, conn)
	info.Start = runtime.Int64("commitLogMinOffset")
	return info, runtime.Err
}
