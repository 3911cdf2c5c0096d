package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/warmlog/warmlog/getmessage"
)

// startConfigured gives the node the role of its configuration, unless a promotion has changed it.
func (n *Node) startConfigured(ctx context.Context) error {
	st := n.state.get()
	switch {
	case n.o.Master == nil && st.Master != "" && !n.o.AcceptLoss:
		n.o.Logger.Warn("another node was promoted: this one is its slave, although it is configured as the master", "master", st.Master)
		return n.follow(ctx, At(st.Master))
	case n.o.Master != nil && !st.Promoted:
		return n.follow(ctx, n.o.Master)
	case n.o.Master != nil:
		n.o.Logger.Warn("this node was promoted: it is the master, although it is configured as a slave")
	case st.Master != "": // AcceptLoss is set for this start only
		if err := n.state.update(func(s *state) { s.Master = "" }); err != nil {
			return err
		}
	}
	return n.lead(ctx)
}

// lead makes the node the master. It accepts messages once it has what the other nodes have, as far as it has to wait for
// them.
func (n *Node) lead(ctx context.Context) error {
	others, doubt := n.others(), n.missing()
	switch ends := n.log.Ends(); {
	case doubt != "":
		if len(others) == 0 && !n.o.AcceptLoss {
			return fmt.Errorf("%w: %s; set Options.Replicas, or AcceptLoss", ErrIncomplete, doubt)
		}
	case len(n.o.Replicas) == 0: // an empty log is a new one
	case ends.Written <= ends.Min:
		doubt = "the log is empty"
	case n.Epoch() == 0:
		doubt = "the log has no epochs, and may be a restored backup"
	case n.suspect.Load():
		doubt = "the machine was restarted while the log was open"
	}
	n.leading.Store(true)
	if len(others) == 0 {
		if err := n.master.accept(ctx, n.o.AcceptLoss); err != nil {
			return err
		}
		n.beginRole(n.master.run)
		return nil
	}
	if err := n.log.SetRole(ctx, getmessage.Slave); err != nil {
		return err
	}
	n.beginRole(func(ctx context.Context) {
		lost, err := n.completeLog(ctx, others, doubt)
		for logged := new(causes); err == nil && ctx.Err() == nil; sleep(ctx, time.Second) { // the disk can be full
			failed := n.master.accept(ctx, lost)
			if failed == nil {
				n.master.run(ctx)
				return
			}
			if logged.isNew(failed) {
				n.o.Logger.Error("the master does not accept messages yet", "error", failed)
			}
		}
	})
	return nil
}

// others returns the addresses of the other nodes: the configured replicas, and those that were connected before.
func (n *Node) others() []string {
	all := slices.AppendSeq(slices.Clone(n.o.Replicas), maps.Values(n.state.get().Slaves))
	slices.Sort(all)
	return slices.Compact(all)
}

// missing returns why the log may lack messages that other nodes have, as far as the node itself knows; empty: it has all.
func (n *Node) missing() string {
	st := n.state.get()
	switch last := st.Epochs.last(); {
	case st.Incomplete > 0:
		return fmt.Sprintf("a copy of another log has ended at %d instead of %d", n.log.Ends().Written, st.Incomplete)
	case last.ID != st.Own:
		return fmt.Sprintf("another node was the master in the last epoch, %d", last.Number)
	}
	return ""
}

// retryInterval is the time between attempts to reach another node that is needed.
const retryInterval = 250 * time.Millisecond

var errReplaced = errors.New("this node was replaced by another master")

// completeLog copies what the other nodes have and this log lacks. If there is doubt that the log is complete, it waits for
// Options.Replicas, or for all others if there are none, unless Options.AcceptLoss is set. It returns whether messages may be
// lost.
func (n *Node) completeLog(ctx context.Context, others []string, doubt string) (lost bool, err error) {
	needed := func(address string) bool { return len(n.o.Replicas) == 0 || slices.Contains(n.o.Replicas, address) }
	var logged causes
	for waiting := others; ; sleep(ctx, retryInterval) {
		var missed []string
		for _, address := range waiting {
			n.setStarting("it copies what it lacks from " + address)
			err := n.copyMissing(ctx, address)
			if err == nil {
				continue
			}
			if ctx.Err() != nil {
				return false, ctx.Err()
			}
			missed = append(missed, address)
			if other := (*refusal)(nil); errors.As(err, &other) && other.Master != nil && !n.replaceOlder(ctx, address, other.Master) {
				return false, errReplaced
			}
			if errors.Is(err, ErrDiverged) {
				doubt = err.Error()
			}
			if logged.isNew(err) {
				n.o.Logger.Warn("another node has not been compared with this log", "address", address, "error", err, "needed", doubt)
			}
		}
		doubt = cmp.Or(doubt, n.missing()) // a copy may have been interrupted
		if waiting = missed; !slices.ContainsFunc(waiting, needed) || doubt == "" || n.o.AcceptLoss {
			n.master.compared.Store(len(waiting) == 0)
			return len(waiting) > 0 && n.o.AcceptLoss, nil
		}
		n.setStarting(fmt.Sprintf("%s; it waits for %q", doubt, waiting))
	}
}

func (n *Node) setStarting(reason string) {
	n.starting.Store(&reason)
	n.changed.Changed()
}
