package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/router"
)

const (
	// A client prefers other nodes to one whose pull has failed, because these can take seconds to notice the fault,
	// and suggest that node until then. It does so for avoidFactor times as long as the pull took, from minAvoid to
	// maxAvoid: attempts at a node that hangs must leave time for the others.
	avoidFactor        = 4
	minAvoid, maxAvoid = 2 * time.Second, 10 * time.Second
	// stalledAfter is how long a consumer stays at a slave at which it gets no further. It is below the time for which
	// a slave holds a long poll.
	stalledAfter = time.Second
	// maxLearned limits the addresses that a table learns from answers.
	maxLearned = 64
)

// Table is the client's side of a group of nodes: it chooses the node for each request, by its client address. It does
// no input or output itself, and does not need a [Node]. All methods may be called concurrently.
//
// Pulls follow the results of earlier pulls. If the master is dead they fall back to a slave, and they return when the
// slave names the master again. A consumer that gets no further at a slave tries the master and the other nodes in
// turn, because the slave may only have lost its connection with the master.
type Table struct {
	configured int // number of addresses that NewTable got

	mu        sync.Mutex
	addresses []string             // configured ones, then learned ones; guarded by mu
	master    string               // by the last answer; guarded by mu
	appendTo  string               // the master, or the next candidate after a failed append; guarded by mu
	queues    map[queueID]detour   // of the queues that are not read at the master; guarded by mu
	avoided   map[string]time.Time // until when, after a failed pull; guarded by mu
}

// detour is the state of a queue that is read at a slave.
type detour struct {
	address string // for the next pull; empty: the master

	// Slaves have kept the consumer at offset since that time; zero: no slave has kept it yet.
	offset  int64
	since   time.Time
	stalled []string // addresses at which it has got no further than offset, the latest last
}

// keep returns the detour after the slave at an address has kept the consumer, which continues at an offset.
func (d detour) keep(address string, offset int64) detour {
	if d.since.IsZero() || offset != d.offset {
		return detour{address: address, offset: offset, since: time.Now()}
	}
	d.address = address
	if time.Since(d.since) >= stalledAfter {
		d.address = ""
		d.stalled = append(slices.DeleteFunc(d.stalled, func(a string) bool { return a == address }), address)
	}
	return d
}

// queueID identifies a queue for one group: the nodes route each group by its own backlog.
type queueID struct {
	group, topic string
	id           int32
}

// NewTable returns a table for the nodes with some client addresses, preferably that of the master first. It learns
// further addresses from answers. Name all nodes: a client that only knows a dead one finds no other.
func NewTable(addresses ...string) *Table {
	t := &Table{
		configured: len(addresses),
		addresses:  slices.Clone(addresses),
		queues:     map[queueID]detour{},
		avoided:    map[string]time.Time{},
	}
	if len(addresses) > 0 {
		t.setMasterLocked(addresses[0])
	}
	return t
}

var errNoAddress = errors.New("the table has no address of a node")

// PullContext calls send with the address of the node for the topic, group and queue of a request. It notes the node
// that the result names for the next one. If send fails, PullContext tries each other node once, and then returns all
// errors. It stops when ctx ends, and after [ErrInvalid].
//
// Let send pass on the Mark of the request, whichever node it gets. A replaced master then refuses the pull, so the
// table does not take it for the master, and a slave with old offsets does not move the consumer past a reset.
//
// send must return when its context ends. At the slave that the last result has named, that is after 5 s, however long
// r.Wait is: a slave holds a long poll for only 2 s. At other nodes, send needs a timeout of its own. The context also
// ends when send returns.
func (t *Table) PullContext(
	ctx context.Context, r PullRequest, send func(ctx context.Context, address string) (PullResult, error),
) (PullResult, error) {
	q := queueID{r.Group, r.Topic, r.QueueID}
	order, slave := t.pullOrder(q)
	sendTo := func(address string) (PullResult, error) {
		if address != slave {
			return send(ctx, address)
		}
		limited, cancel := context.WithTimeout(ctx, router.MaxSlaveAnswer)
		defer cancel()
		return send(limited, address)
	}
	var failures []error
	for _, address := range order {
		began := time.Now()
		result, err := sendTo(address)
		if err == nil {
			t.followResult(q, address, result)
			return result, nil
		}
		failures = append(failures, fmt.Errorf("pull at %q: %w", address, err))
		if errors.Is(ctx.Err(), context.Canceled) || errors.Is(err, ErrInvalid) { // the node is not at fault
			break
		}
		took := time.Since(began)
		if ctx.Err() == nil || address == slave || took > r.Wait+stalledAfter { // else a deadline has ended a long poll
			t.noteFailure(q, address, took)
		}
		if ctx.Err() != nil {
			break
		}
	}
	if failures == nil {
		return PullResult{}, errNoAddress
	}
	return PullResult{}, errors.Join(failures...)
}

// pullOrder returns all addresses: the suggested one, the master, and the others. Those at which the queue has stalled
// follow, and those with recent failures come last. slave is the suggested address, unless that is the master.
func (t *Table) pullOrder(q queueID) (order []string, slave string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.queues[q]
	fresh := slices.DeleteFunc(slices.Concat([]string{d.address, t.master}, t.addresses), func(address string) bool {
		return slices.Contains(d.stalled, address)
	})
	var healthy, avoided []string
	for _, address := range append(fresh, d.stalled...) {
		switch {
		case address == "" || slices.Contains(healthy, address) || slices.Contains(avoided, address):
		case t.avoidsLocked(address):
			avoided = append(avoided, address)
		default:
			healthy = append(healthy, address)
		}
	}
	return append(healthy, avoided...), d.address
}

func (t *Table) avoidsLocked(address string) bool { return time.Now().Before(t.avoided[address]) }

// noteFailure records a pull that has failed after some time.
func (t *Table) noteFailure(q queueID, address string, took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if slices.Contains(t.addresses, address) {
		t.avoided[address] = time.Now().Add(min(max(avoidFactor*took, minAvoid), maxAvoid))
	}
	if t.queues[q].address == address { // it may be the master now, whose long polls take longer
		delete(t.queues, q)
	}
}

// followResult stores the answer of a node to a pull.
func (t *Table) followResult(q queueID, answered string, result PullResult) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := result.Next
	delete(t.avoided, answered)
	t.learnLocked(next.Address)
	namesMaster := next.Reason == AtMaster || next.Reason == CaughtUp || next.Reason == Unserved
	if namesMaster && next.Address != "" {
		t.setMasterLocked(next.Address)
	} else if next.Reason == AtMaster { // the master has no client address
		t.setMasterLocked(answered)
	}
	target := next.Address
	if target == "" || t.avoidsLocked(target) {
		target = answered
	}
	switch namesItself := next.Address == answered || next.Address == result.From.Address; {
	case !namesMaster && namesItself:
		t.queues[q] = t.queues[q].keep(answered, result.NextOffset)
	case target == t.master:
		delete(t.queues, q)
	default:
		t.queues[q] = detour{address: target}
	}
}

func (t *Table) setMasterLocked(address string) {
	if address != t.master {
		t.master, t.appendTo = address, address
	}
}

// learnLocked adds an address. If there are too many, it replaces the oldest learned one.
func (t *Table) learnLocked(address string) {
	if address == "" || slices.Contains(t.addresses, address) {
		return
	}
	if len(t.addresses) == t.configured+maxLearned {
		delete(t.avoided, t.addresses[t.configured])
		t.addresses = slices.Delete(t.addresses, t.configured, t.configured+1)
	}
	t.addresses = append(t.addresses, address)
}

// Append calls send with the address of the master. If send returns a [*NotMasterError], or the [*net.OpError] of a
// failed dial, Append continues with the master that is named, or with another node. It tries each node once.
//
// After any other error the message may be stored, so Append returns the error without a retry. The next Append begins
// at another node, which names the master if it is not the master itself.
func (t *Table) Append(send func(address string) error) error {
	var tried []string
	err := errNoAddress
	for address := t.chooseMaster("", nil); address != ""; {
		err = send(address)
		if err == nil {
			t.confirmMaster(address)
			return nil
		}
		tried = append(tried, address)
		if errors.Is(err, ErrInvalid) || errors.Is(err, warmlog.ErrConflict) || errors.Is(err, warmlog.ErrMoved) {
			break // the node is not at fault
		}
		named, unsent := classifyAppend(err)
		address = t.chooseMaster(named, tried)
		if !unsent || len(tried) > t.configured+maxLearned {
			break
		}
	}
	return err
}

// classifyAppend reports whether a failed append has certainly stored nothing, and returns the master that it names.
func classifyAppend(err error) (master string, unsent bool) {
	if refusal, ok := errors.AsType[*NotMasterError](err); ok {
		return refusal.Master.Address, true
	}
	failure, ok := errors.AsType[*net.OpError](err)
	return "", ok && failure.Op == "dial"
}

func (t *Table) confirmMaster(address string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.setMasterLocked(address)
}

// chooseMaster returns an address for appends that was not tried: the named one, the last one, or the next one after
// it. If all were tried, it returns "".
func (t *Table) chooseMaster(named string, tried []string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.learnLocked(named)
	from := max(slices.Index(t.addresses, t.appendTo), 0)
	for _, address := range slices.Concat([]string{named}, t.addresses[from:], t.addresses[:from]) {
		if address != "" && !slices.Contains(tried, address) {
			t.appendTo = address
			return address
		}
	}
	return ""
}
