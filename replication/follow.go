package replication

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/warmlog/warmlog/getmessage"
)

// Follow makes the node a slave of a master, or changes its master. Records of an epoch that the master has
// abandoned are removed from the log, and kept in the store's warmlog/quarantine.
func (n *Node) Follow(ctx context.Context, master func() string) error {
	n.roleMu.Lock()
	defer n.roleMu.Unlock()
	return n.followInstead(ctx, master, "")
}

// followInstead makes the node a slave, and forgets an earlier promotion. After a restart, it is a slave of the node at the
// saved address; empty: it has its configured role. The caller holds roleMu.
func (n *Node) followInstead(ctx context.Context, master func() string, saved string) error {
	if err := n.endRole(); err != nil {
		return err
	}
	if err := n.state.update(func(s *state) { s.Promoted, s.Master, s.Former = false, saved, "" }); err != nil {
		n.o.Logger.Error("the new master is forgotten at the next restart", "error", err)
	}
	return n.follow(ctx, master)
}

// follow makes the node a slave. The caller holds roleMu, or is Start.
func (n *Node) follow(ctx context.Context, master func() string) error {
	if err := n.log.SetRole(ctx, getmessage.Slave); err != nil {
		return err
	}
	n.mu.Lock()
	n.address = master
	n.mu.Unlock()
	n.leading.Store(false)
	n.beginRole(n.followMaster)
	return nil
}

// masterAddress returns the address of a slave's master, or an empty string if it is not known.
func (n *Node) masterAddress() string {
	n.mu.Lock()
	address := n.address
	n.mu.Unlock()
	return address()
}

// The time between attempts to connect grows from the first to the second, and to the third while the master refuses.
const (
	minRetry     = 50 * time.Millisecond
	maxRetry     = 250 * time.Millisecond // a master that returns may wait for its slaves
	refusedRetry = 5 * time.Second
)

// followMaster connects to the master again and again, until ctx ends.
func (n *Node) followMaster(ctx context.Context) {
	var logged causes
	address := n.masterAddress()
	for wait := minRetry; ctx.Err() == nil; {
		had, last, began := n.log.Ends().Written, n.following.Load(), time.Now()
		tried, err := address, n.connect(ctx, address, n.attach)
		address = n.masterAddress()
		if refused := (*refusal)(nil); errors.As(err, &refused) {
			if n.wasReplacedInVain(tried, refused) {
				n.done.Go(n.leadAgain)
				return
			}
			if refused.Follows != "" {
				address = refused.Follows // it may know a later master
			}
			if refused.Copied {
				err = errors.Join(err, n.state.update(func(s *state) { s.ID = randomID() }))
			}
		}
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, ErrWire) {
			n.counters.broken.Add(1)
		}
		limit := maxRetry
		if n.following.Load() != last && time.Since(began) < time.Second { // connected, and refused
			limit = refusedRetry
		}
		if n.log.Ends().Written > had {
			wait = minRetry
		}
		if logged.isNew(err) {
			n.o.Logger.Info("no connection to the master, retrying", "error", err)
		}
		n.following.Load().end(err)
		sleep(ctx, wait/2+rand.N(wait))
		wait = min(2*wait, limit)
	}
}

// causes remembers the last error of connections, so that one that repeats is logged once a minute.
type causes struct {
	mu   sync.Mutex
	last string    // guarded by mu
	at   time.Time // guarded by mu
}

// isNew reports whether an error differs from the last one, or is an old one again. Digits do not count: ports and
// offsets change.
func (c *causes) isNew(err error) bool {
	text := strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return -1
		}
		return r
	}, err.Error())
	c.mu.Lock()
	defer c.mu.Unlock()
	last, at := c.last, c.at
	c.last, c.at = text, time.Now()
	return last != text || time.Since(at) > time.Minute
}

// attach follows the master at the other end of a connection.
func (n *Node) attach(ctx context.Context, l *link) error {
	n.following.Store(l.peer)
	n.changed.Changed()
	if n.o.Protocol == RocketMQ {
		return n.followRocketMQ(ctx, l)
	}
	return n.copyFrom(ctx, l, toFollow)
}

// copyMissing copies what the node at an address has and this log lacks.
func (n *Node) copyMissing(ctx context.Context, address string) error {
	return n.connect(ctx, address, func(ctx context.Context, l *link) error { return n.copyFrom(ctx, l, toComplete) })
}

// connect connects to the node at an address. The connection ends when use returns, or with ctx.
func (n *Node) connect(ctx context.Context, address string, use func(context.Context, *link) error) error {
	if address == "" {
		return errors.New("the address of the master is not known yet")
	}
	conn, err := n.o.dial(ctx, address)
	if err != nil {
		return err
	}
	l := newLink(conn, n.o.dead(n.o.Protocol))
	l.peer = newPeer(address, conn.RemoteAddr().String(), n.o.Protocol)
	ctx, cancel := context.WithCancel(ctx)
	defer l.work.Wait()
	defer conn.Close()
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	return use(ctx, l)
}
