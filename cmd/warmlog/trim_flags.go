package main

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/internal/broker/typed"
	"github.com/warmlog/warmlog/internal/node/purge"
)

// trimFlags are the flags of trim.
type trimFlags struct {
	topic                  string
	queue                  int32
	below                  int64
	before                 typed.Time
	allQueues, all, dryRun bool
	wait                   time.Duration
	target                 targetFlags
}

func (f *trimFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.topic, "topic", "", "topic of the queues")
	flags.Int32Var(&f.queue, "queue", 0, "queue of the topic")
	flags.BoolVar(&f.allQueues, "all-queues", false, "trim each queue of the topic")
	flags.Int64Var(&f.below, "below", 0, "`offset` of the first message to keep")
	flags.Var(typed.Millis(&f.before), "before", "store `time` of the first message to keep")
	flags.BoolVar(&f.all, "all", false, "remove all messages of the selected queues")
	flags.BoolVar(&f.dryRun, "dry-run", false, "show what would be removed, and change nothing")
	flags.Var(typed.Duration(&f.wait, 0), "wait", "how long to wait for another writer of the store")
	f.target.register(cmd)
}

// request checks the flags, and returns their selection. Only --all-queues selects more than one queue.
func (f *trimFlags) request(changed func(name string) bool) (purge.Request, error) {
	r := purge.Request{Topic: f.topic, AllQueues: f.allQueues, All: f.all, DryRun: f.dryRun}
	if !f.allQueues {
		r.Queue = &f.queue
	}
	var limits []string
	if changed("below") {
		r.Below, limits = &f.below, append(limits, "--below")
	}
	if changed("before") {
		r.Before, limits = &f.before.First, append(limits, "--before")
	}
	if f.all {
		limits = append(limits, "--all")
	}
	namesQueues := changed("queue") || f.allQueues
	switch {
	case f.topic == "" || len(limits) == 0:
		return r, errors.New("--topic and one of --all, --before and --below are required")
	case len(limits) > 1:
		return r, fmt.Errorf("%s exclude each other", strings.Join(limits, " and "))
	case changed("queue") && f.allQueues:
		return r, errors.New("--queue and --all-queues exclude each other")
	case r.Below == nil && !namesQueues: // a user could expect either queue 0 or the whole topic
		return r, fmt.Errorf("%s needs --queue or --all-queues", limits[0])
	case f.queue < 0 || f.below < 0 || f.wait < 0:
		return r, errors.New("--queue, --below and --wait must not be negative")
	case changed("wait") && (changed(brokerFlag) || changed(nodeFlag)):
		return r, errors.New("--wait is for a directory, not for --broker or --node")
	}
	err := checkTimeOfChange("before", f.before, "to remove all messages, use --all", "for an offset, use --below")
	return r, cmp.Or(err, f.target.check(changed))
}

// selectionFlags returns the flags that make a request, quoted for a shell.
func selectionFlags(r *purge.Request) string {
	text := "--topic " + shellWord(r.Topic)
	if r.AllQueues {
		text += " --all-queues"
	} else {
		text += fmt.Sprint(" --queue ", *r.Queue)
	}
	switch {
	case r.Below != nil:
		return text + fmt.Sprint(" --below ", *r.Below)
	case r.Before != nil:
		return text + " --before " + time.UnixMilli(*r.Before).UTC().Format(time.RFC3339Nano)
	}
	return text + " --all"
}

// shellWord quotes a word unless a shell takes it as it is. The name of a topic can contain a pipe.
func shellWord(word string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-%."
	if strings.Trim(word, plain) == "" {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
