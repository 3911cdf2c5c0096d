package main

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/groupstate"
)

func (a *app) removeNode() *cobra.Command {
	var f targetFlags
	cmd := &cobra.Command{
		Use:   "remove-node NODE (--broker | --node) HOST:PORT",
		Short: "Remove a stopped broker or node from its group",
		Long: `remove-node removes a broker that you have stopped for good, and prints the state as status
does. NODE is its name in status, or its address in --replica. The other brokers no longer wait
for it, and a promotion no longer counts it, also after a restart or a fail-over.

The command loses no message. It needs as many other slaves as --in-sync demands, and refuses a
node that has older messages than the others until you run give-up. A removed broker that
starts again returns to the group, and so does a new one with its name or address. Without
--lease it follows only once all other brokers have learnt of its return. Until then its fault
"refused" names the broker that you must start or remove. With --lease, a smaller group can
have a lower default of --in-sync, and sends then fail for a moment.

You can take the address out of --replica at any later time. If the broker has run a voter, also
run warmlog voters remove. A group without a master cannot remove a node: force a promotion first.

With --node it removes an embedded node in the same way. If that is a node of package cluster,
the command also removes its voter. NODE is then its address in Peers.

From a slave the command follows to the master. With access control it needs a super user.`,
		Example: `  warmlog remove-node broker-2 --broker 127.0.0.1:10911
  warmlog remove-node 127.0.0.1:10932 --broker 127.0.0.1:10911
  warmlog remove-node 10.0.0.3:7000 --node 10.0.0.1:7000 --secret-file secret`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.useGroup(cmd, &f, func(c target) error { return a.runRemoveNode(c, args[0]) })
		},
	}
	f.require(cmd)
	return cmd
}

func (a *app) runRemoveNode(c target, node string) error {
	before, err := c.state()
	if err != nil {
		return err
	}
	if err := c.removeNode(node); err != nil {
		return err
	}
	return a.printStateAfter(c, before, "the node is removed")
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
