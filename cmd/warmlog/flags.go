package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/warmlog/warmlog/internal/base/typed"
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
