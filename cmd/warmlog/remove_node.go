package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/base/wake"
	"github.com/warmlog/warmlog/internal/node/groupstate"
	"github.com/warmlog/warmlog/internal/node/lifecycle"
)

func (a *app) removeNode() *cobra.Command {
	var f targetFlags
	cmd := &cobra.Command{
		Use:   "remove-node NODE (--broker | --node) HOST:PORT",
		Short: "Remove a broker or node from its group",
		Long: `remove-node removes a broker from its group, and prints the state as status does. NODE is its
name in status, or its address in --peers or --replica. The other brokers no longer wait for it,
and a promotion no longer counts it, also after a restart or a fail-over. With --self, its voter
leaves with it. If it has run one with --voter, also run warmlog voters remove.

The broker may be stopped or running. A running one stays out until it is restarted, and an
elected master first hands over. To make one broker of a pair with --self, remove the other one
before you stop it: without a majority of the voters, only warmlog voters recover helps. A static
group without a master cannot remove a node either: force a promotion first.

The command loses no message. It needs as many other slaves as --in-sync demands, and refuses a
node that has older messages than the others until you run give-up. A removed broker that
starts again returns to the group, and so does a new one with its name or address. Without
--lease it follows only once all other brokers have learnt of its return. Until then its fault
"refused" names the broker that you must start or remove. With --lease, a smaller group can
have a lower default of --in-sync, and sends then fail for a moment.

You can take the address out of --peers or --replica at any later time. With --node the command
removes an embedded node in the same way, as Node.Remove does.

From a slave the command follows to the master. With access control it needs a super user.`,
		Example: `  warmlog remove-node broker-2 --broker 127.0.0.1:10911
  warmlog remove-node 127.0.0.1:10932 --broker 127.0.0.1:10911
  warmlog remove-node 10.0.0.3:7000 --node 10.0.0.1:7000 --secret-file secret`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.useTarget(cmd, &f, func(c target) error {
				if broker, ok := c.(*client); ok {
					return a.removeThrough(cmd.Context(), broker, args[0])
				}
				return a.runRemoveNode(c, args[0])
			})
		},
	}
	f.require(cmd)
	return cmd
}

func (a *app) runRemoveNode(c target, node string) error {
	if err := c.removeNode(node); err != nil {
		return err
	}
	return a.printStateAfter(c, &groupstate.State{}, "the node is removed") // the removal has waited for the slaves
}

// removeThrough removes a node at the master of a broker. If the master is that node, it hands over, and the command
// goes on at its successor.
func (a *app) removeThrough(ctx context.Context, c *client, node string) error {
	if !c.isAtSlave() {
		return a.removeAtMaster(ctx, c, node)
	}
	master, err := a.follow(ctx, c)
	if err == nil {
		defer master.close()
		return a.removeAtMaster(ctx, master, node)
	}
	// Only the slave can tell whether it has no master because the voters have no majority.
	if !errors.Is(err, errNoAnswer) {
		if own := a.runRemoveNode(c, node); own == nil || isRefusal(own, remoting.InvalidParameter) {
			return own
		}
	}
	return err
}

func (a *app) removeAtMaster(ctx context.Context, c *client, node string) error {
	err := a.runRemoveNode(c, node)
	if err == nil || !strings.Contains(err.Error(), lifecycle.ErrHandedOver.Error()) {
		return err
	}
	for deadline := time.Now().Add(c.timeout); time.Now().Before(deadline) && wake.Pause(ctx, settleInterval); {
		var next *client
		if next, err = a.follow(ctx, c); err != nil {
			continue
		}
		err = a.runRemoveNode(next, node)
		next.close()
		if !isRefusal(err, remoting.ServiceNotAvailable) { // else it has not finished its start
			return err
		}
	}
	return fmt.Errorf("the master has handed over, but is not removed: repeat the command: %w", err)
}

func (c *client) removeNode(node string) error {
	request := newRequest(groupstate.RemoveNodeCode, nil)
	request.Fields.Set("node", node)
	_, err := c.change(request, "warmlog status lists the slaves")
	if isRefusal(err, remoting.NotSupported) {
		return fmt.Errorf("the server at %s removes no node: it is no broker of warmlog, or too old", c.address)
	}
	return err
}
