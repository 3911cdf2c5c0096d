package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/broker/remoting"
	"github.com/warmlog/warmlog/internal/files/tables"
	"github.com/warmlog/warmlog/progress"
)

func (a *app) reset() *cobra.Command {
	var f resetFlags
	cmd := &cobra.Command{
		Use:   "reset (--broker | --node) HOST:PORT --group GROUP --topic TOPIC (--to TIME | --offset OFFSETS)",
		Short: "Make a consumer group continue at a time or at offsets",
		Long: `reset makes a group continue at the first message that was stored at or after a time, in each
queue of a topic. It prints the former and the new offsets. A time is written as for find:
--to 0 repeats all messages, and --to now skips them. A time in the future is refused, and
so is a number that would be a time before 2001. --dry-run changes nothing.

--offset moves the group to offsets instead. It takes pairs of queue and offset, or one
offset together with --queue. To undo a reset, give it the former offsets. At a terminal,
reset prints that flag. All offsets are checked before the group moves, and one whose message
has expired is refused. An undo is not exact in two cases. In a queue in which the group had
no offset, the group returns to the first message. And a group that pops returns to its oldest
unacknowledged message, so it also gets the later ones again.

Consumers can be stopped or running, and can pull or pop. Running ones move with their next
request, and first finish the messages that they have. Groups that broadcast keep their
offsets in their clients, and cannot be reset. RocketMQ's Go client takes about 20 s to follow.
If it stops in the first seconds, it can commit its former offset and so undo the reset.

At an embedded node the group needs an offset in the topic, so it must have run before. It can
also be a work queue. That one moves like a group that pops, and its running jobs lose their receipts.

The command changes one broker group, at its master, and is safe to repeat. With access
control the user needs Update on the group and the topic, and Get on both to see the former
offsets or for --dry-run.`,
		Example: `  warmlog reset --broker 127.0.0.1:10911 --group billing --topic orders --to '2h ago' --dry-run
  warmlog reset --broker 127.0.0.1:10911 --group billing --topic orders --queue 3 --to now
  warmlog reset --broker 127.0.0.1:10911 --group billing --topic orders --offset 0=5000,1=4870
  warmlog reset --node 10.0.0.1:7000 --secret-file secret --group senders --topic mails --to 0`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.check(cmd.Flags().Changed); err != nil {
				return misuse{err}
			}
			a.noteReading("to", f.to)
			return a.useGroup(cmd, &f.target, func(c target) error { return a.runReset(c, &f) })
		},
	}
	f.register(cmd)
	return cmd
}

// resetTarget is the part of a target that reset needs.
type resetTarget interface {
	// formerOffsets returns the lags of the group in the topic, or none if the user may not see them. An error ends the
	// command.
	formerOffsets(f *resetFlags) ([]progress.Lag, error)
	queueBounds(topic string, queue int32) (first, end int64, err error)
	offsetByTime(topic string, queue int32, millis int64) (int64, error)
	// moveGroup moves the group in a queue, or in all if that is negative. Without an offset it moves to the time of
	// --to. remark is for the operator, and may be empty.
	moveGroup(f *resetFlags, queue int32, offset *int64) (moved []queueOffset, remark string, err error)
}

// resetJSON is the result of reset for one queue. The figures that need the permission Get can be absent.
type resetJSON struct {
	Group        string `json:"group"`
	Topic        string `json:"topic"`
	Queue        int32  `json:"queue"`
	FormerOffset *int64 `json:"formerOffset,omitempty"`
	Offset       int64  `json:"offset"`
	Lag          *int64 `json:"lag,omitempty"`
	DryRun       bool   `json:"dryRun,omitempty"`
}

func (a *app) runReset(c target, f *resetFlags) error {
	before, err := c.formerOffsets(f)
	if err != nil {
		return err
	}
	var moved []queueOffset
	switch {
	case f.dryRun:
		moved, err = previewReset(c, f)
	case f.offsets != nil:
		moved, err = a.resetToOffsets(c, f)
	default:
		moved, err = a.sendReset(c, f, f.queue, nil)
	}
	if err != nil && len(moved) == 0 {
		return err
	}
	former := map[int32]progress.Lag{}
	for _, lag := range before {
		former[lag.QueueID] = lag
	}
	results := make([]resetJSON, len(moved))
	for i, to := range moved {
		results[i] = resetJSON{Group: f.group, Topic: f.topic, Queue: to.queue, Offset: to.offset, DryRun: f.dryRun}
		if lag, ok := former[to.queue]; ok {
			results[i].FormerOffset, results[i].Lag = &lag.Offset, new(max(0, lag.End-to.offset))
		}
	}
	printed := a.printReset(results, f.dryRun)
	// Scripts may take any text on standard error for a problem.
	if undo := undoFlag(results); undo != "" && !f.dryRun && a.errScreen != nil {
		a.note("to undo this, reset the group with " + undo)
	}
	return cmp.Or(err, printed)
}

// sendReset is moveGroup that prints the remark.
func (a *app) sendReset(c target, f *resetFlags, queue int32, offset *int64) ([]queueOffset, error) {
	moved, remark, err := c.moveGroup(f, queue, offset)
	if remark != "" {
		a.note(remark)
	}
	return moved, err
}

// resetToOffsets needs a request for each queue. After an error it returns the queues that it has reset.
func (a *app) resetToOffsets(c target, f *resetFlags) (moved []queueOffset, err error) {
	// One wrong offset must not leave the group half moved. A user without Get has only the checks of the broker.
	if err := checkOffsets(c, f.topic, f.offsets); err != nil && !isRefusal(err, remoting.NoPermission) {
		return nil, err
	}
	for _, to := range f.offsets {
		got, err := a.sendReset(c, f, to.queue, &to.offset)
		if err == nil && !slices.Contains(got, to) {
			err = fmt.Errorf("this %s cannot reset a group to an offset", c.kind())
		}
		if err != nil {
			return moved, fmt.Errorf("%d of %d queues are reset; queue %d: %w",
				len(moved), len(f.offsets), to.queue, err)
		}
		moved = append(moved, to)
	}
	return moved, nil
}

// checkOffsets returns an error unless the queues exist, and each offset is that of a message or of the end.
func checkOffsets(c target, name string, offsets []queueOffset) error {
	topic, err := c.describeTopic(name)
	if err != nil {
		return err
	}
	for _, to := range offsets {
		if err := checkQueue(name, &topic.Topic, to.queue); err != nil {
			return err
		}
		first, end, err := c.queueBounds(name, to.queue)
		if err != nil {
			return err
		}
		if to.offset < first || to.offset > end {
			return fmt.Errorf("offset %d is not in queue %s/%d, which has %d to %d; nothing has changed",
				to.offset, name, to.queue, first, end)
		}
	}
	return nil
}

func checkQueue(name string, topic *tables.Topic, queue int32) error {
	if queues := max(topic.ReadQueues, topic.WriteQueues); queue >= queues {
		return fmt.Errorf("topic %s has no queue %d, but %d queues", name, queue, queues)
	}
	return nil
}

// previewReset returns the offsets that a reset would select, by requests that only read.
func previewReset(c target, f *resetFlags) (targets []queueOffset, err error) {
	if f.offsets != nil {
		if err := checkOffsets(c, f.topic, f.offsets); err != nil {
			return nil, err
		}
		return f.offsets, nil
	}
	topic, err := c.describeTopic(f.topic)
	if err == nil {
		err = checkQueue(f.topic, &topic.Topic, f.queue)
	}
	if err != nil {
		return nil, err
	}
	from, to := int32(0), topic.ReadQueues
	if f.queue >= 0 {
		from, to = f.queue, f.queue+1
	}
	for queue := from; queue < to; queue++ {
		offset, err := c.offsetByTime(f.topic, queue, f.to.First)
		if err != nil {
			return nil, err
		}
		targets = append(targets, queueOffset{queue, offset})
	}
	return targets, nil
}

// undoFlag returns the flag that moves a group back, or "" if it has not moved or its former offsets are unknown.
func undoFlag(results []resetJSON) string {
	var pairs []string
	for _, r := range results {
		if r.FormerOffset != nil && *r.FormerOffset != r.Offset {
			pairs = append(pairs, fmt.Sprintf("%d=%d", r.Queue, *r.FormerOffset))
		}
	}
	if pairs == nil {
		return ""
	}
	return "--offset " + strings.Join(pairs, ",")
}

func (a *app) printReset(results []resetJSON, dryRun bool) error {
	head := "group\ttopic\tqueue\tformer offset\toffset\tlag"
	if dryRun {
		head = "group\ttopic\tqueue\toffset\twould be\tlag would be"
	}
	known := func(n *int64) string {
		if n == nil {
			return "-"
		}
		return fmt.Sprint(*n)
	}
	return printTable(a, head, results, func(r resetJSON) []string {
		return []string{
			r.Group, r.Topic, fmt.Sprint(r.Queue), known(r.FormerOffset), fmt.Sprint(r.Offset), known(r.Lag),
		}
	})
}
