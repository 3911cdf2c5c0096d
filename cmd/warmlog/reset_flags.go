package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog/internal/broker/typed"
)

// resetFlags are the flags of reset.
type resetFlags struct {
	group, topic string
	queue        int32 // below 0: all
	to           typed.Time
	offsetTexts  []string
	dryRun       bool
	target       targetFlags

	offsets []queueOffset // set by check, sorted by queue; nil with --to
}

// queueOffset is an offset in a queue of a topic.
type queueOffset struct {
	queue  int32
	offset int64
}

func (f *resetFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.group, "group", "", "consumer group")
	flags.StringVar(&f.topic, "topic", "", "topic")
	flags.Int32Var(&f.queue, "queue", -1, "only this queue of the topic")
	flags.Var(typed.Millis(&f.to), "to", "store `time` of the next message that the group gets")
	flags.StringArrayVar(&f.offsetTexts, "offset", nil,
		"`offsets` of the next messages that the group gets: QUEUE=OFFSET,... or one OFFSET for --queue")
	flags.BoolVar(&f.dryRun, "dry-run", false, "show where the group would continue, and change nothing")
	for _, name := range []string{"group", "topic"} {
		_ = cmd.MarkFlagRequired(name)
	}
	f.target.require(cmd)
}

func (f *resetFlags) check(changed func(name string) bool) (err error) {
	switch {
	case f.group == "" || f.topic == "":
		return errors.New("--group and --topic must not be empty")
	case changed("to") == changed("offset"):
		return errors.New("either --to or --offset is required")
	case changed("queue") && f.queue < 0:
		return errors.New("--queue must not be negative")
	case changed("offset"):
		f.offsets, err = parseOffsets(strings.Join(f.offsetTexts, ","), f.queue)
		return err
	}
	return checkTimeOfChange("to", f.to, "to skip all messages, use --to now", "for an offset, use --offset")
}

// parseOffsets parses the list of --offset. only is the value of --queue.
func parseOffsets(list string, only int32) (offsets []queueOffset, err error) {
	items := typed.Fields(list)
	if len(items) == 0 {
		return nil, errors.New("--offset must not be empty")
	}
	if only >= 0 {
		offset, err := strconv.ParseUint(items[0], 10, 63)
		if err != nil || len(items) > 1 {
			return nil, fmt.Errorf("with --queue, --offset must be one number from 0 on, not %.50q", list)
		}
		return []queueOffset{{only, int64(offset)}}, nil
	}
	byQueue := map[int32]int64{}
	for _, item := range items {
		left, right, _ := strings.Cut(item, "=")
		queue, badQueue := strconv.ParseUint(left, 10, 31)
		offset, badOffset := strconv.ParseUint(right, 10, 63)
		if badQueue != nil || badOffset != nil {
			return nil, fmt.Errorf("--offset has %.50q: write QUEUE=OFFSET, or one offset together with --queue", item)
		}
		if _, repeats := byQueue[int32(queue)]; repeats {
			return nil, fmt.Errorf("--offset has queue %d twice", queue)
		}
		byQueue[int32(queue)] = int64(offset)
	}
	for _, queue := range slices.Sorted(maps.Keys(byQueue)) {
		offsets = append(offsets, queueOffset{queue, byQueue[queue]})
	}
	return offsets, nil
}
