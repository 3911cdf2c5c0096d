package replication

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/warmlog/warmlog/internal/base/fault"
)

// Fault is a fault of the group that has lasted for longer than a restart of a node takes. The node has logged a
// warning with its cause, and logs its end.
type Fault struct {
	// Name is its kind, such as "refused" or "no-master". docs/operations.md lists them.
	Name string `json:"name"`
	// Subject is the other node or the request concerned, if there can be several.
	Subject string    `json:"subject,omitempty"`
	Since   time.Time `json:"since"`
	Cause   string    `json:"cause"` // of the last failure, in one line
}

// String describes the fault in one line.
func (f Fault) String() string {
	if f.Subject == "" {
		return f.Name + ": " + f.Cause
	}
	return f.Name + ": " + f.Subject + ": " + f.Cause
}

// degradable is a [Lease] that can work in spite of a fault, such as a wrong address among its servers.
type degradable interface {
	// Fault returns that fault, or nil. It must not block.
	Fault() error
}

// faultInterval is the time between two looks at the state of a node.
const faultInterval = time.Second

// watchFaults reports the states that are faults if they last, until the node ends. It does not depend on the driver,
// so it also finds a change of the role that hangs.
func (n *Node) watchFaults() {
	last := n.driver.view()
	for sleep(n.ctx, faultInterval); !n.closing.Load(); sleep(n.ctx, faultInterval) {
		now := n.driver.view()
		n.endOutdatedFaults(last, now)
		last = now
		var refused, noMaster, notAccepting, lowered, notRestored error
		var absent map[string]error
		if n.leading.Load() {
			notAccepting, absent = n.master.admit(), n.missingSlaves()
			lowered, notRestored = n.master.needlessLowering()
		} else if noMaster = n.whyNoMaster(); isLastingRefusal(noMaster) {
			refused = noMaster
		}
		n.faults.Observe(fault.Refused, "", refused)
		if refused == nil { // else one warning is enough, but the slave still has no master
			n.faults.Observe(fault.NoMaster, "", noMaster)
		}
		n.faults.Observe(fault.NotAccepting, "", notAccepting)
		n.faults.Replace(fault.SlaveAbsent, absent)
		n.faults.Observe(fault.AcksLowered, "", lowered)
		n.faults.Observe(fault.AcksNotRestored, "", notRestored)
		n.observeLosses()
		var unreadable error
		if failure := n.driver.lease.unreadable.Load(); failure != nil {
			unreadable = *failure
		}
		n.faults.Observe(fault.LeaseFailing, "read", unreadable)
		if lease, ok := n.o.Lease.(degradable); ok {
			n.faults.Observe(fault.LeaseDegraded, "", lease.Fault())
		}
	}
}

// refusalMemory is the time after which a node has evidently stopped asking another one that refuses it. It asks at
// least once a second while it needs the answer.
const refusalMemory = 3 * time.Second

// endOutdatedFaults ends the faults of attempts that are no longer made, so that no success would end them.
func (n *Node) endOutdatedFaults(last, now *view) {
	if now.Lease == 0 || now.Lease != last.Lease {
		n.faults.Observe(fault.LeaseFailing, renewRequest, nil)
		n.faults.Observe(fault.LeaseFailing, storeRequest, nil)
	}
	if !now.Vacant {
		n.faults.Observe(fault.LeaseFailing, acquireRequest, nil)
	}
	if last.Master && !now.Master { // the refused slaves turn to the next master
		n.faults.Replace(fault.Refusing, nil)
	}
	n.faults.Expire(fault.Refused, refusalMemory)
}

// whyNoMaster returns why this slave does not follow a master, or nil if it does.
func (n *Node) whyNoMaster() error {
	link, view, failure := n.following.Load().link(), n.driver.view(), n.unfollowed.Load()
	switch {
	case link.Connected && strings.HasPrefix(link.State, "follows"):
		return nil
	case view.Waiting != "":
		return errors.New(view.Waiting)
	case view.Unelected != nil:
		return fmt.Errorf("no node is elected, and this one cannot be: %w", view.Unelected)
	case failure == nil || link.Connected && !failure.isRecent():
		return errors.New(cmp.Or(link.State, "it looks for its master"))
	}
	return failure.err
}

// failure is the end of an attempt to follow the node at an address.
type failure struct {
	address string
	err     error
	at      time.Time
}

// isRecent reports whether the next attempt at the same address may still be due.
func (f *failure) isRecent() bool { return time.Since(f.at) < 2*refusedRetry }

// noteFailure records the end of an attempt to follow. A slave may try several addresses in turn. The refusal by one of
// them then says more than the errors of the others.
func (n *Node) noteFailure(address string, err error, hasFollowed bool) {
	old := n.unfollowed.Load()
	if hasFollowed || old == nil || old.address == address || !old.isRecent() || !isLastingRefusal(old.err) {
		n.unfollowed.Store(&failure{address, err, time.Now()})
	}
}

// missingSlaves returns why the slaves that this master remembers do not follow it, by name.
func (n *Node) missingSlaves() map[string]error {
	causes := map[string]error{}
	m := &n.master
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, address := range n.state.get().Slaves {
		switch p := m.peers[name]; {
		case name == n.o.Name:
		case p == nil:
			causes[fmt.Sprintf("%q", name)] = fmt.Errorf("it has not connected; its address was %s", address)
		case p.gone.Load():
			causes[fmt.Sprintf("%q", name)] = errors.New(p.link().State)
		}
	}
	return causes
}

// isLastingRefusal reports whether one of two running nodes has refused the other, and not just for its present role.
func isLastingRefusal(err error) bool {
	if r := (*refusal)(nil); errors.As(err, &r) {
		return r.Report == nil && r.Epoch == nil && r.Master == nil && !r.Self
	}
	return errors.Is(err, ErrRefused) || errors.Is(err, ErrDiverged)
}

// observeRefusal records the end of an accepted connection if it was a refusal. name is empty before the hello.
func (n *Node) observeRefusal(conn net.Conn, name string, err error) {
	isProbe := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) // it has left before a TLS handshake
	if isLastingRefusal(err) && !isProbe {
		n.faults.Observe(fault.Refusing, caller(conn, name), err)
	}
}

// caller names a node that has connected. Its port changes with each attempt.
func caller(conn net.Conn, name string) string {
	host, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	if name == "" {
		return host
	}
	return fmt.Sprintf("%.64q at %s", name, host)
}
