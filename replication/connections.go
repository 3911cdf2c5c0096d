package replication

import (
	"net"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/node/secret"
)

// group is how much is known about the client of an accepted connection.
type group int

const (
	unidentified group = iota
	ofRocketMQ         // a slave with RocketMQ's protocol: any client can claim to be one
	ofWarmlog          // a node that has sent a valid hello
	ofCallers          // a node that forwards calls, or the tool: see calls.go
)

// streamsPerLink is the limit of ofCallers, as a multiple of the others. A node has up to two such connections.
const streamsPerLink = 4

// connections limits the accepted connections. Each group has its own limit, so that connections of one group cannot
// keep clients of another group out.
type connections struct {
	max int // of each group

	mu   sync.Mutex
	open [ofCallers + 1][]accepted // by group, the oldest first
}

type accepted struct {
	conn net.Conn
	at   time.Time
}

// identifyTime is how long a connection may stay unidentified even if others wait for its place. Clients that connect
// again as soon as they lose a place then delay a slave, but cannot keep it out.
const identifyTime = time.Second

// crowded reports whether the next connection has to wait for a place.
func (c *connections) crowded() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := c.open[unidentified]
	return len(list) >= c.max && time.Since(list[0].at) < identifyTime
}

// move adds a connection to a group and removes it from its former one. If the group is full, its oldest connection is
// closed; nodes that have sent a valid hello are not closed for others. It reports whether the connection can continue.
func (c *connections) move(conn net.Conn, to group) bool {
	conn = secret.WithoutTLS(conn)
	c.mu.Lock()
	defer c.mu.Unlock()
	limit := c.max
	if to == ofCallers {
		limit *= streamsPerLink
	}
	full := len(c.open[to]) >= limit
	if full && to == ofWarmlog {
		return false
	}
	if full {
		_ = c.open[to][0].conn.Close() // its goroutine returns
		c.open[to] = c.open[to][1:]
	}
	c.removeLocked(conn)
	c.open[to] = append(c.open[to], accepted{conn, time.Now()})
	return true
}

func (c *connections) remove(conn net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removeLocked(secret.WithoutTLS(conn))
}

func (c *connections) removeLocked(conn net.Conn) {
	for g := range c.open {
		c.open[g] = slices.DeleteFunc(c.open[g], func(a accepted) bool { return a.conn == conn })
	}
}
