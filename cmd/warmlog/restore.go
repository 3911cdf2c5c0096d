package main

import (
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/internal/broker/typed"
	"github.com/warmlog/warmlog/offline"
)

func (a *app) restore() *cobra.Command {
	var o offline.RestoreOptions
	var at typed.Time
	cmd := &cobra.Command{
		Use:   "restore LOCATION DIR",
		Short: "Make a store from an archive, after the loss of all brokers",
		Long: `restore makes a store from the archive at LOCATION, which is written as for serve --archive.
Started with the same --archive, the store serves the archived messages at their offsets,
and its queues continue after them. It has the topics, groups and consumer offsets of the
last upload, and the tables of package kv. An archive is no backup: restore lists what the
store lacks.

A group whose offset is beyond the restored messages continues at the end of the queue. A
group that pops continues at its saved offset, and a work queue of an embedded node begins
anew. A retry of an old message is stored again, and searches by key find only new messages.
The store has no users, so give serve --admin-file, and create them again.

Each copy of a store writes a branch of the archive, and so does the restored one. It cannot
harm its original, even if that still runs. restore uses the branch that owns the archive. If
another one has newer messages, it may be the store of an earlier restore, so --head must
choose between them.

--at restores the state of an earlier time, such as before the deletion of a topic. inspect
shows the possible times, which reach back for the grace of the archive. They are by the clock
of the bucket, and S3 has them in whole seconds. A time is written as for find. A running
broker goes on to delete old states, so start the restored store soon.

DIR is a new or empty directory. restore checks that the objects exist, but reads only the
values of tables, and changes nothing in the archive. If it is interrupted, DIR is empty, or
has the folder .restoring and does not open. Restore only the master, and give the other
brokers empty directories: the steps are in docs/backup.md#from-an-archive. A copy made by
backup needs no restore.`,
		Example: `  warmlog restore s3://logs/broker-a /data/store
  warmlog serve /data/store --archive 's3://logs/broker-a?max-age=90d'
  warmlog restore s3://logs/broker-a /data/before --at '2h ago'`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir := args[1]
			from, err := parseLocation(args[0])
			if err != nil {
				return err
			}
			if cmd.Flags().Changed("at") {
				a.noteReading("at", at)
				o.At = time.UnixMilli(at.First)
			}
			r, err := offline.RestoreArchive(cmd.Context(), from.Bucket, dir, o)
			if err != nil {
				return err
			}
			if a.json {
				return writeJSON(a.out, r)
			}
			a.printRestored(dir, r)
			return nil
		},
	}
	registerHead(cmd, &o.Head)
	cmd.Flags().Var(typed.Millis(&at), "at", "`time` of the state to restore (default the last state)")
	return cmd
}

func (a *app) printRestored(dir string, r *offline.Restored) {
	printf(a.out, "%s has %d archived messages in %s, and %s of groups\n", printable(dir),
		r.Messages, plural(r.Queues, "queue", "queues"), plural(r.Offsets, "offset", "offsets"))
	if r.Keys != 0 {
		printf(a.out, "its tables have %s\n", plural(int(r.Keys), "key", "keys"))
	}
	printf(a.out, "restored from %s, as of %s\n\nit lacks\n", r.Head, formatTime(r.Written))
	for _, line := range r.Lacks {
		printf(a.out, "    %s\n", escaped(line))
	}
	if len(r.OtherHeads) > 0 {
		printf(a.out, "\n'warmlog inspect' of the archive compares its branches, and --head restores another one\n")
	}
	printf(a.out, "\nnext: run 'warmlog serve %s' with the same --archive as before\n", printable(dir))
	printf(a.out, "it writes the branch %s, and leaves the others as they are\n", r.Branch)
	printf(a.out, "    if it replaces its original:  warmlog archive take-over LOCATION %s\n", r.Branch)
	printf(a.out, "    after a rehearsal:            warmlog archive drop LOCATION %s\n", r.Branch)
}
