package main

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/broker/typed"
)

func (a *app) backup() *cobra.Command {
	var o warmlog.Options
	cmd := &cobra.Command{
		Use:   "backup DIR COPY",
		Short: "Make a consistent copy of a store, also while it runs",
		Long: `backup copies a store with its consumer progress. The store may be running. To restore it,
open the copy with warmlog or a RocketMQ broker.

COPY is a new or empty directory, or the last backup of DIR: then only files that have
changed are copied. The new backup is built in COPY.partial, or in COPY/.partial if COPY is
a mount point, and replaces the old one when it is complete.

If the store has lost messages of the last backup other than by retention, that backup
stays as it is, and the exit code is 1. That includes the messages which a slave leaves
behind when it starts over. The exit code is also 1 if the store lacks a part of its log.
After a start-over, keep that backup for as long as you need its messages, and back up into
another directory: emptying the quarantine does not end the refusal. If a store of RocketMQ
has lost its first segment, backup cannot tell that from retention.

The copy has only the local log, not the messages that only an archive has. It lacks the
directory voter, because a voter must not return with old votes.

To restore a store in a mount point or a link, empty that, and run 'cp -a COPY/. DIR'. If the
files then belong to another user than the one who runs the store, correct that with chown -R.

If root runs backup, COPY keeps its owner. If COPY is missing, or empty and owned by root, it
gets the owner of the store. To keep that user out of the backup, put it below a directory
that only root can enter.

On the same file system, full segments are hard links. They do not protect against a disk
failure, and retention does not free their space until the backup is replaced or removed.

` + rateHelp + `
Reads and writes count together, so the copy grows at half of that rate.`,
		Example: `  warmlog backup /data/store /backup/store
  warmlog backup /data/store /backup/store --rate 50MB/s`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.read(cmd.Context(), args[0], o, func(store *warmlog.Store) error {
				return a.runBackup(cmd.Context(), store, args[1], o)
			})
		},
	}
	cmd.Flags().Var(typed.Durations(&o.DelayLevels), "delay-levels",
		"`delays` of the levels of the store's broker (default RocketMQ's 18)")
	registerRate(cmd, &o, "that is read and written")
	return cmd
}

func (a *app) runBackup(ctx context.Context, store *warmlog.Store, dir string, o warmlog.Options) error {
	if err := store.Snapshot(ctx, dir); err != nil {
		return err
	}
	copied, err := a.openToRead(ctx, dir, o)
	if err != nil {
		return err
	}
	defer copied.Close()
	from, to := copied.Bounds()
	if a.json {
		return writeJSON(a.out, map[string]any{"dir": dir, "minOffset": from, "maxOffset": to})
	}
	printf(a.out, "%s has physical offsets %d to %d\n", printable(dir), from, to)
	return nil
}
