package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// dirFlag names the directory of a store, in place of an argument.
const dirFlag = "dir"

// checkArguments completes the Args of a command and of those below it. The directory of a store becomes an argument or
// --dir, whichever of them the command has, and an error gets the usage.
func checkArguments(cmd *cobra.Command) {
	for _, sub := range cmd.Commands() {
		checkArguments(sub)
	}
	check := cmd.Args
	if cmd.HasSubCommands() {
		check = noUnknownCommand
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		err := checkURLs(cmd, args)
		if err == nil {
			err = check(cmd, args)
		}
		if err != nil && !cmd.HasSubCommands() {
			return errors.Join(err, errors.New("usage: "+cmd.UseLine()))
		}
		return err
	}
	if strings.HasPrefix(cmd.Use, cmd.Name()+" DIR") {
		addDirFlag(cmd)
	}
}

const dirArgumentUsage = "directory of the store, in place of the argument DIR"

// addDirFlag lets --dir take the place of the first argument.
func addDirFlag(cmd *cobra.Command) {
	dir := cmd.Flags().String(dirFlag, "", dirArgumentUsage)
	withDir := func(next func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
		return func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed(dirFlag) {
				args = slices.Concat([]string{*dir}, args)
			}
			return next(cmd, args)
		}
	}
	cmd.Args, cmd.RunE = withDir(cmd.Args), withDir(cmd.RunE)
}

// optionalDir is the Args of a command with a --dir of its own, which an argument can set.
func optionalDir(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return nil
	case len(args) > 1 || cmd.Flags().Changed(dirFlag):
		return fmt.Errorf("unexpected arguments %q: the only argument is the directory, in place of --dir", args)
	case !isDirectory(args[0]):
		return fmt.Errorf("unexpected argument %q: if it is a new directory, give it as --dir", args[0])
	}
	return cmd.Flags().Set(dirFlag, args[0])
}

// isDirectory reports whether a word is clearly meant as a directory. Neither "serve status" nor "serve a/broker.conf"
// may create a store.
func isDirectory(word string) bool {
	if info, err := os.Stat(word); err == nil {
		return info.IsDir()
	}
	return strings.Contains(word, "/") && !strings.HasSuffix(word, ".conf") && !strings.HasSuffix(word, ".properties")
}

// dirOrBroker is the Args of a command that works on a directory or at a running broker or node.
func dirOrBroker(cmd *cobra.Command, args []string) error {
	isRunning := cmd.Flags().Changed(brokerFlag) || cmd.Flags().Changed(nodeFlag)
	if isRunning == (len(args) > 0) {
		return errors.New("give either a directory or --broker or --node")
	}
	return cobra.MaximumNArgs(1)(cmd, args)
}

// checkURLs refuses a URL where the command has no use for one. Other errors would repeat it with any secret that it
// has, and a command that writes would create the directory "s3:".
func checkURLs(cmd *cobra.Command, args []string) error {
	readsArchives := cmd.Flags().Lookup("head") != nil || strings.HasPrefix(cmd.Use, cmd.Name()+" LOCATION")
	for i, word := range args {
		if isExpected := readsArchives && i == 0; !isExpected && isURL(word) {
			return fmt.Errorf("argument %d must not be a URL; an archive is the first argument of cat, inspect, "+
				"verify, restore and the subcommands of archive, or the value of serve --archive", i+1)
		}
	}
	return nil
}

// noUnknownCommand is the Args of a command with subcommands. Cobra itself has suggestions only for the root.
func noUnknownCommand(cmd *cobra.Command, args []string) error {
	err := cobra.NoArgs(cmd, args)
	if err == nil {
		return nil
	}
	cmd.SuggestionsMinimumDistance = 2
	if names := cmd.SuggestionsFor(args[0]); len(names) > 0 {
		return fmt.Errorf("%w; did you mean %s?", err, strings.Join(names, " or "))
	}
	return err
}

// explainFlagError replaces an error of pflag that misses the cause, or repeats a value that may be a secret.
func explainFlagError(cmd *cobra.Command, err error) error {
	if words := cmd.Flags().Args(); cmd.HasSubCommands() && len(words) > 0 {
		return cmd.ValidateArgs(words) // the flag may be right for the subcommand that was meant
	}
	if syntax, ok := errors.AsType[*pflag.InvalidSyntaxError](err); ok {
		name, _, _ := strings.Cut(syntax.GetSpecifiedFlag(), "=")
		return errors.New("bad flag syntax: " + name)
	}
	switch unknown, ok := errors.AsType[*pflag.NotExistError](err); {
	case ok && unknown.GetSpecifiedShortnames() != "":
		return fmt.Errorf("unknown shorthand flag: -%s; a long name has two dashes", unknown.GetSpecifiedName())
	case ok && !cmd.HasParent():
		return fmt.Errorf("%w; write the command before its flags", err)
	}
	return err
}

// addCobraCommands adds completion and help. As cobra makes them, they answer a mistyped word with a help and success.
// The root must have its output already.
func addCobraCommands(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	root.InitDefaultHelpCmd()
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "completion":
			cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() } // or cobra skips Args
		case "help":
			cmd.Args = func(_ *cobra.Command, args []string) error {
				topic, rest, _ := root.Find(args) // fails only for a command without Args
				if !topic.HasSubCommands() {
					return nil
				}
				return topic.ValidateArgs(rest)
			}
		}
	}
}
