package main

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/internal/node/operate"
	"github.com/warmlog/warmlog/internal/node/workqueue"
)

func (a *app) deadLetters() *cobra.Command {
	cmd := a.listDeadLetters("dead-letters")
	cmd.Short = "List and retry the dead letters of an embedded node"
	cmd.Long = `dead-letters works with the jobs that have failed for good in a work queue of an embedded node.
Without a subcommand it lists them. Any node of the group passes the command on to its master.

A broker keeps the dead letters of its clients in the topic %DLQ%GROUP, which cat prints.`
	cmd.AddCommand(a.listDeadLetters("list"), a.retryDeadLetters())
	return cmd
}

// letterFlags name the dead letters of a group.
type letterFlags struct {
	group  string
	target targetFlags
}

func (f *letterFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.group, "group", "", "consumer group")
	_ = cmd.MarkFlagRequired("group")
	f.target.requireNode(cmd)
}

func (f *letterFlags) use(cmd *cobra.Command, run func(*nodeClient) error) error {
	if f.group == "" {
		return misuse{errors.New("--group must not be empty")}
	}
	return f.target.useNode(cmd, run)
}

func (a *app) listDeadLetters(name string) *cobra.Command {
	var f letterFlags
	cmd := &cobra.Command{
		Use:   name + " --node HOST:PORT --group GROUP",
		Short: "List the dead letters of a group",
		Long: `list prints the dead letters that were not retried, the oldest first. Each has its ID, the place
of its job, the number of attempts and the last error. Its message is in queue 0 of the topic
%DLQ%GROUP, at the offset ID.`,
		Example: `  warmlog dead-letters --node 10.0.0.1:7000 --secret-file secret --group senders`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.use(cmd, func(c *nodeClient) error { return a.runListDeadLetters(c, f.group) })
		},
	}
	f.register(cmd)
	return cmd
}

func (a *app) runListDeadLetters(c *nodeClient, group string) error {
	var all []workqueue.DeadLetter
	for request := (operate.Request{Op: operate.ListDeadLetters, Group: group}); ; {
		answer, err := c.ask(request)
		if err != nil {
			return err
		}
		if len(answer.Letters) == 0 {
			break
		}
		all = append(all, answer.Letters...)
		request.ID = all[len(all)-1].ID + 1
	}
	return printTable(a, "id\ttopic\tqueue\toffset\tattempts\terror", all, func(l workqueue.DeadLetter) []string {
		return []string{
			fmt.Sprint(l.ID), l.Topic, fmt.Sprint(l.QueueID), fmt.Sprint(l.Offset), fmt.Sprint(l.Attempts), l.Error,
		}
	})
}

// retriedJSON is the result of the retry of one dead letter.
type retriedJSON struct {
	Group string `json:"group"`
	ID    int64  `json:"retried"`
}

func (a *app) retryDeadLetters() *cobra.Command {
	var f letterFlags
	cmd := &cobra.Command{
		Use:   "retry ID... --node HOST:PORT --group GROUP",
		Short: "Make dead letters due again",
		Long: `retry makes dead letters due again, with all their attempts, for their own group alone. Such a
job runs beside the later jobs of its key, and not in their order. The command stops at a letter
that does not exist or was retried before, so no letter is retried twice.`,
		Example: `  warmlog dead-letters retry 0 3 --node 10.0.0.1:7000 --secret-file secret --group senders`,
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var ids []int64
			for _, word := range args {
				id, err := strconv.ParseUint(word, 10, 63)
				if err != nil {
					return misuse{fmt.Errorf("ID must be a number from 0 on, not %.50q", word)}
				}
				ids = append(ids, int64(id))
			}
			return f.use(cmd, func(c *nodeClient) error { return a.runRetryDeadLetters(c, f.group, ids) })
		},
	}
	f.register(cmd)
	return cmd
}

func (a *app) runRetryDeadLetters(c *nodeClient, group string, ids []int64) error {
	for _, id := range ids {
		request := operate.Request{Op: operate.RetryDeadLetter, Group: group, ID: id}
		if _, err := c.change(request, "warmlog dead-letters lists those that are left"); err != nil {
			return err
		}
		if !a.json {
			printf(a.out, "dead letter %d of group %s is due again\n", id, printable(group))
		} else if err := writeJSON(a.out, retriedJSON{group, id}); err != nil {
			return err
		}
	}
	return nil
}
