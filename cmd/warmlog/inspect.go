package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/broker/takeover"
	"github.com/warmlog/warmlog/internal/node/offsets"
	"github.com/warmlog/warmlog/internal/store/parts"
	"github.com/warmlog/warmlog/message"
	"github.com/warmlog/warmlog/offline"
)

// infoJSON is the output of inspect with --json.
type infoJSON struct {
	*offline.Info
	Recovery recoveryJSON     `json:"recovery"`
	Takeover *takeover.Survey `json:"takeover,omitempty"`
	// WorkGroups are the groups of the journal. Those with committed offsets are in Info.Groups.
	WorkGroups []workGroupJSON `json:"workGroups,omitempty"`
}

// recoveryJSON is the place where recovery would end the log.
type recoveryJSON struct {
	Cut    int64  `json:"cut"` // physical offset
	File   string `json:"file"`
	Offset int64  `json:"offset"` // in the file
	Kind   string `json:"kind"`
}

func (a *app) inspect() *cobra.Command {
	var head string
	cmd := &cobra.Command{
		Use:   "inspect DIR",
		Short: "Show the state and the files of a store",
		Long: `inspect shows segments, queues, index files and consumer progress, the checkpoint, whether
the store is in use or was closed, and where recovery would end the log. For a store of RocketMQ it
also shows the work that serve would import, and the state for which serve would refuse it.

After a kill the offsets of groups include the commits in the log.

` + archiveArgumentHelp + `
inspect then shows its size, its queues, its branches, and the times for restore --at.`,
		Example: `  warmlog inspect /data/store
  warmlog inspect s3://logs/broker-a
  warmlog inspect /data/store --json`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case isArchive(args[0]):
				return readArchive(cmd.Context(), args[0], head, func(r *archiveReader) error {
					return a.inspectArchive(cmd.Context(), r)
				})
			case head != "":
				return errHeadOfStore
			}
			return a.read(cmd.Context(), args[0], warmlog.Options{}, func(store *warmlog.Store) error {
				return a.runInspect(cmd.Context(), store)
			})
		},
	}
	registerHead(cmd, &head)
	return cmd
}

func (a *app) runInspect(ctx context.Context, store *warmlog.Store) error {
	if err := parts.Of(store).IgnoreWatermark(ctx); err != nil {
		return err
	}
	info, err := offline.Inspect(ctx, store)
	if err != nil {
		return err
	}
	if committed, err := readOffsets(ctx, store); err == nil {
		info.Groups = committed
	} else if !slices.Contains(info.Notes, err.Error()) {
		info.Notes = append(info.Notes, "the offsets may lack the commits in the log: "+err.Error())
	}
	survey, err := surveyTakeover(ctx, store)
	if err != nil {
		return err
	}
	groups, err := readWorkGroups(ctx, store)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		info.Notes = append(info.Notes, "the work groups cannot be read: "+err.Error())
	}
	if a.json {
		end := recoveryJSON{info.MaxOffset, info.End.File, info.End.Offset, message.KindName(info.End)}
		return writeJSON(a.out, infoJSON{info, end, survey, groups})
	}
	a.printInfo(info, groups)
	a.printTakeover(survey)
	return nil
}

// readOffsets returns the offsets of the groups with the commits in the log. offline.Inspect reads only their file.
func readOffsets(ctx context.Context, store *warmlog.Store) ([]offline.GroupInfo, error) {
	state, err := readReplication(store.Dir())
	if err != nil {
		return nil, err
	}
	table, err := offsets.Read(ctx, store, state.Epochs, slog.New(slog.DiscardHandler)) // Inspect notes a bad file
	if err != nil {
		return nil, err
	}
	groups := []offline.GroupInfo{}
	for k, offset := range table.Current().All() {
		groups = append(groups, offline.GroupInfo{Group: k.Group, Topic: k.Topic, QueueID: k.Queue, Offset: offset})
	}
	slices.SortFunc(groups, func(a, b offline.GroupInfo) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID))
	})
	return groups, nil
}

func (a *app) printInfo(i *offline.Info, groups []workGroupJSON) {
	printf(a.out, "store        %s\n", printable(i.Dir))
	printf(a.out, "log          physical offsets %d to %d, %s of %d bytes\n", i.MinOffset, i.MaxOffset, plural(len(i.Segments), "segment", "segments"), i.SegmentSize)
	if r := i.Archive; r != nil {
		printf(a.out, "archive      has the log up to %d: %s in %s; inspect its location for its queues\n",
			r.End, size(r.Bytes), plural(int(r.Objects), "object", "objects"))
	}
	printf(a.out, "state        %s\n", state(i))
	printf(a.out, "recovery     ends the log at %d: %s at byte %d (%s)\n",
		i.MaxOffset, filepath.Base(i.End.File), i.End.Offset, endReason(i.End))
	c := i.Checkpoint
	printf(a.out, "checkpoint   log %s, queues %s, index %s; offsets: master flushed %d, confirmed %d, dispatched %d\n",
		formatTime(c.PhysicTime), formatTime(c.LogicsTime), formatTime(c.IndexTime), c.MasterFlushed, c.ConfirmOffset, c.LogicsOffset)
	w := tabwriter.NewWriter(a.out, 0, 8, 2, ' ', tabwriter.AlignRight)
	printf(w, "\nsegment\tfrom\tto\tsize\t\n")
	for _, s := range i.Segments {
		printf(w, "%s\t%d\t%d\t%d\t\n", filepath.Base(s.File), s.From, s.To, s.Size)
	}
	_ = w.Flush()
	w = tabwriter.NewWriter(a.out, 0, 8, 2, ' ', 0)
	printf(w, "\ntopic\tqueue\tmin\tmax\tfirst stored\tlast stored\n")
	for _, q := range i.Queues {
		printf(w, "%s\t%d\t%d\t%d\t%s\t%s\n",
			printable(q.Topic), q.ID, q.Min, q.Max, queueTime(q.FirstTime), queueTime(q.LastTime))
	}
	if len(i.Index) > 0 {
		printf(w, "\nindex file\tkeys\tfrom\tto\tfirst key\tlast key\n")
		for _, f := range i.Index {
			printf(w, "%s\t%d\t%d\t%d\t%s\t%s\n", filepath.Base(f.File), f.Keys, f.BeginOffset, f.EndOffset, formatTime(f.BeginTime), formatTime(f.EndTime))
			if f.Corruption != "" {
				printf(w, "\t%s\n", escaped(f.Corruption))
			}
		}
	}
	if len(i.Groups) > 0 {
		printf(w, "\ngroup\ttopic\tqueue\tnext offset\n")
		for _, g := range i.Groups {
			printf(w, "%s\t%s\t%d\t%d\n", printable(g.Group), printable(g.Topic), g.QueueID, g.Offset)
		}
	}
	_ = w.Flush()
	a.printWorkGroups(groups)
	for _, note := range i.Notes {
		printf(a.out, "\nnote: %s", a.advise(escaped(note)))
	}
	if len(i.Notes) > 0 {
		printf(a.out, "\n")
	}
}

// endReason says why the log ends. Each intact log ends where no record begins, so that is not called a corruption.
func endReason(end error) string {
	if errors.Is(end, message.ErrMagic) {
		return "no record follows"
	}
	return message.KindName(end)
}

func state(i *offline.Info) string {
	process := ""
	if i.PID > 0 {
		process = fmt.Sprintf(" by process %d", i.PID)
	}
	switch {
	case i.Running:
		return "in use" + process
	case i.Clean:
		return "closed"
	}
	return "not closed" + process
}

func queueTime(ms *int64) string {
	if ms == nil {
		return "-"
	}
	return formatTime(*ms)
}

// formatTime formats milliseconds since 1970.
func formatTime(ms int64) string {
	if ms <= 0 {
		return "-"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}
