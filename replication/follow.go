package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog/internal/base/backoff"
	"github.com/warmlog/warmlog/internal/base/fault"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/replication/internal/core"
)

// Follow makes the node a slave of a master, or changes its master. Records of an epoch that the master has
// abandoned are removed from the log, and kept in the store's warmlog/quarantine. It fails with a lease.
func (n *Node) Follow(ctx context.Context, master func() string) error {
	if n.o.Lease != nil {
		return errors.New("replication: the lease chooses the master of this node")
	}
	n.configured.Store(&master)
	return wake.Explain(n.driver.step(ctx, core.Demote{}), busyDriver)
}

// masterAddresses returns the addresses at which a slave looks for its master: the one that the core has named, and the
// configured one. If neither is known, it returns one empty address.
func (n *Node) masterAddresses(named string) []string {
	var configured string
	if master := n.configured.Load(); master != nil && *master != nil {
		configured = (*master)()
	}
	if named == "" || configured == "" || named == configured {
		return []string{cmp.Or(named, configured)}
	}
	return []string{named, configured}
}

// The time between attempts to connect grows from the first to the second, and to the third while the master refuses.
const (
	minRetry     = 50 * time.Millisecond
	maxRetry     = 250 * time.Millisecond // a master that returns may wait for its slaves
	refusedRetry = 5 * time.Second
)

// followMaster connects to the master again and again, until ctx ends.
func (n *Node) followMaster(ctx context.Context, named string) {
	var logged causes
	var redirect string
	n.unfollowed.Store(nil)
	n.showMembership(n.isOut())
	if n.isOut() {
		n.stayOut(ctx)
		return
	}
	supplies := &supplies{n: n}
	defer supplies.stop()
	var pauses backoff.Backoff
	for turn := 0; ctx.Err() == nil; {
		addresses := n.masterAddresses(named)
		address := cmp.Or(redirect, addresses[turn%len(addresses)])
		if !core.IsDropped(address) {
			n.warnOfLoopback(address)
		}
		had, last, began := n.log.Ends().Written, n.following.Load(), time.Now()
		_ = n.driver.step(ctx, nil) // for a current report; connect fails if ctx has ended
		err := n.connect(ctx, address, func(ctx context.Context, l *link) error {
			if named != "" && address != named {
				l.peer.insteadOf.Store(last.master())
			}
			l.supplies = supplies
			return n.attach(ctx, l)
		})
		supplies.afterConnection(err)
		p := n.following.Load()
		if ctx.Err() != nil {
			p.end(context.Cause(ctx))
			return
		}
		p.end(err)
		refused := &refusal{}
		if errors.As(err, &refused) {
			if n.o.Lease == nil {
				err = withRemedy(err, refused)
			}
			err = errors.Join(err, n.hearRefusal(ctx, address, refused))
		}
		if redirect == "" && (p == last || !p.placed.Load()) {
			turn++
		}
		if redirect = refused.Follows; n.o.Lease != nil { // else that node may know a later master
			redirect = ""
		}
		if errors.Is(err, errWire) {
			n.counters.broken.Add(1)
		}
		// It has connected, and was refused for another reason than a change of roles.
		isRefused := p != last && time.Since(began) < time.Second && refused.Report == nil
		if n.log.Ends().Written > had || p != last && p.placed.Load() && time.Since(began) >= time.Second {
			pauses.Reset()
		}
		n.noteFailure(address, err, p != last && p.placed.Load())
		if logged.isNew(err) {
			n.o.Logger.Info("no connection to the master, retrying", "error", err)
		}
		wait := pauses.Next(minRetry, n.retryLimit(isRefused, supplies.isPaused()))
		sleep(ctx, wait/2+rand.N(wait))
	}
}

// retryLimit returns the longest time between two attempts to connect.
func (n *Node) retryLimit(isRefused, isPaused bool) time.Duration {
	switch {
	case !isRefused:
		return maxRetry
	case isPaused || n.isFull():
		return fullRetry
	}
	return refusedRetry
}

// seekInterval is the time between two requests of seekFormerMaster.
const seekInterval = time.Second

// seekFormerMaster lets a promoted master ask the master of its options while a slave is missing, until the node ends.
// If both have moved, that option may be all that either of them knows of the other.
func (n *Node) seekFormerMaster() {
	for n.o.Lease == nil && n.o.Protocol == Warmlog && n.ctx.Err() == nil {
		sleep(n.ctx, seekInterval)
		st := n.state.get()
		missesNode := st.Former != "" || len(n.AbsentSlaves()) > 0
		if !n.leading.Load() || !st.Promoted || !missesNode {
			continue
		}
		address := n.masterAddresses("")[0]
		if address == "" || address == st.Former || slices.Contains(n.o.Replicas, address) { // the core asks those
			continue
		}
		if a := n.ask(address, 0); a.Err == nil {
			_ = n.driver.step(n.ctx, core.Heard{Report: a.Report}) // the core logs a failure
		}
	}
}

// withRemedy adds to the refusal of a node that is no master either.
func withRemedy(err error, r *refusal) error {
	if !r.Self && r.Follows == "" {
		return err
	}
	return fmt.Errorf("%w; start the master, or if all nodes are slaves, promote one with Node.Promote", err)
}

// hearRefusal tells the core what the refusal of the node at an address has shown.
func (n *Node) hearRefusal(ctx context.Context, address string, r *refusal) error {
	if r.Copied {
		return n.driver.step(ctx, core.Cloned{})
	}
	report := r.Report
	if report == nil {
		return nil
	}
	if err := checkReport(report); err != nil {
		return err
	}
	report.Member.Address = address
	return n.driver.step(ctx, core.Heard{Report: *report})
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
	text := fault.Pattern(err.Error())
	c.mu.Lock()
	defer c.mu.Unlock()
	last, at := c.last, c.at
	c.last, c.at = text, time.Now()
	return last != text || time.Since(at) > time.Minute
}

// attach follows the master at the other end of a connection.
func (n *Node) attach(ctx context.Context, l *link) error {
	if n.o.Protocol == Warmlog { // RocketMQ's protocol has no greeting
		l.peer.silent.Store(true)
		l.peer.setState(n.following.Load().link().State) // the last failure stands until the master answers
	}
	n.following.Store(l.peer)
	n.changed.Changed()
	if n.o.Protocol == RocketMQ {
		return n.followRocketMQ(ctx, l)
	}
	_, err := n.copyFrom(ctx, l, toFollow, wantsNothing)
	return err
}

// copyMissing copies the documents of another node, and what this log lacks if the core wants that.
func (n *Node) copyMissing(ctx context.Context, c core.Copy) (result core.Copied) {
	what := wantsDocuments
	if c.Log {
		what = wantsLog
	}
	err := n.connect(ctx, c.Address, func(ctx context.Context, l *link) (err error) {
		result, err = n.copyFrom(ctx, l, toComplete, what)
		return err
	})
	result.Address, result.Err = c.Address, err
	return result
}

// connect connects to the node at an address. The connection ends when use returns, or with ctx. If the other node
// refuses a form of the secret, connect repeats use on a new connection with the next form.
func (n *Node) connect(ctx context.Context, address string, use func(context.Context, *link) error) (err error) {
	for _, form := range n.offers.order(address, len(n.o.secrets())) {
		err = n.connectOnce(ctx, address, func(ctx context.Context, l *link) error {
			l.secretForm = form
			return use(ctx, l)
		})
		if !isSecretRefused(err) {
			break
		}
	}
	return err
}

func (n *Node) connectOnce(ctx context.Context, address string, use func(context.Context, *link) error) error {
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
