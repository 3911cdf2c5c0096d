// This file is added to the tool by an overlay of go build. It makes "warmlog __complete --compat-probe ”" print all
// commands and flags, also those that the help omits. It uses no name of the tool, so it fits every release.
package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func init() {
	const probe = "compat-probe"

	var describe func(cmd *cobra.Command, path string)
	describe = func(cmd *cobra.Command, path string) {
		cmd.InitDefaultHelpFlag()
		var required []string
		describeFlag := func(f *pflag.Flag) {
			if f.Name == probe {
				return
			}
			text := fmt.Sprintf("%s, default %q", f.Value.Type(), f.Value)
			if f.NoOptDefVal != "" {
				text += fmt.Sprintf(", without a value %q", f.NoOptDefVal)
			}
			fmt.Printf("%s --%s: %s\n", path, f.Name, text)
			if f.Shorthand != "" {
				fmt.Printf("%s -%s: --%s\n", path, f.Shorthand, f.Name)
			}
			if slices.Contains(f.Annotations[cobra.BashCompOneRequiredFlag], "true") {
				required = append(required, "--"+f.Name)
			}
		}
		cmd.LocalFlags().VisitAll(describeFlag)
		cmd.InheritedFlags().VisitAll(describeFlag)
		fmt.Printf("%s: command\n", path)
		fmt.Printf("%s (required flags): %s\n", path, strings.Join(required, " | "))
		for _, sub := range cmd.Commands() {
			if sub.Name() == cobra.ShellCompRequestCmd {
				continue
			}
			for _, name := range append([]string{sub.Name()}, sub.Aliases...) {
				describe(sub, path+" "+name)
			}
		}
	}

	// Cobra adds the flags of pflag.CommandLine to the root command, and passes that command to their completions.
	pflag.String(probe, "", "")
	_ = pflag.CommandLine.MarkHidden(probe)
	holder := &cobra.Command{}
	holder.Flags().AddFlag(pflag.Lookup(probe))
	complete := func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		describe(cmd.Root(), cmd.Root().Name())
		os.Exit(0)
		return nil, cobra.ShellCompDirectiveDefault
	}
	if err := holder.RegisterFlagCompletionFunc(probe, complete); err != nil {
		panic(err)
	}
}
