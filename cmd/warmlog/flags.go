package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/warmlog/warmlog/internal/broker/typed"
)

// unitsHelp is the part of the help that describes the values of package typed.
const unitsHelp = `Sizes are bytes, or have a unit: 64k, 512MB, 1.5GiB. All units are powers of 1024.
Durations have a unit: 500ms, 30s, 5m, 12h, 3d, 1d12h.
Lists are separated by commas, semicolons or spaces.`

// showReadableDefaults makes the help of a command and its subcommands show defaults as people type them.
func showReadableDefaults(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if value, ok := f.Value.(*typed.Flag); ok {
			f.DefValue = value.Readable()
			if strings.Contains(f.Usage, "(default ") { // it depends on other flags
				f.DefValue = ""
			}
		}
	})
	for _, sub := range cmd.Commands() {
		showReadableDefaults(sub)
	}
}

// checkTimeOfChange returns an error if the time in a flag is implausible for a command that changes something. A wrong
// year, zone or unit would select all messages or none. forAll and forOffset name the flags that the user may mean.
//
// A small number is more likely an offset or a mistyped date than a time. 0 is the usual way to write the beginning,
// and an early date in the form of a date cannot be misread.
func checkTimeOfChange(flag string, t typed.Time, forAll, forOffset string) error {
	const minMillis = 1e12 // September 2001, from when on times have 13 digits
	switch {
	case t.First < 0: // to a broker, that is the end
		return fmt.Errorf("--%s must not be negative", flag)
	case t.First > time.Now().UnixMilli():
		return fmt.Errorf("--%s %s is in the future; %s", flag, formatTime(t.First), forAll)
	case t.IsMillis && t.First > 0 && t.First < minMillis:
		return fmt.Errorf("--%s %d is no plausible time: as milliseconds it is %s; "+
			"write a time such as '2024-05-31 14:30' or '2h ago'; %s", flag, t.First, formatTime(t.First), forOffset)
	}
	return nil
}

// parseAddress parses a flag with one address to connect to.
func parseAddress(flag, text string) (string, error) {
	list, err := typed.ParseAddresses(text)
	if err != nil {
		return "", fmt.Errorf("--%s: %w", flag, err)
	}
	if len(list) != 1 {
		return "", fmt.Errorf("--%s must be one address of the form HOST:PORT, not %q", flag, text)
	}
	return list[0], nil
}
