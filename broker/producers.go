package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/broker/internal/protocol"
	"github.com/warmlog/warmlog/broker/remoting"
)

// producerData describes a client as a member of a producer group.
type producerData struct {
	GroupName string `json:"groupName"`
}

// producer is a member of a producer group.
type producer struct {
	group, id string
	conn      *remoting.Conn
	lastSeen  time.Time
	language  remoting.Language
	version   int32
	user      string // access key of its heartbeat
}

func (p *producer) bytes() int { return 3*memberBytes + len(p.group) + len(p.id) + len(p.user) }

// producers has the connected producers, by their heartbeats. Source: ProducerManager.
type producers struct {
	maxBytes int

	mu     sync.Mutex                              // guards the rest
	groups map[string]map[*remoting.Conn]*producer // by group; all proxies have the same client id
	byID   map[string]map[*producer]bool           // the same by client id
	bytes  int                                     // approximate memory
}

// update stores a heartbeat. It ignores groups with invalid names, and returns an error if maxBytes is reached.
func (ps *producers) update(beat *heartbeatData, r *remoting.Request) (err error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.groups == nil {
		ps.groups, ps.byID = map[string]map[*remoting.Conn]*producer{}, map[string]map[*producer]bool{}
	}
	for _, data := range beat.ProducerDataSet {
		if !protocol.ValidName(data.GroupName, 255) {
			continue
		}
		p := &producer{data.GroupName, beat.ClientID, r.Conn(), time.Now(), r.Language, r.Version, r.AccessKey()}
		if old := ps.groups[p.group][p.conn]; old != nil {
			ps.removeLocked(old)
		}
		if ps.bytes+p.bytes() > ps.maxBytes {
			err = protocol.Refuse(remoting.SystemBusy, "too many producers: they use %d bytes", ps.bytes)
			continue
		}
		ps.bytes += p.bytes()
		if ps.groups[p.group] == nil {
			ps.groups[p.group] = map[*remoting.Conn]*producer{}
		}
		if ps.byID[p.id] == nil {
			ps.byID[p.id] = map[*producer]bool{}
		}
		ps.groups[p.group][p.conn], ps.byID[p.id][p] = p, true
	}
	return err
}

// remove removes the matching producers.
func (ps *producers) remove(matches func(*producer) bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, members := range ps.groups {
		for _, p := range members {
			if matches(p) {
				ps.removeLocked(p)
			}
		}
	}
}

func (ps *producers) removeLocked(p *producer) {
	ps.bytes -= p.bytes()
	if delete(ps.groups[p.group], p.conn); len(ps.groups[p.group]) == 0 {
		delete(ps.groups, p.group)
	}
	if delete(ps.byID[p.id], p); len(ps.byID[p.id]) == 0 {
		delete(ps.byID, p.id)
	}
}

// groupNames returns the groups that have members, sorted.
func (ps *producers) groupNames() []string {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return slices.Sorted(maps.Keys(ps.groups))
}

// members returns the members of a group in any order. They never change.
func (ps *producers) members(group string) []*producer {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return slices.Collect(maps.Values(ps.groups[group]))
}

// connOf returns the connection of a client's last heartbeat, or nil. Any user can claim an id, so one that several
// users claim has no connection.
func (ps *producers) connOf(id string) *remoting.Conn {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	last := &producer{}
	for p := range ps.byID[id] {
		if last.conn != nil && p.user != last.user {
			return nil
		}
		if p.lastSeen.After(last.lastSeen) {
			last = p
		}
	}
	return last.conn
}

// clientCallTimeout limits the wait for the answer of a client. Source: Broker2Client.
const clientCallTimeout = 10 * time.Second

// callClient sends a request to a producer or consumer, and returns its answer, whatever its code. A handler that calls it
// needs the mode blocks.
func (b *Broker) callClient(conn *remoting.Conn, code int32, fields remoting.Fields, body []byte) (*remoting.Command, error) {
	ctx, cancel := context.WithTimeout(b.ctx, clientCallTimeout)
	defer cancel()
	answer, err := conn.Call(ctx, &remoting.Command{Code: code, Version: remoting.Version, Fields: fields, Body: body})
	if err != nil {
		return nil, fmt.Errorf("request %d to the client at %s: %w", code, conn.RemoteAddr(), err)
	}
	return answer, nil
}
