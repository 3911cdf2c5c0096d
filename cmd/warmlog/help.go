package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/warmlog/warmlog/internal/broker/config"
)

// helpColumns is the width of a help with subjects.
const helpColumns = 120

// groupHelp makes the help of a command list its flags by their subjects.
func groupHelp(cmd *cobra.Command) {
	cmd.SetUsageFunc(func(cmd *cobra.Command) error {
		_, err := fmt.Fprintf(cmd.OutOrStderr(), "Usage:\n  %s\n\nExamples:\n%s\n%s\nGlobal Flags:\n%s",
			cmd.UseLine(), cmd.Example, flagsBySubject(cmd.LocalFlags()), cmd.InheritedFlags().FlagUsages())
		return err
	})
}

// flagsBySubject returns the help of flags, with a heading for each subject. Flags without one come last.
func flagsBySubject(all *pflag.FlagSet) string {
	var help strings.Builder
	for _, subject := range append(config.Subjects(), "") {
		var flags pflag.FlagSet
		flags.SortFlags = true
		all.VisitAll(func(f *pflag.Flag) {
			if config.SubjectOf(f) == subject {
				flags.AddFlag(f)
			}
		})
		if flags.HasAvailableFlags() {
			fmt.Fprintf(&help, "\n%s:\n%s", cmp.Or(subject, "Flags"), flags.FlagUsagesWrapped(helpColumns))
		}
	}
	return help.String()
}
