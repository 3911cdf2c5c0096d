package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
)

func (a *app) verify() *cobra.Command {
	var o warmlog.Options
	var head string
	cmd := &cobra.Command{
		Use:   "verify DIR",
		Short: "Check all files of a store",
		Long: `verify reads the log, the queue files and the key index, compares them, and prints a line
for each corruption: file, byte and kind. It changes no data. A torn tail that recovery
removes, and queues or index that lack the newest messages, are no corruption; they are
noted. The exit code is 1 if there is corruption, or if the log lacks a part that
retention has not deleted.

verify leaves the places of corrupt records in warmlog/findings. The running or next writer
of the store then reports them, and has them repaired from a replica.

` + rateHelp + `

` + archiveArgumentHelp + `
verify then downloads and checks all its objects, without a limit of the rate.`,
		Example: `  warmlog verify /data/store
  warmlog verify /data/store --rate 50MB/s
  warmlog verify s3://logs/broker-a
  warmlog verify /data/store --json | jq -r 'select(.kind) | .file'`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch ctx := cmd.Context(); {
			case isArchive(args[0]) && o.MaxDiskRate > 0:
				return misuse{errors.New("--rate requires a store, not an archive")}
			case isArchive(args[0]):
				return readArchive(ctx, args[0], head, func(r *archiveReader) error { return a.verifyArchive(ctx, r) })
			case head != "":
				return errHeadOfStore
			default:
				return a.runVerify(ctx, args[0], o)
			}
		},
	}
	registerHead(cmd, &head)
	registerRate(cmd, &o, "that is read")
	return cmd
}

func (a *app) runVerify(ctx context.Context, dir string, o warmlog.Options) error {
	b := a.newBar()
	defer b.finish()
	report := func(c *message.CorruptionError) {
		b.finish()
		a.printCorruption(a.out, "", c)
	}
	store, err := a.openToRead(ctx, dir, o)
	if c, ok := asCorruption(err); ok {
		report(c)
	}
	if err != nil {
		return err
	}
	defer store.Close()
	if err := parts.Of(store).IgnoreWatermark(ctx); err != nil {
		return err
	}
	v, err := offline.Verify(ctx, store, b.update, report)
	b.finish()
	if err != nil {
		return err
	}
	if a.json {
		err = writeJSON(a.out, v)
	} else {
		for _, line := range v.Notes {
			printf(a.out, "note: %s\n", a.advise(escaped(line)))
		}
		printf(a.out, "checked %d bytes in %d segments, %d records, %d entries of %d queues, %d entries of %d index files: %d corrupt\n",
			v.Bytes, v.Segments, v.Records, v.Entries, v.Queues, v.IndexEntries, v.IndexFiles, v.Corruption)
	}
	if err == nil && v.Corruption > 0 {
		err = errReported
	}
	return err
}
