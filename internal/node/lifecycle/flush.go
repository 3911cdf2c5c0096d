package lifecycle

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/replication"
)

const (
	// defaultAckTimeout is the default of replication.Options.AckTimeout.
	defaultAckTimeout = 3 * time.Second
	// recountInterval is the time after which a flush that still waits notices that fewer nodes are needed. No event
	// announces that.
	recountInterval = 100 * time.Millisecond
)

// FlushOffsets waits until the earlier commits are as safe as a Flushed append.
func (n *Node) FlushOffsets(ctx context.Context) error {
	if err := cmp.Or(n.CheckOpen(), ctx.Err()); err != nil {
		return err
	}
	return n.offsets.FlushAll(ctx)
}

// waitsForSlaves reports whether appends can wait for other nodes.
func (n *Node) waitsForSlaves() bool {
	return n.replication.Acks() > 0 || n.options.Replication.Lease != nil
}

// flushTable waits until the table of offsets is on the disk of this node, and of the nodes that an append waits for.
func (n *Node) flushTable(ctx context.Context) error {
	if err := cmp.Or(n.CheckOpen(), ctx.Err()); err != nil {
		return err
	}
	var request int64
	if !n.areEnough(nil) {
		request = n.offsets.RequestFlush() // first: the nodes write at the same time
	}
	if err := n.offsets.SyncTable(ctx); err != nil {
		return cmp.Or(n.CheckOpen(), wake.Explain(err, "the offsets are not on the disk yet"))
	}
	if request == 0 {
		return nil
	}
	return n.awaitOthers(ctx, request)
}

// awaitOthers waits until enough other nodes have confirmed a request to flush the offsets.
func (n *Node) awaitOthers(ctx context.Context, request int64) error {
	timeout := cmp.Or(n.options.Replication.AckTimeout, defaultAckTimeout)
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); {
		limited, cancel := context.WithTimeout(ctx, min(recountInterval, time.Until(deadline)))
		err := n.offsets.AwaitFlushed(limited, request, n.areEnough)
		cancel()
		if err == nil {
			return nil
		}
		if err := cmp.Or(n.CheckOpen(), ctx.Err()); err != nil {
			return wake.Explain(err, "the offsets are saved at this node, but too few others have confirmed them")
		}
	}
	return fmt.Errorf("the offsets are saved at this node, but %w (%v)", replication.ErrNotHeld, timeout)
}

// areEnough reports whether offsets are as safe as an acknowledged message if they are at some other nodes.
func (n *Node) areEnough(others []string) bool {
	o := &n.options.Replication
	if len(others) < n.replication.Acks() {
		return false
	}
	if o.Lease == nil {
		return true
	}
	inSync := n.replication.Status().InSync
	if len(inSync) == 0 { // only a master knows the set
		master := n.router.Master().Name
		return slices.Contains(others, master)
	}
	lacksOffsets := func(name string) bool { return name != o.Name && !slices.Contains(others, name) }
	return !slices.ContainsFunc(inSync, lacksOffsets)
}
