package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/node/groupstate"
	"github.com/warmlog/warmlog/internal/store/sources"
)

func (a *app) giveUp() *cobra.Command {
	var broker brokerFlags
	var force bool
	cmd := &cobra.Command{
		Use:   "give-up NODE --broker HOST:PORT",
		Short: "Stop waiting for a lost node whose messages readers need",
		Long: `give-up lists the messages that only an absent node has, and how many of them each group has
not consumed. These are older messages, and those whose records are corrupt at the master. Their
readers wait for that node, which the condition source-absent names. If a source has got a new
disk, NODE means its former store, and the node may run. Without --force the command changes
nothing. It also accepts a node that the condition archive-unswept names.

With --force the readers skip those messages, also after a restart or a fail-over. If the node
connects again after all, the messages that it still has can be read again.

From a slave the command follows to the master. With access control it needs a super user.`,
		Example: `  warmlog give-up broker-1 --broker 127.0.0.1:10911
  warmlog give-up broker-1 --broker 127.0.0.1:10911 --force`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.useMaster(cmd, &broker, func(c *client) error { return a.runGiveUp(c, args[0], force) })
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "give the node up, and lose the listed messages")
	broker.require(cmd)
	return cmd
}

func (a *app) runGiveUp(c *client, name string, force bool) error {
	request := newRequest(groupstate.GiveUpCode, nil)
	request.Fields.Set("node", name)
	request.Fields.Set("force", strconv.FormatBool(force))
	var answer *remoting.Command
	var err error
	if force {
		answer, err = c.change(request, "warmlog status lists the sources")
	} else {
		answer, err = c.ask(request)
	}
	if isRefusal(err, remoting.NotSupported) {
		return fmt.Errorf("the server at %s waits for no node: it is no broker of warmlog, or too old", c.address)
	} else if err != nil {
		return err
	}
	var losses []sources.Loss
	if err := json.Unmarshal(answer.Body, &losses); err != nil {
		return c.malformed(err)
	}
	if err := a.printLosses(losses); err != nil {
		return err
	}
	if force {
		a.note("the node is given up")
	} else {
		a.note("nothing has changed: give the node up with --force")
	}
	return nil
}

func (a *app) printLosses(losses []sources.Loss) error {
	if a.json {
		for _, loss := range losses {
			if err := writeJSON(a.out, loss); err != nil {
				return err
			}
		}
		return nil
	}
	if len(losses) == 0 {
		printf(a.out, "no message depends on this node\n")
		return nil
	}
	w := tabwriter.NewWriter(a.out, 0, 8, 2, ' ', 0)
	printf(w, "topic\tqueue\tfrom\tbelow\tmessages\tunread\n")
	for _, l := range losses {
		var unread []string
		for _, group := range slices.Sorted(maps.Keys(l.Unread)) {
			unread = append(unread, fmt.Sprintf("%s: %d", printable(group), l.Unread[group]))
		}
		printf(w, "%s\t%d\t%d\t%d\t%d\t%s\n",
			printable(l.Topic), l.QueueID, l.From, l.To, l.To-l.From, cmp.Or(strings.Join(unread, ", "), "-"))
	}
	return w.Flush()
}
