package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/warmlog/warmlog"
	"github.com/warmlog/warmlog/internal/layout"
)

// retentionFlags select the messages that a broker deletes. The defaults are RocketMQ's.
type retentionFlags struct {
	warmlog.Retention
	disk []int

	ageGiven, diskGiven bool // --retention and --disk-limits are on the command line
}

func (f *retentionFlags) register(cmd *cobra.Command) {
	flags, r := cmd.Flags(), warmlog.RocketMQRetention()
	flags.DurationVar(&f.MaxAge, "retention", r.MaxAge, "age from which messages are deleted; 0 for no limit")
	flags.Int64Var(&f.MaxBytes, "retention-bytes", 0, "bytes of the log to keep; a new store gets segments of a quarter of it (default no limit)")
	flags.IntSliceVar(&f.disk, "disk-limits", []int{r.WarnAbove, r.DeleteAbove, r.RefuseAbove}, "disk use in percent above which to warn, delete at any age, and refuse messages; 0 for never")
	flags.BoolVar(&f.KeepUnread, "keep-unread", false, "delete messages that a consumer group has not read by age only")
}

// check validates the flags, and completes the Retention.
func (f *retentionFlags) check(changed func(name string) bool) error {
	f.ageGiven, f.diskGiven = changed("retention"), changed("disk-limits")
	switch {
	case f.MaxAge < 0 || f.MaxBytes < 0:
		return errors.New("--retention and --retention-bytes must not be negative")
	case slices.Equal(f.disk, []int{0}):
		return nil
	case len(f.disk) != 3 || slices.Min(f.disk) < 0 || slices.Max(f.disk) > 100:
		return errors.New("--disk-limits must be three percentages, or 0")
	}
	f.WarnAbove, f.DeleteAbove, f.RefuseAbove = f.disk[0], f.disk[1], f.disk[2]
	return nil
}

// applyTo switches off the defaults that delete messages, if a store is adopted and --retention is not given. Its
// operator may keep messages for longer than the default. applyTo returns a notice if nothing is deleted then.
func (f *retentionFlags) applyTo(dir string) notice {
	if f.ageGiven || !layout.IsAdopted(layout.Store(dir)) {
		return ""
	}
	f.MaxAge = 0
	if !f.diskGiven {
		f.DeleteAbove = 0
	}
	if f.MaxBytes > 0 || f.DeleteAbove > 0 {
		return ""
	}
	return "retention is off: RocketMQ or an earlier release of warmlog wrote this store, so nothing is deleted " +
		"until serve is started with --retention"
}

// String describes the limits for the operator.
func (f *retentionFlags) String() string {
	var rules []string
	add := func(on bool, format string, args ...any) {
		if on {
			rules = append(rules, fmt.Sprintf(format, args...))
		}
	}
	add(f.MaxAge > 0, "deleted after %v (--retention)", f.MaxAge)
	add(f.MaxBytes > 0, "deleted beyond %d bytes (--retention-bytes)", f.MaxBytes)
	add(f.DeleteAbove > 0, "deleted at any age above %d %% disk use (--disk-limits)", f.DeleteAbove)
	add(len(rules) == 0, "never deleted")
	add(f.KeepUnread, "kept up to their age limit if unread")
	add(f.RefuseAbove > 0, "refused above %d %% disk use", f.RefuseAbove)
	return "messages are " + strings.Join(rules, ", ")
}
