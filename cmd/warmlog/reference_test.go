package main

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var updateReference = flag.Bool("update-reference", false, "write docs/reference/commands.md")

const (
	referenceFile    = "../../docs/reference/commands.md"
	referenceCommand = "go test ./cmd/warmlog -run TestCommandReferenceIsCurrent -update-reference"
)

const referenceHead = `# Commands

<!-- Generated from the help texts. Do not edit; run: ` + referenceCommand + ` -->

This page has the help of each command. A flag that several commands share is described once. In a checkout,
` + "`go run ./cmd/warmlog`" + ` runs the tool without installing it.
For completion in your shell, see ` + "`warmlog completion --help`" + `.

Results go to standard output, errors and notes to standard error. The exit code is 0 for success, 1 if a command fails
or finds a corruption or a difference, and 2 for wrong usage. All commands accept ` + "`--json` and `--help`" + `.

| command | purpose |
| --- | --- |
`

func TestCommandReferenceIsCurrent(t *testing.T) {
	want := commandReference()
	if *updateReference {
		if err := os.WriteFile(referenceFile, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(referenceFile)
	if err != nil {
		t.Error(err)
	}
	if string(got) != want {
		t.Errorf("docs/reference/commands.md is stale; in the root of the repository, run: %s", referenceCommand)
	}
}

// commandReference returns the text of docs/reference/commands.md.
func commandReference() string {
	all := withSubcommands(new(app).command())
	owners := flagOwners(all)
	var index, sections strings.Builder
	task := ""
	for _, cmd := range all {
		if cmd.HasParent() && !cmd.Parent().HasParent() && cmd.GroupID != task {
			task = cmd.GroupID
			fmt.Fprintf(&index, "| **%s Commands** | |\n", cmp.Or(task, "Additional"))
		}
		fmt.Fprintf(&index, "| %s | %s |\n", referenceLink(cmd, cmd.CommandPath()), cmd.Short)
		fmt.Fprintf(&sections, "\n## %s\n\n%s", cmd.CommandPath(), referenceSection(cmd, owners))
	}
	return referenceHead + index.String() + sections.String()
}

func referenceLink(cmd *cobra.Command, text string) string {
	return fmt.Sprintf("[`%s`](#%s)", text, strings.ReplaceAll(cmd.CommandPath(), " ", "-"))
}

func withSubcommands(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		all = append(all, withSubcommands(sub)...)
	}
	return all
}

// flagHelp is equal for flags that are the same in two commands.
type flagHelp struct{ name, usage, value string }

func helpOf(f *pflag.Flag) flagHelp { return flagHelp{f.Name, f.Usage, f.DefValue} }

// flagOwners returns the command whose section describes a flag: serve, because other pages rely on its full list, or
// else the first one that has the flag.
func flagOwners(all []*cobra.Command) map[flagHelp]*cobra.Command {
	owners := map[flagHelp]*cobra.Command{}
	for _, cmd := range all {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if owners[helpOf(f)] == nil || cmd.Name() == "serve" {
				owners[helpOf(f)] = cmd
			}
		})
	}
	return owners
}

// referenceSection returns the help of a command, including its hidden flags. It only names those that are
// described elsewhere.
func referenceSection(cmd *cobra.Command, owners map[flagHelp]*cobra.Command) string {
	var own pflag.FlagSet
	named := map[string][]string{} // by the beginning of their line
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Name == "help" || f.Usage == dirArgumentUsage { // the beginning of the page describes both
			return
		}
		owner := owners[helpOf(f)]
		if owner == cmd {
			f.Hidden = false
			own.AddFlag(f)
			return
		}
		label := "As in " + referenceLink(owner, owner.Name())
		named[label] = append(named[label], "`--"+f.Name+"`")
	})
	help := cmd.UseLine() + "\n\n" + strings.TrimSpace(cmd.Long) + "\n"
	if cmd.HasExample() {
		help += "\nExamples:\n" + cmd.Example + "\n"
	}
	section := "```text\n" + help + flagsBySubject(&own) + "```\n"
	for _, label := range slices.Sorted(maps.Keys(named)) {
		section += "\n" + label + ": " + strings.Join(named[label], ", ") + ".\n"
	}
	return section
}
