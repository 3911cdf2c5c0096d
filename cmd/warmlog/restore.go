package main

import (
	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/offline"
)

func (a *app) restore() *cobra.Command {
	var o offline.RestoreOptions
	cmd := &cobra.Command{
		Use:   "restore LOCATION DIR",
		Short: "Make a store from an archive, after the loss of all brokers",
		Long: `restore makes a store from the archive at LOCATION, which is written as for serve --archive.
Started with the same --archive, the store serves the archived messages at their offsets,
and its queues continue after them. It has the topics, groups and consumer offsets of the
last upload. An archive is no backup: restore lists what the store lacks.

A group whose offset is beyond the restored messages continues at the end of the queue. A
group that pops continues at its saved offset, and a work queue of an embedded node begins
anew. A retry of an old message is stored again, and searches by key find only new messages.
The store has no users, so give serve --admin-file, or it admits every client.

An archive has several heads if two copies of the log have written to it. restore uses the
one that was written last, unless --head names another.

DIR is a new or empty directory. restore reads no messages, and changes nothing in the
archive. If it is interrupted, DIR is empty, or has the folder .restoring and does not open.
Restore only the master, and give the other brokers empty directories: the steps are in
docs/backup.md#from-an-archive. A copy made by backup needs no restore.`,
		Example: `  warmlog restore s3://logs/broker-a /data/store
  warmlog serve /data/store --archive 's3://logs/broker-a?max-age=90d'`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir := args[1]
			from, err := parseLocation(args[0])
			if err != nil {
				return err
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
	return cmd
}

func (a *app) printRestored(dir string, r *offline.Restored) {
	printf(a.out, "%s has %d archived messages in %s, and %s of groups\nrestored from %s\n\nit lacks\n", printable(dir),
		r.Messages, plural(r.Queues, "queue", "queues"), plural(r.Offsets, "offset", "offsets"), r.Head)
	for _, line := range r.Lacks {
		printf(a.out, "    %s\n", escaped(line))
	}
	if len(r.OtherHeads) > 0 {
		printf(a.out, "\n'warmlog inspect' of the archive compares its heads, and --head restores another one\n")
	}
	printf(a.out, "\nnext: run 'warmlog serve %s' with the same --archive as before\n", printable(dir))
}
