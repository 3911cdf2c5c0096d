package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/node/topiclag"
	"github.com/warmlog/warmlog/progress"
)

type lagsFlags struct {
	group, topic string // empty: all
	queues       bool
	target       targetFlags

	withoutMaster bool // the target turned out to be a slave that follows none
}

func (a *app) lags() *cobra.Command {
	var f lagsFlags
	cmd := &cobra.Command{
		Use:   "lags DIR | --broker HOST:PORT | --node HOST:PORT",
		Short: "Show how many messages each consumer group has left",
		Long: `lags shows the unread messages of each group in each topic, the largest lag first. A group
counts in the queues in which it has an offset. Trimmed and expired messages do not count.
A group that pops counts from its oldest unacknowledged message, and a work queue of an
embedded node counts its unacknowledged messages. Groups that broadcast are unknown.

DIR is the store of a broker, of an embedded node or of RocketMQ. No file is changed. After
a kill the lags include the commits in the log. Beside a running process they can lack the
commits of the last seconds. Only the messages in DIR count, not those that only an archive
or another node has. In a store of RocketMQ, a group that pops counts from the first message
that it has not popped.

A slave without a master knows neither the ends of the queues nor the latest commits. It
shows "unknown (3 here)" for three unread messages in its own log, and withoutMaster in JSON.

The command fails if --group or --topic select no offset. With access control the user needs
Get on the cluster, the groups and their topics; with --group only on the latter two. Without
Get on the cluster, the queues in which the group has no offset count too, from their first
message on.`,
		Example: `  warmlog lags --broker 127.0.0.1:10911
  warmlog lags --broker 127.0.0.1:10911 --group billing --queues
  warmlog lags --node 10.0.0.1:7000 --secret-file secret
  warmlog lags /data/store --topic orders --json`,
		Args: dirOrBroker,
		RunE: func(cmd *cobra.Command, args []string) error {
			changed := cmd.Flags().Changed
			if changed("group") && f.group == "" || changed("topic") && f.topic == "" {
				return misuse{errors.New("--group and --topic must not be empty")}
			}
			if len(args) == 0 {
				return a.useTarget(cmd, &f.target, func(c target) error { return a.lagsAtTarget(c, &f) })
			}
			if err := f.target.check(changed); err != nil {
				return misuse{err}
			}
			return a.read(cmd.Context(), args[0], warmlog.Options{}, func(store *warmlog.Store) error {
				return a.lagsOfStore(cmd.Context(), store, &f)
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.group, "group", "", "only this consumer group")
	flags.StringVar(&f.topic, "topic", "", "only this topic")
	flags.BoolVar(&f.queues, "queues", false, "print a row for each queue; --json always has the queues")
	f.target.register(cmd)
	return cmd
}

// lagsAtTarget prints the lags at a running broker or node.
func (a *app) lagsAtTarget(c target, f *lagsFlags) error {
	lags, err := c.lags(f)
	switch f.withoutMaster = c.lacksMaster(); {
	case err != nil && len(lags) == 0:
	case f.withoutMaster:
		a.note("the " + c.kind() + " is a slave without a master: " +
			"it knows only the messages and commits that it has itself")
	case c.isAtSlave():
		a.note("the " + c.kind() + " is a slave: its offsets and queues can be behind those of the master")
	}
	return a.printLags(f, lags, err)
}

func (f *lagsFlags) selects(group, topic string) bool {
	return (f.group == "" || group == f.group) && (f.topic == "" || topic == f.topic)
}

// lagJSON is the lag of a group in a topic.
type lagJSON struct {
	Group     string         `json:"group"`
	Topic     string         `json:"topic"`
	WorkQueue bool           `json:"workQueue,omitempty"` // see progress.Lag
	Lag       int64          `json:"lag"`                 // messages
	Queues    []queueLagJSON `json:"queues"`
	// WithoutMaster is set at a slave that follows none. The figures are then those of its own log, and the lag of the
	// group is unknown.
	WithoutMaster bool `json:"withoutMaster,omitempty"`
}

// cell returns a lag of the group for the table.
func (l *lagJSON) cell(messages int64) string {
	if l.WithoutMaster {
		return fmt.Sprintf("unknown (%d here)", messages)
	}
	return fmt.Sprint(messages)
}

type queueLagJSON struct {
	Queue     int32 `json:"queue"`
	Offset    int64 `json:"offset"`
	MaxOffset int64 `json:"maxOffset"`
	Lag       int64 `json:"lag"`
}

// sum returns the selected lags by group and topic, the largest first. A work queue can have the name of another group.
func (f *lagsFlags) sum(lags []progress.Lag) (sums []lagJSON) {
	for _, isWork := range []bool{false, true} {
		selected := slices.DeleteFunc(slices.Clone(lags), func(l progress.Lag) bool {
			return l.WorkQueue != isWork || !f.selects(l.Group, l.Topic)
		})
		for _, t := range topiclag.Sums(selected, math.MaxInt) {
			sum := lagJSON{Group: t.Group, Topic: t.Topic, WorkQueue: isWork, Lag: t.Messages}
			sum.WithoutMaster = f.withoutMaster
			for _, q := range t.Queues {
				sum.Queues = append(sum.Queues, queueLagJSON{q.QueueID, q.Offset, q.End, q.Messages()})
			}
			slices.SortFunc(sum.Queues, func(a, b queueLagJSON) int { return cmp.Compare(a.Queue, b.Queue) })
			sums = append(sums, sum)
		}
	}
	slices.SortStableFunc(sums, func(a, b lagJSON) int { return cmp.Compare(b.Lag, a.Lag) })
	return sums
}

// printLags prints the selected lags. incomplete is the error of those that are unknown, or nil.
func (a *app) printLags(f *lagsFlags, lags []progress.Lag, incomplete error) error {
	sums := f.sum(lags)
	switch {
	case len(sums) == 0 && incomplete != nil:
	case len(sums) == 0:
		return a.reportNoOffsets(f)
	case a.json:
		for _, sum := range sums {
			if err := writeJSON(a.out, sum); err != nil {
				return err
			}
		}
	default:
		a.printLagTable(sums, f.queues)
	}
	if len(sums) > 0 && incomplete != nil {
		return fmt.Errorf("some lags are missing: %w", incomplete)
	}
	return incomplete
}

// reportNoOffsets fails for a selection without offsets: a mistyped name must not look like a group without a lag.
func (a *app) reportNoOffsets(f *lagsFlags) error {
	switch {
	case f.group != "" && f.topic != "":
		return fmt.Errorf("group %q has no offset in topic %q", f.group, f.topic)
	case f.group != "":
		return fmt.Errorf("group %q does not exist, or has no offset", f.group)
	case f.topic != "":
		return fmt.Errorf("topic %q does not exist, or no group has an offset in it", f.topic)
	}
	a.note("no group has an offset")
	return nil
}

func (a *app) printLagTable(sums []lagJSON, byQueue bool) {
	w := tabwriter.NewWriter(a.out, 0, 8, 2, ' ', 0)
	if byQueue {
		printf(w, "group\ttopic\tqueue\toffset\tmax\tlag\n")
	} else {
		printf(w, "group\ttopic\tqueues\tlag\n")
	}
	for _, sum := range sums {
		names := printable(sum.Group)
		if sum.WorkQueue {
			names += " (work queue)"
		}
		names += "\t" + printable(sum.Topic)
		if !byQueue {
			printf(w, "%s\t%d\t%s\n", names, len(sum.Queues), sum.cell(sum.Lag))
			continue
		}
		for _, q := range sum.Queues {
			printf(w, "%s\t%d\t%d\t%d\t%s\n", names, q.Queue, q.Offset, q.MaxOffset, sum.cell(q.Lag))
		}
	}
	_ = w.Flush() // a.out keeps the error
}
