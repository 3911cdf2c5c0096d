package replication

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/replication/internal/core"
)

// reconnectWait is how long SetAcks waits for the slaves that it has disconnected.
const reconnectWait = time.Second

// Acks returns the number of slaves that this node waits for as the master, or would: see Options.Acks.
func (n *Node) Acks() int { return n.driver.view().Acks }

// SetAcks changes the number of slaves that must have a message. The log warns of a lower one than the group
// had. It replaces Options.Acks until the node is closed. At a slave it takes effect when that becomes the
// master, unless the group has got another number before.
//
// A master begins a new epoch, so that its slaves connect again and learn the number. Appends that wait for slaves end
// with [ErrNotHeld], and new ones fail for a moment. SetAcks waits up to a second for these slaves.
//
// A slave that is down keeps the former number. If that is higher, and the slave is promoted before it has followed
// again, [Node.Promote] underestimates what the promotion can lose.
func (n *Node) SetAcks(ctx context.Context, acks int) error {
	switch {
	case acks < 0:
		return fmt.Errorf("replication: the number of slaves is %d, must not be negative", acks)
	case acks > 0 && n.o.Master == nil && n.o.Listen == "":
		return fmt.Errorf("replication: the number of slaves is %d, but the master has no Options.Listen", acks)
	case n.closing.Load():
		return ErrClosed
	}
	before, wasOpen := n.master.following(), n.master.open.Load()
	if err := n.driver.step(ctx, core.SetAcks{Acks: acks}); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, reconnectWait)
	defer cancel()
	isBack := func() bool { return n.master.following() >= before && (!wasOpen || n.master.open.Load()) }
	_ = n.wait(ctx, isBack) // the change is in effect without them
	return nil
}

// following returns the number of connected slaves that have acknowledged a part of the log.
func (m *master) following() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(slices.DeleteFunc(m.appendSlaves(nil), func(s core.Slave) bool { return s.Held < 0 }))
}
