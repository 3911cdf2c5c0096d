package main

import (
	"bytes"
	"context"
	"errors"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/consumequeue"
	"github.com/warmlog/warmlog/message"
)

func (a *app) find() *cobra.Command {
	var q warmlog.KeyQuery
	var queue int32
	var time int64
	cmd := &cobra.Command{
		Use:   "find DIR",
		Short: "Find messages by key, or an offset by time",
		Long: `find --key prints the newest messages of a topic that have a key, in physical order.
--from and --to limit their store time.

find --time prints the offset of the first message of a queue that was stored at or after
a time, or the end of the queue. Times are milliseconds since 1970.`,
		Example: `  warmlog find /data/store --topic orders --key k1
  warmlog find /data/store --topic orders --key k1 --from 1700000000000 --to 1700000060000 --max 5
  warmlog find /data/store --topic orders --queue 0 --time 1700000000000`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			changed := cmd.Flags().Changed
			switch {
			case changed("time"):
				return a.findTime(cmd.Context(), args[0], q.Topic, queue, time)
			case q.Key == "" || q.Max <= 0:
				return misuse{errors.New("--key must not be empty, and --max must be positive")}
			case changed("to") && q.To == 0:
				q.To = -1 // 0 is no limit
			}
			return a.findKey(cmd.Context(), args[0], q)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&q.Topic, "topic", "", "topic")
	flags.StringVar(&q.Key, "key", "", "UNIQ_KEY or one of the KEYS of the message")
	flags.Int64Var(&q.From, "from", 0, "earliest store time")
	flags.Int64Var(&q.To, "to", 0, "latest store time")
	flags.IntVar(&q.Max, "max", 64, "maximum number of messages")
	flags.Int32Var(&queue, "queue", 0, "queue of the topic")
	flags.Int64Var(&time, "time", 0, "store time")
	_ = cmd.MarkFlagRequired("topic")
	cmd.MarkFlagsOneRequired("key", "time")
	cmd.MarkFlagsMutuallyExclusive("key", "time")
	cmd.MarkFlagsMutuallyExclusive("key", "queue")
	for _, name := range []string{"from", "to", "max"} {
		cmd.MarkFlagsMutuallyExclusive("time", name)
	}
	return cmd
}

func (a *app) findTime(ctx context.Context, dir, topic string, queue int32, time int64) error {
	store, err := a.openToRead(ctx, dir, warmlog.Options{})
	if err != nil {
		return err
	}
	defer store.Close()
	offset, err := store.OffsetByTime(ctx, topic, queue, time, consumequeue.Lower)
	if errors.Is(err, warmlog.ErrUnknownQueue) {
		a.note(err.Error())
		offset, err = 0, nil // as a broker does
	}
	if err != nil {
		return err
	}
	return writeJSON(a.out, map[string]int64{"offset": offset})
}

func (a *app) findKey(ctx context.Context, dir string, q warmlog.KeyQuery) error {
	store, err := a.openToRead(ctx, dir, warmlog.Options{})
	if err != nil {
		return err
	}
	defer store.Close()
	r, err := store.FindByKey(ctx, q)
	if err != nil {
		return err
	}
	p := printer{app: a, left: -1}
	p.watch(store)
	for _, c := range r.Corrupt {
		_ = p.print(nil, c)
	}
	var buf []byte
	for _, offset := range r.Offsets {
		v, b, err := store.Record(offset, buf)
		buf = b
		if err := p.print(&v, err); err != nil {
			return err
		}
	}
	p.unclaimed(store, func(v *message.View) bool {
		return string(v.Topic()) == q.Topic && bytes.Contains(v.Properties(), []byte(q.Key))
	})
	if r.More {
		a.note("there are older messages with this key")
	}
	return p.result()
}
