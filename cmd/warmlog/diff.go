package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/offline"
)

// diffJSON is the output of diff with --json.
type diffJSON struct {
	Relation string     `json:"relation"`
	From     int64      `json:"from"` // physical offsets of the common part
	To       int64      `json:"to"`
	Offset   *int64     `json:"offset"`
	A        sideOfDiff `json:"a"`
	B        sideOfDiff `json:"b"`
}

type sideOfDiff struct {
	Dir string `json:"dir"`
	Min int64  `json:"minOffset"`
	Max int64  `json:"maxOffset"`

	File       string          `json:"file,omitempty"`
	At         *int64          `json:"at,omitempty"`
	Byte       *int            `json:"byte,omitempty"`
	Record     *messageJSON    `json:"record,omitempty"`
	Corruption *corruptionJSON `json:"damage,omitempty"`
}

func (a *app) diff() *cobra.Command {
	var body bodyFlags
	cmd := &cobra.Command{
		Use:   "diff A B",
		Short: "Compare the logs of two stores",
		Long: `diff compares the logs of two stores byte for byte, such as those of a master and its
slave. It prints whether they are identical or one is a prefix of the other. Otherwise it
prints the first difference: physical offset, files, and the records there as cat prints
them.

If one log begins later, because old segments were deleted, only the common part is
compared. Queues and index are not compared; verify checks them against the log.

The stores may be in use. The exit code is 0 if the logs are identical over the common
part and end at the same offset, else 1. It is also 1 if a log lacks a part in its middle
or at its end.`,
		Example: `  warmlog diff /data/store /data/slave
  warmlog diff /data/store /data/slave --json | jq .relation`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error { return a.runDiff(cmd.Context(), args[0], args[1], body) },
	}
	body.register(cmd)
	return cmd
}

func (a *app) runDiff(ctx context.Context, one, other string, body bodyFlags) error {
	b := a.newBar()
	defer b.finish()
	d, err := offline.Diff(ctx, one, other, b.update)
	b.finish()
	if err != nil {
		return err
	}
	for _, side := range d.Sides {
		for _, note := range side.Notes {
			a.note(side.Dir + ": " + note)
		}
	}
	if a.json {
		err = writeJSON(a.out, diffLine(d, body))
	} else {
		err = a.printDiff(d, body)
	}
	if err == nil && d.Relation != offline.Identical {
		err = errReported
	}
	return err
}

func diffLine(d *offline.LogDiff, body bodyFlags) *diffJSON {
	line := &diffJSON{Relation: string(d.Relation), From: d.From, To: d.To}
	for i, to := range []*sideOfDiff{&line.A, &line.B} {
		side := &d.Sides[i]
		to.Dir, to.Min, to.Max = side.Dir, side.Min, side.Max
		if d.Relation != offline.Differ {
			continue
		}
		line.Offset = &d.Offset
		value := int(side.Byte)
		to.File, to.At, to.Byte = side.File, &side.At, &value
		if side.Record != nil {
			to.Record = messageLine(side.Record, body)
		}
		if side.Corruption != nil {
			to.Corruption = corruptionLine(side.Corruption)
		}
	}
	return line
}

func (a *app) printDiff(d *offline.LogDiff, body bodyFlags) error {
	one, other := &d.Sides[0], &d.Sides[1]
	if one.Min != other.Min && d.Relation != offline.Apart {
		printf(a.out, "%s begins at %d, %s at %d: comparing from %d on\n",
			printable(one.Dir), one.Min, printable(other.Dir), other.Min, d.From)
	}
	switch d.Relation {
	case offline.Identical:
		printf(a.out, "identical: %d bytes of the log, up to %d\n", d.To-d.From, d.To)
	case offline.Prefix:
		short, long := one, other
		if short.Max > long.Max {
			short, long = long, short
		}
		printf(a.out, "%s is a prefix of %s: it ends at %d, where %d bytes follow\n",
			printable(short.Dir), printable(long.Dir), short.Max, long.Max-short.Max)
	case offline.Apart:
		printf(a.out, "no common part: %s has physical offsets %d to %d, %s has %d to %d\n",
			printable(one.Dir), one.Min, one.Max, printable(other.Dir), other.Min, other.Max)
	case offline.Differ:
		printf(a.out, "the logs differ at physical offset %d\n", d.Offset)
		for i := range d.Sides {
			side := &d.Sides[i]
			printf(a.out, "%s at byte %d: %#02x, %s\n",
				printable(side.File), side.At, side.Byte, partOf(side))
			if side.Record == nil {
				continue
			}
			if err := writeJSON(a.out, messageLine(side.Record, body)); err != nil {
				return err
			}
		}
	}
	return nil
}

// partOf describes what a differing byte belongs to.
func partOf(side *offline.LogSide) string {
	switch {
	case side.Record != nil:
		return fmt.Sprintf("of the record at %d", side.Record.PhysicalOffset())
	case side.Corruption != nil:
		return fmt.Sprintf("of a corruption that begins at byte %d: %s", side.Corruption.Offset,
			errorText(side.Corruption.Err))
	}
	return "of the blank end of the segment"
}
