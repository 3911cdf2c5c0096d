package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// commandSynonyms has the names that other tools give to a command.
var commandSynonyms = map[string][]string{
	"append":      {"produce", "publish", "put", "write"},
	"arbiter":     {"witness"},
	"backup":      {"copy", "snapshot"},
	"cat":         {"consume", "dump", "follow", "read", "tail"},
	"find":        {"query", "search"},
	"get":         {"pull"},
	"in-sync":     {"acks"},
	"inspect":     {"info", "list", "ls", "stats"},
	"lags":        {"offsets", "progress"},
	"nameservice": {"nameserver", "namesrv"},
	"promote":     {"elect"},
	"replicate":   {"slave"},
	"reset":       {"rewind", "seek", "skip"},
	"send":        {"produce", "publish"},
	"serve":       {"broker", "run", "start"},
	"users":       {"acl", "permissions"},
	"verify":      {"check", "fsck"},
}

// flagSynonyms has the names that other tools, or other commands, give to a flag.
var flagSynonyms = map[string][]string{
	"acks":     {"in-sync"},
	"broker":   {"addr", "address", "b", "host", "server"},
	"dir":      {"data", "data-dir", "path", "store"},
	"flushed":  {"fsync", "sync"},
	"follow":   {"tail", "watch"},
	"in-sync":  {"acks"},
	"listen":   {"addr", "address", "bind", "host", "p", "port"},
	"max":      {"count", "limit", "n"},
	"offset":   {"from", "start"},
	"queue":    {"partition"},
	"resource": {"cluster", "group", "topic"},
	"to":       {"time", "timestamp"},
	"version":  {"V"},
	"watch":    {"f", "follow"},
}

// maxSuggestions bounds the names in a suggestion.
const maxSuggestions = 4

func unknownCommand(parent *cobra.Command, word string) error {
	text := fmt.Sprintf("unknown command %q", word)
	if names := similarCommands(parent, word); len(names) > 0 && !strings.Contains(word, "/") {
		text += didYouMean(names)
	} else if isDirectory(word) {
		text += "; the command comes first, as in 'warmlog inspect " + printable(word) + "'"
	}
	return errors.New(text)
}

// similarCommands returns the commands below a parent that a word may stand for.
func similarCommands(parent *cobra.Command, word string) (names []string) {
	for _, cmd := range parent.Commands() {
		if isSimilar(word, cmd.Name()) || slices.Contains(commandSynonyms[cmd.Name()], word) {
			names = append(names, "'"+cmd.CommandPath()+"'")
		} else if cmd.RunE != nil {
			names = append(names, similarCommands(cmd, word)...)
		}
	}
	return names
}

// unknownFlag returns the error for a word with dashes, with the flags that it may stand for.
func unknownFlag(cmd *cobra.Command, word string) error {
	word, _, _ = strings.Cut(word, "=") // the value may be a secret
	name := strings.TrimLeft(word, "-")
	text := "unknown flag " + printable(word)
	owners := commandsWithFlag(cmd.Root(), name)
	switch names := similarFlags(cmd, name); {
	case slices.Contains(flagSynonyms[dirFlag], name) && slices.Contains(argumentNames(cmd), "DIR"):
		text += "\nusage: " + cmd.UseLine()
	case len(names) > 0:
		text += didYouMean(names)
	case len(owners) > 0:
		text += "; it belongs to " + listCommands(owners)
	}
	return errors.New(text)
}

// similarFlags returns the flags of a command that a name may stand for. It returns only the best kind of match.
func similarFlags(cmd *cobra.Command, name string) []string {
	if positive, ok := strings.CutPrefix(name, "no-"); ok {
		if f := cmd.Flags().Lookup(positive); f != nil && f.Value.Type() == "bool" {
			return []string{"--" + positive + "=false"}
		}
	}
	for _, matches := range []func(flag string) bool{
		func(flag string) bool { return slices.Contains(flagSynonyms[flag], name) },
		func(flag string) bool { return letters(flag) == letters(name) },
		func(flag string) bool { return isSimilar(name, flag) },
		func(flag string) bool { return slices.Contains(strings.Split(flag, "-"), name) },
	} {
		if names := visibleFlags(cmd, matches); len(names) > 0 {
			return names
		}
	}
	return nil
}

func flagsWithPrefix(cmd *cobra.Command, prefix string) []string {
	return visibleFlags(cmd, func(flag string) bool { return strings.HasPrefix(flag, prefix) })
}

// visibleFlags returns the flags in the help of a command whose names match.
func visibleFlags(cmd *cobra.Command, matches func(flag string) bool) (names []string) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && matches(f.Name) {
			names = append(names, "--"+f.Name)
		}
	})
	return names
}

// commandsWithFlag returns a command and those below it, if they have a flag.
func commandsWithFlag(cmd *cobra.Command, name string) (owners []*cobra.Command) {
	if f := cmd.LocalFlags().Lookup(name); f != nil && !f.Hidden {
		owners = append(owners, cmd)
	}
	for _, sub := range cmd.Commands() {
		owners = append(owners, commandsWithFlag(sub, name)...)
	}
	return owners
}

// listCommands names the first of some commands, and counts the others.
func listCommands(all []*cobra.Command) string {
	var names []string
	for _, cmd := range all[:min(len(all), maxSuggestions)] {
		names = append(names, "'"+cmd.CommandPath()+"'")
	}
	if more := len(all) - len(names); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), more)
	}
	return strings.Join(names, ", ")
}

func didYouMean(names []string) string {
	return "; did you mean " + strings.Join(names[:min(len(names), maxSuggestions)], " or ") + "?"
}

// letters returns a name in lower case and without separators, so that brokerName equals broker-name.
func letters(name string) string {
	return strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(name))
}

// isSimilar reports whether a word is the beginning of a name, a longer form of it, or the name with a typing error.
// Long names may have two.
func isSimilar(word, name string) bool {
	const minStem, longName = 3, 7
	word, name = letters(word), letters(name)
	allowed := 1
	if len(name) >= longName {
		allowed = 2
	}
	return word != "" && strings.HasPrefix(name, word) ||
		len(name) >= minStem && (strings.HasPrefix(word, name) || isWithinEdits(word, name, allowed))
}

// isWithinEdits reports whether a becomes b if at most so many letters are added, removed, replaced or swapped.
func isWithinEdits(a, b string, edits int) bool {
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	if a == "" || b == "" || edits == 0 {
		return max(len(a), len(b)) <= edits
	}
	swapped := len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0]
	return isWithinEdits(a[1:], b, edits-1) || isWithinEdits(a, b[1:], edits-1) ||
		isWithinEdits(a[1:], b[1:], edits-1) || swapped && isWithinEdits(a[2:], b[2:], edits-1)
}
