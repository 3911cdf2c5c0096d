package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// avoidFor is how long a client prefers other nodes to one whose pull has failed. A slave can take seconds to
	// notice that its master is dead, and suggests the master until then.
	avoidFor = 2 * time.Second
	// maxLearned limits the addresses that a table learns from answers.
	maxLearned = 64
)

// Table is the client's side of a group of nodes: it chooses the node for each request, by its client address. It does
// no input or output itself, and does not need a [Node]. All methods may be called concurrently.
//
// Pulls follow the results of earlier pulls. If the master is dead they fall back to a slave, and they return when the
// slave names the master again.
type Table struct {
	configured int // number of addresses that NewTable got

	mu        sync.Mutex
	addresses []string             // configured ones, then learned ones; guarded by mu
	master    string               // by the last answer; guarded by mu
	appendTo  string               // the master, or the next candidate after a failed append; guarded by mu
	queues    map[queueID]string   // where the next pull goes, unless that is the master; guarded by mu
	failures  map[string]time.Time // of the last pull at an address, until one succeeds; guarded by mu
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
		queues:     map[queueID]string{},
		failures:   map[string]time.Time{},
	}
	if len(addresses) > 0 {
		t.setMasterLocked(addresses[0])
	}
	return t
}

var errNoAddress = errors.New("the table has no address of a node")

// Pull calls send with the address of the node for the topic, group and queue of a request. It notes the node that the
// result names for the next one. If send fails, Pull tries each other node once, and then returns all errors. It stops
// when ctx ends, and after [ErrInvalid].
func (t *Table) Pull(
	ctx context.Context, r PullRequest, send func(address string) (PullResult, error),
) (PullResult, error) {
	q := queueID{r.Group, r.Topic, r.QueueID}
	var failures []error
	for _, address := range t.pullOrder(q) {
		result, err := send(address)
		if err == nil {
			t.followResult(q, address, result.Next)
			return result, nil
		}
		failures = append(failures, fmt.Errorf("pull at %q: %w", address, err))
		if ctx.Err() != nil || errors.Is(err, ErrInvalid) { // the node is not at fault
			break
		}
		t.noteFailure(address)
	}
	if failures == nil {
		return PullResult{}, errNoAddress
	}
	return PullResult{}, errors.Join(failures...)
}

// pullOrder returns all addresses: the suggested one, the master, and the others, but those with recent failures last.
func (t *Table) pullOrder(q queueID) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var healthy, avoided []string
	for _, address := range slices.Concat([]string{t.queues[q], t.master}, t.addresses) {
		switch {
		case address == "" || slices.Contains(healthy, address) || slices.Contains(avoided, address):
		case t.avoidsLocked(address):
			avoided = append(avoided, address)
		default:
			healthy = append(healthy, address)
		}
	}
	return append(healthy, avoided...)
}

func (t *Table) avoidsLocked(address string) bool {
	failed, ok := t.failures[address]
	return ok && time.Since(failed) < avoidFor
}

func (t *Table) noteFailure(address string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if slices.Contains(t.addresses, address) {
		t.failures[address] = time.Now()
	}
}

// followResult stores the answer of a node to a pull.
func (t *Table) followResult(q queueID, answered string, next Next) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.failures, answered)
	t.learnLocked(next.Address)
	if next.Address != "" && (next.Reason == AtMaster || next.Reason == CaughtUp || next.Reason == Unserved) {
		t.setMasterLocked(next.Address)
	}
	target := next.Address
	if target == "" || t.avoidsLocked(target) {
		target = answered
	}
	if target == t.master {
		delete(t.queues, q)
	} else {
		t.queues[q] = target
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
		delete(t.failures, t.addresses[t.configured])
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
		if errors.Is(err, ErrInvalid) { // the node is not at fault
			break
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
