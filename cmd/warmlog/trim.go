package main

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/internal/node/purge"
)

func (a *app) trim() *cobra.Command {
	var f trimFlags
	cmd := &cobra.Command{
		Use:   "trim DIR | --broker HOST:PORT | --node HOST:PORT",
		Short: "Remove the first messages of a queue or a topic, or all of them",
		Long: `trim removes messages of a stopped store or a running broker, also unread ones: those below
an offset, those before a time, or all. The others keep their offsets, and new messages
continue the numbering. Messages that arrive during the command stay. It then deletes the
oldest segments in which no queue has a message any more, and names the topic that keeps
the next one.

--before and --all need --queue or --all-queues. --below alone means queue 0. A time is
written as for find. A time in the future is refused, and so is a number that would be a time
before 2001. An offset is refused if it is beyond the end of all selected queues. Otherwise
a queue that ends below it becomes empty.

--dry-run changes nothing: it shows what would go, and how many unread messages each group
would lose. It also works on the directory of a running broker. A group that pops counts from
its oldest unacknowledged message. Groups that broadcast keep their offsets in their clients,
and are not shown.

Retry and dead-letter topics can be trimmed, but no system topic. Timers, delayed messages and
open transactions that still wait are not in their topic yet, so they arrive later.

A trim also removes the messages that only a slave or the archive still has. The directory
does not list archived messages, so once a segment has gone to the archive, --dry-run needs
--broker. So does a --before that lies in the archive.

With --broker the master trims, and confirms that like a message, so the command fails if it
has too few slaves. The slaves follow, and free their disks at their next check of retention.
From a slave the command follows to the master. If several groups of brokers have the topic,
run the command for each of them. With access control it needs a super user. The connection
always uses TLS. The broker logs "messages trimmed", with the user, the address and the selection.

With --node any embedded node has its master trim in the same way.

A store has one writer: trim DIR fails while a broker uses the directory, or waits for it with
--wait. It refuses the store of a slave, and of a master that has had slaves, because a
write to one store alone can make their logs differ.

After a failure the output has the queues that were trimmed, and the error names the others.
A trim that has failed can still take effect. The command is safe to repeat, but --all and a
time such as '2h ago' then also select the messages that qualify by now.`,
		Example: `  warmlog trim /data/store --topic orders --queue 3 --below 5000
  warmlog trim --broker 127.0.0.1:10911 --topic orders --all-queues --before '2h ago' --dry-run
  warmlog trim --node 10.0.0.1:7000 --secret-file secret --topic orders --all-queues --all
  warmlog trim --broker 127.0.0.1:10911 --admin-file /etc/warmlog/admin --topic %DLQ%billing --queue 0 --all`,
		Args: dirOrBroker,
		RunE: func(cmd *cobra.Command, args []string) error {
			request, err := f.request(cmd.Flags().Changed)
			if err != nil {
				return misuse{err}
			}
			if err := refuseTable(request.Topic); err != nil {
				return err
			}
			a.noteReading("before", f.before)
			var result *purge.Result
			switch {
			case len(args) == 0:
				err = a.useGroup(cmd, &f.target, func(c target) (err error) {
					result, err = c.trim(request)
					return err
				})
			case request.DryRun:
				result, err = a.previewTrim(cmd.Context(), args[0], request)
			default:
				result, err = a.trimStore(cmd.Context(), args[0], f.wait, request)
			}
			if result == nil {
				return err
			}
			return cmp.Or(a.printTrim(&request, result), failureOf(result), err)
		},
	}
	f.register(cmd)
	return cmd
}

// trimJSON is the result of trim for one queue. Only the last queue has DeletedSegments and KeptBy.
type trimJSON struct {
	Topic           string `json:"topic"`
	Queue           int32  `json:"queue"`
	Trimmed         int64  `json:"trimmed"` // messages
	MinOffset       int64  `json:"minOffset"`
	MaxOffset       int64  `json:"maxOffset"`
	DeletedSegments int    `json:"deletedSegments"`
	KeptBy          string `json:"keptBy,omitempty"`
}

// trimLineJSON is a line of trim with --json. Only a dry run has more than a trimJSON.
type trimLineJSON struct {
	trimJSON
	DryRun bool           `json:"dryRun,omitempty"`
	Unread []purge.Unread `json:"unread,omitempty"`
}

func (a *app) printTrim(request *purge.Request, r *purge.Result) (err error) {
	switch {
	case len(r.Queues) == 0: // each has failed
	case a.json:
		err = a.printTrimJSON(request, r)
	default:
		a.printTrimText(request, r)
	}
	for _, note := range r.Notes {
		a.note(note)
	}
	return err
}

func (a *app) printTrimJSON(request *purge.Request, r *purge.Result) error {
	for i, q := range r.Queues {
		line := trimLineJSON{DryRun: request.DryRun, Unread: q.Unread, trimJSON: trimJSON{
			Topic: request.Topic, Queue: q.ID, Trimmed: q.Trimmed, MinOffset: q.MinOffset, MaxOffset: q.MaxOffset,
		}}
		if i == len(r.Queues)-1 {
			line.DeletedSegments, line.KeptBy = r.DeletedSegments, r.KeptBy
		}
		if err := writeJSON(a.out, line); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) printTrimText(request *purge.Request, r *purge.Result) {
	trimmed, has := "trimmed", "has"
	if request.DryRun {
		trimmed, has = "would trim", "would have"
	}
	for _, q := range r.Queues {
		printf(a.out, "%s %s: %s/%d %s the offsets %d to %d\n", trimmed, plural(int(q.Trimmed), "message", "messages"),
			printable(request.Topic), q.ID, has, q.MinOffset, q.MaxOffset)
		for _, u := range q.Unread {
			printf(a.out, "  group %s would lose %s\n",
				printable(u.Group), plural(int(u.Messages), "unread message", "unread messages"))
		}
	}
	if len(r.Queues) > 1 {
		printf(a.out, "%s %s in %d queues\n", trimmed, plural(int(r.Trimmed()), "message", "messages"), len(r.Queues))
	}
	if request.DryRun {
		return
	}
	printf(a.out, "deleted %s\n", plural(r.DeletedSegments, "segment", "segments"))
	if r.KeptBy != "" {
		printf(a.out, "topic %s keeps the oldest segment\n", printable(r.KeptBy))
	}
}

// failureOf returns the error for a result that is incomplete, or nil.
func failureOf(r *purge.Result) error {
	switch {
	case r.Failure == "":
		return nil
	case len(r.Failed) == 0:
		return errors.New(r.Failure)
	}
	return fmt.Errorf("%s; %d of %s not trimmed, or not confirmed: %s; the command is safe to repeat", r.Failure,
		len(r.Failed), plural(len(r.Failed)+len(r.Queues), "queue", "queues"), formatRanges(r.Failed))
}

// formatRanges formats sorted ids as in "0-3, 7".
func formatRanges(ids []int32) string {
	var ranges []string
	for len(ids) > 0 {
		n := 1
		for n < len(ids) && ids[n] == ids[n-1]+1 {
			n++
		}
		text := fmt.Sprint(ids[0])
		if n > 1 {
			text += fmt.Sprint("-", ids[n-1])
		}
		ranges, ids = append(ranges, text), ids[n:]
	}
	return strings.Join(ranges, ", ")
}
