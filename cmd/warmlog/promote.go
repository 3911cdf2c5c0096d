package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/groupstate"
)

func (a *app) promote() *cobra.Command {
	var f targetFlags
	var force bool
	cmd := &cobra.Command{
		Use:   "promote (--broker | --node) HOST:PORT",
		Short: "Make a running slave the master",
		Long: `promote makes the slave at --broker the master, and prints its state as status does, once
the other brokers follow it. The slave first copies what it lacks from the brokers that run.
The former master becomes its slave, also after restarts. At a master the command does
nothing without --force. If a broker does not follow within 10 s, the command names it, and
prints the state nevertheless.

If the promotion could lose acknowledged messages, the command changes nothing and says why.
--force accepts that loss, which status then shows. With --lease a promotion needs --force,
and a group without a master.

Without --lease, the slave asks the brokers in --replica, and the slaves that the master has
seen within an hour. It needs no --force if all of them answer. With --in-sync N, up to N
brokers of the group may be silent, or unsure of their logs as after a power cut. But a former
master that may have acknowledged messages without a slave must answer. That is one with
--in-sync 0, with neither --in-sync nor --replica, or of RocketMQ. It is also any master whose
slaves have all been restarted since they followed it, because they may have missed a lowering.

A former master that was down leads again until it reaches a broker that knows of the
promotion. So start it only while the new master runs.

A former master can return with messages that slaves had confirmed, but that the present master
lacks. It then keeps them and does not follow, and both brokers report the conflict. To give
those messages up, run the command with --force at the present master.

The same holds for an embedded slave at --node. A node of package cluster has a lease.

With access control the user needs Get and Update on the cluster.`,
		Example: `  warmlog promote --broker 127.0.0.1:10921
  warmlog promote --broker 127.0.0.1:10921 --force`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.useTarget(cmd, &f, func(c target) error { return a.runPromote(c, force) })
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "promote the slave although messages may be lost")
	f.require(cmd)
	return cmd
}

func (a *app) runPromote(c target, force bool) error {
	before, err := c.state()
	if err != nil {
		return err
	}
	switch err := c.promote(force); {
	case err != nil && !force && strings.Contains(err.Error(), "a forced promotion loses"):
		return fmt.Errorf("%w; to accept that loss, set --force", err)
	case err != nil:
		return err
	case before.Role == groupstate.Master && !force:
		a.note("the " + c.kind() + " is the master already")
	}
	return a.printStateAfter(c, before, "the "+c.kind()+" is the master")
}

func (c *client) promote(force bool) error {
	change := "brokerId=0"
	if force {
		change += ",force"
	}
	_, err := c.change(newRequest(remoting.UpdateBrokerConfig, []byte(change)), "warmlog status shows the role")
	return err
}
