package main

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/groupstate"
)

type inSyncFlags struct {
	broker         brokerFlags
	until, atSlave bool
}

func (a *app) inSync() *cobra.Command {
	var f inSyncFlags
	cmd := &cobra.Command{
		Use:   "in-sync SLAVES --broker HOST:PORT",
		Short: "Change the number of slaves that must have a message",
		Long: `in-sync changes the number of slaves that must have a message before the master acknowledges
it, and prints the state as status does. Sends pause while the slaves learn the number. It
replaces the --in-sync of serve, also after a restart. The command waits for up to 10 s until
the slaves are in sync again, and names those that are not.

Lower the number when a slave is lost for long, so that the master accepts messages again.
With --until-in-sync the former number returns by itself, once so many slaves have kept up
for --dead-after. The command without that flag ends such a temporary lowering.

The number belongs to the group, so a new master waits for as many slaves as the last one did.
A higher --in-sync of that broker counts only if the number has not been changed since the
broker first started with that flag.

If a slave will have too few slaves of its own after its promotion, run the command with
--slave at that slave shortly before you promote it, and do not restart it in between. Without
--slave, a slave refuses the command.

A slave that runs but is cut off while you lower the number still assumes that each message has
the former number of copies. Let it follow the master before you promote it. Otherwise its
promotion can lose acknowledged messages without asking for --force.

With access control the user needs Get and Update on the cluster.`,
		Example: `  warmlog in-sync 0 --until-in-sync --broker 127.0.0.1:10911
  warmlog in-sync 1 --broker 127.0.0.1:10911`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			slaves, err := strconv.ParseUint(args[0], 10, 16)
			if err != nil {
				return misuse{fmt.Errorf("SLAVES must be a number from 0 to 65535, not %q", args[0])}
			}
			return f.broker.use(cmd, func(c *client) error { return a.runInSync(c, &f, int(slaves)) })
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.until, "until-in-sync", false, "lower the number only until enough slaves are in sync again")
	flags.BoolVar(&f.atSlave, "slave", false, "change the number at a slave that you are about to promote")
	f.broker.require(cmd)
	return cmd
}

func (a *app) runInSync(c *client, f *inSyncFlags, slaves int) error {
	before, err := c.state()
	switch {
	case err != nil:
		return err
	case before.Role == groupstate.Slave && !f.atSlave:
		return fmt.Errorf("%w; if you are about to promote this slave, set --slave", c.referToMaster())
	}
	change := fmt.Sprint("in-sync=", slaves)
	if f.until {
		change += ",until-in-sync"
	}
	answer, err := c.change(newRequest(remoting.UpdateBrokerConfig, []byte(change)), "warmlog status shows the number")
	if err != nil {
		return err
	}
	if answer.Remark != "" {
		a.note(answer.Remark)
	}
	return a.printStateAfter(c, before, "the broker has the new number")
}
