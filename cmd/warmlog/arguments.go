package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// dirFlag names the directory in the commands that do not have it as their argument.
const dirFlag = "dir"

// booleans are the words that people write for the value of a switch.
var booleans = map[string]string{
	"true": "true", "yes": "true", "on": "true", "1": "true",
	"false": "false", "no": "false", "off": "false", "0": "false",
}

// normalize returns a command line in the spelling that cobra accepts, and the command that it selects. The error names
// the right spelling of a line that has none. A line that cobra accepts as it is keeps its meaning.
//
// The arguments of a command are the capital words at the beginning of its Use, as in "backup DIR COPY".
func normalize(root *cobra.Command, args []string) (*cobra.Command, []string, error) {
	if len(args) == 0 || args[0] == cobra.ShellCompRequestCmd || args[0] == cobra.ShellCompNoDescRequestCmd {
		return root, args, nil
	}
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	cmd, rest := findCommand(root, args)
	if cmd.RunE == nil { // help and completion check their own arguments
		return cmd, args, nil
	}
	cmd.InitDefaultHelpFlag()
	line := commandLine{cmd: cmd}
	unreadable := line.read(rest)
	line.attachValues()
	if err := line.firstMistake(unreadable); err != nil {
		return cmd, nil, err
	}
	return cmd, line.spelling(), nil
}

// findCommand returns the command of a line and its other words.
func findCommand(root *cobra.Command, args []string) (*cobra.Command, []string) {
	cmd, rest, _ := root.Find(args) // firstMistake reports an unknown command
	if cmd != root || !strings.HasPrefix(args[0], "-") {
		return cmd, rest
	}
	// Cobra guesses which of the flags before a command have a value.
	for i, word := range args {
		isNamed := func(c *cobra.Command) bool { return c.Name() == word && c.RunE != nil }
		if slices.ContainsFunc(root.Commands(), isNamed) {
			return findCommand(root, slices.Concat([]string{word}, args[:i], args[i+1:]))
		}
	}
	return cmd, rest
}

// commandLine is the words after the name of a command.
type commandLine struct {
	cmd       *cobra.Command
	flags     []givenFlag
	arguments []argument
}

type givenFlag struct {
	*pflag.Flag
	value    string
	hasValue bool
}

// argument is a word that is neither a flag nor the value of one.
type argument struct {
	text        string
	after       int // index of the flag just before it, or noFlag
	flagsBefore int
}

const noFlag = -1

// read divides words into flags and arguments. It stops at the first flag that it cannot read.
func (l *commandLine) read(words []string) error {
	after := noFlag
	for len(words) > 0 {
		word := words[0]
		words = words[1:]
		if word == "--" {
			for _, text := range words {
				l.arguments = append(l.arguments, argument{text, noFlag, len(l.flags)})
			}
			return nil
		}
		if len(word) < 2 || word[0] != '-' || after != noFlag && l.flags[after].takesNumber(word[1:]) {
			l.arguments, after = append(l.arguments, argument{word, after, len(l.flags)}), noFlag
			continue
		}
		f, err := l.readFlag(word)
		if err != nil {
			return cmp.Or(l.commandAfter(word, words), err)
		}
		if !f.hasValue && f.NoOptDefVal == "" {
			if len(words) == 0 {
				return fmt.Errorf("--%s needs a value", f.Name)
			}
			f.value, f.hasValue, words = words[0], true, words[1:]
		}
		if f.Name == dirFlag && l.cmd.Flags().Lookup(dirFlag) == nil {
			l.arguments, after = slices.Insert(l.arguments, 0, argument{f.value, noFlag, len(l.flags)}), noFlag
			continue
		}
		l.flags, after = append(l.flags, f), len(l.flags)
	}
	return nil
}

// readFlag reads a word that begins with a dash. A long name may have one dash, as in Go's own tools.
func (l *commandLine) readFlag(word string) (f givenFlag, err error) {
	text, isLong := strings.CutPrefix(word[1:], "-")
	var name string
	name, f.value, f.hasValue = strings.Cut(text, "=")
	if f.Flag = l.cmd.Flags().Lookup(name); f.Flag != nil {
		return f, nil
	}
	if name == dirFlag && slices.Index(argumentNames(l.cmd), "DIR") == 0 {
		f.Flag = &pflag.Flag{Name: dirFlag}
		return f, nil
	}
	if isLong || name == "" || len(name) > 2 && len(flagsWithPrefix(l.cmd, name)) > 0 {
		return f, unknownFlag(l.cmd, word)
	}
	switch f.Flag = l.cmd.Flags().ShorthandLookup(name[:1]); {
	case f.Flag == nil || len(name) > 1 && f.NoOptDefVal != "":
		return f, unknownFlag(l.cmd, word)
	case len(name) > 1: // as in -cbroker.conf
		f.value, f.hasValue = text[1:], true
	}
	return f, nil
}

// commandAfter returns the error for an unknown command that follows its flags, as in "--broker h:1 stauts", or nil.
// The first of these flags would be right if the command were.
func (l *commandLine) commandAfter(flag string, rest []string) error {
	if l.cmd.HasParent() || len(l.arguments) > 0 {
		return nil
	}
	for words := append([]string{flag}, rest...); len(words) > 0; words = words[1:] {
		if !strings.HasPrefix(words[0], "-") {
			return unknownCommand(l.cmd, words[0])
		}
		name, _, hasValue := strings.Cut(strings.TrimLeft(words[0], "-"), "=")
		owners := commandsWithFlag(l.cmd, name)
		if len(owners) == 0 {
			return nil
		}
		if !hasValue && owners[0].Flag(name).NoOptDefVal == "" && len(words) > 1 {
			words = words[1:]
		}
	}
	return nil
}

// takesNumber reports whether a word is a number for a flag whose value is optional, and missing so far.
func (f *givenFlag) takesNumber(word string) bool {
	return !f.hasValue && f.Value.Type() != "bool" && word != "" && '0' <= word[0] && word[0] <= '9' &&
		!strings.Contains(word, "/")
}

// attachValues gives a flag with an optional value the word after it, as in "--drain 10s" or "--flushed false". It
// takes only words that the command does not need as arguments, so a directory can have any name.
func (l *commandLine) attachValues() {
	for i := 0; i < len(l.arguments) && len(l.arguments) > len(l.required()); {
		word := l.arguments[i]
		if word.after != noFlag {
			f := &l.flags[word.after]
			isBoolean := booleans[strings.ToLower(word.text)] != ""
			if !f.hasValue && isBoolean || f.takesNumber(strings.TrimPrefix(word.text, "-")) {
				f.value, f.hasValue = word.text, true
				l.arguments = slices.Delete(l.arguments, i, i+1)
				continue
			}
		}
		i++
	}
}

func (l *commandLine) has(name string) bool {
	return slices.ContainsFunc(l.flags, func(f givenFlag) bool { return f.Name == name })
}

// required returns the names of the arguments that the line needs. A running broker takes the place of a directory.
func (l *commandLine) required() []string {
	return slices.DeleteFunc(argumentNames(l.cmd), func(name string) bool { return name == "DIR" && l.has(brokerFlag) })
}

// firstMistake returns the error for the leftmost mistake of a line, because the later ones often follow from it.
// unreadable is the result of read. If there is no other mistake, cobra checks the values of the flags.
func (l *commandLine) firstMistake(unreadable error) error {
	if l.has("help") {
		return unreadable
	}
	l.moveDirectory()
	if err := l.checkLocations(); err != nil {
		return err
	}
	names := l.required()
	switch given := len(l.arguments); {
	case given > len(names):
		word := l.arguments[len(names)]
		earlier := l.flags[:word.flagsBefore]
		if word.after != noFlag { // the word may be the rest of that flag's value, which surplus explains better
			earlier = l.flags[:word.after]
		}
		return cmp.Or(l.checkValues(earlier), l.surplus(word))
	case unreadable != nil:
		return cmp.Or(l.checkValues(l.flags), unreadable)
	case given < len(names):
		missing := fmt.Errorf("missing %s\nusage: %s", strings.Join(names[given:], " and "), l.cmd.UseLine())
		return cmp.Or(l.checkValues(l.flags), missing)
	}
	return nil
}

// checkValues returns the error that cobra would for the first invalid value. It sets the flags.
func (l *commandLine) checkValues(flags []givenFlag) error {
	for _, f := range flags {
		if value, ok := f.spelledValue(); ok {
			if err := l.cmd.Flags().Set(f.Name, value); err != nil {
				return err
			}
		}
	}
	return nil
}

// moveDirectory turns a directory into --dir where the command expects that.
func (l *commandLine) moveDirectory() {
	dir := l.cmd.Flags().Lookup(dirFlag)
	if dir != nil && !l.has(dirFlag) && !l.cmd.HasSubCommands() && len(l.required()) == 0 &&
		len(l.arguments) == 1 && isDirectory(l.arguments[0].text) {
		l.flags, l.arguments = append(l.flags, givenFlag{dir, l.arguments[0].text, true}), nil
	}
}

// checkLocations refuses the URL of an archive where the command has no use for one. Other errors would repeat it with
// any secret that it has, and a command that writes would create the directory "s3:".
func (l *commandLine) checkLocations() error {
	readsArchives := l.cmd.Flags().Lookup("head") != nil || slices.Contains(argumentNames(l.cmd), "LOCATION")
	for i, word := range l.arguments {
		if isExpected := readsArchives && i == 0; !isExpected && strings.HasPrefix(word.text, "s3://") {
			return errors.New("an archive is the first argument of cat, inspect, verify, restore and the " +
				"subcommands of archive, or the value of serve --archive\nusage: " + l.cmd.UseLine())
		}
	}
	return nil
}

// isDirectory reports whether a word is clearly meant as a directory. "serve status" must not create a store.
func isDirectory(word string) bool {
	if info, err := os.Stat(word); err == nil {
		return info.IsDir()
	}
	return strings.Contains(word, "/") && !strings.Contains(word, "://") && !isConfiguration(word)
}

// isConfiguration reports whether a word is probably the name of a file with settings.
func isConfiguration(word string) bool {
	info, err := os.Stat(word)
	return err == nil && !info.IsDir() || strings.HasSuffix(word, ".conf") || strings.HasSuffix(word, ".properties")
}

// surplus returns the error for the first word that the command has no use for.
func (l *commandLine) surplus(word argument) error {
	if !l.cmd.HasParent() || l.cmd.HasSubCommands() && len(similarCommands(l.cmd, word.text)) > 0 {
		return unknownCommand(l.cmd, word.text)
	}
	lacks := func(name string) bool { return l.cmd.Flags().Lookup(name) != nil && !l.has(name) }
	text := fmt.Sprintf("unexpected argument %q", word.text)
	var before givenFlag
	if word.after != noFlag {
		before = l.flags[word.after]
	}
	switch shown := printable(word.text); {
	case word.text == "help":
		text += "; did you mean --help?"
	case before.Flag != nil && !before.hasValue && (isSimilar(word.text, "true") || isSimilar(word.text, "false")):
		text += "; did you mean true or false?"
	case isNumber(before.value) && slices.Contains(units, strings.ToLower(word.text)):
		text += "; did you mean --" + before.Name + " " + before.value + shown + "?"
	case l.has(brokerFlag) && isDirectory(word.text) && slices.Contains(argumentNames(l.cmd), "DIR"):
		text += "; give either a directory or --broker"
	case l.cmd.Name() == "status" && isDirectory(word.text):
		text += "; for a directory, run 'warmlog inspect " + shown + "'"
	case lacks("config") && isConfiguration(word.text):
		text += "; for a file with settings, write --config " + shown
	case strings.Contains(word.text, ":") && l.addressFlag() != "":
		text += "; for an address, write --" + l.addressFlag() + " " + shown
	case lacks(dirFlag):
		text += "; for a directory, write --dir " + shown
	case lacks("topic"):
		text += "; for a topic, write --topic " + shown
	case l.cmd.Name() == "append":
		text += "; append reads the messages from standard input"
	case before.hasValue:
		text += "; if it belongs to --" + before.Name + ", put the whole value in quotes"
	}
	return errors.New(text + "\nusage: " + l.cmd.UseLine())
}

// units are the units of durations and sizes that people separate from their number.
var units = strings.Fields("ms s m h d k kb kib mb mib g gb gib")

func isNumber(word string) bool { return word != "" && strings.Trim(word, "0123456789.") == "" }

// addressFlag returns the flag with the main address of the command, unless it has none or the line has that flag.
func (l *commandLine) addressFlag() string {
	name := map[string]string{
		"serve": "listen", "nameservice": "listen", "master": "ha", "replicate": "from", "cluster": "lease",
		"voters": "lease", "arbiter": "voter",
	}[l.cmd.Name()]
	if l.cmd.Flags().Lookup(brokerFlag) != nil {
		name = brokerFlag
	}
	if l.has(name) {
		return ""
	}
	return name
}

// spelling returns the whole line for cobra.
func (l *commandLine) spelling() []string {
	words := strings.Fields(l.cmd.CommandPath())[1:]
	for _, f := range l.flags {
		word := "--" + f.Name
		if value, ok := f.spelledValue(); ok {
			word += "=" + value
		}
		words = append(words, word)
	}
	words = append(words, "--")
	for _, word := range l.arguments {
		words = append(words, word.text)
	}
	return words
}

// spelledValue returns the value of a flag for cobra, if the line has one.
func (f *givenFlag) spelledValue() (value string, ok bool) {
	if value := booleans[strings.ToLower(f.value)]; value != "" && f.Value.Type() == "bool" {
		return value, true
	}
	return f.value, f.hasValue
}

// argumentNames returns the names of the arguments that a command requires.
func argumentNames(cmd *cobra.Command) []string {
	names := strings.Fields(cmd.Use)[1:]
	if end := slices.IndexFunc(names, func(name string) bool { return name[0] < 'A' || name[0] > 'Z' }); end >= 0 {
		return names[:end]
	}
	return names
}
