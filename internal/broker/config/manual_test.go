package config

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/manualtest"
)

var update = flag.Bool("update-settings", false, "write the tables in docs/reference/settings.md")

func TestManualIsCurrent(t *testing.T) {
	part := manualtest.Part{Page: "../../../docs/reference/settings.md"}
	part.Command = "go test ./internal/broker/config -update-settings"
	part.Source = "internal/broker/config/table.go"
	part.Check(t, listSettings(), *update)
	part.Source = "internal/broker/config/omissions.go"
	part.Check(t, listOmissions(), *update)
	part.Source = "internal/broker/config/deviations.go"
	part.Check(t, listDeviations(), *update)
}

func listSettings() string {
	var table strings.Builder
	table.WriteString("\n| flag | keys of RocketMQ | at run time |\n| --- | --- | --- |\n")
	for _, r := range new(Settings).Table() {
		var keys []string
		for _, k := range r.Keys {
			keys = append(keys, strings.TrimSuffix(fmt.Sprintf("`%s` (%s)", k.Name, k.Form), " ()"))
		}
		live := ""
		if r.Live {
			live = "yes"
		}
		if r.Live || len(keys) > 0 {
			fmt.Fprintf(&table, "| `--%s` | %s | %s |\n", r.Name, strings.Join(keys, ", "), live)
		}
	}
	for _, k := range flagKeys {
		fmt.Fprintf(&table, "| `--%s` | `%s` |  |\n", k.flag, k.key)
	}
	return table.String() + "\n"
}

func listOmissions() string {
	var table strings.Builder
	table.WriteString("\n| key | is refused if it is | because | unless |\n| --- | --- | --- | --- |\n")
	for _, o := range omissions() {
		unless := ""
		if len(o.unless) > 0 {
			unless = "`--" + strings.Join(o.unless, "` or `--") + "`"
		}
		fmt.Fprintf(&table, "| `%s` | %s | %s | %s |\n", strings.Join(o.keys, "`, `"), o.when, o.why, unless)
	}
	return table.String() + "\n"
}

func listDeviations() string {
	var table strings.Builder
	table.WriteString("\n| key | if it is | in this broker |\n| --- | --- | --- |\n")
	for _, d := range deviations() {
		fmt.Fprintf(&table, "| `%s` | %s | %s |\n", strings.Join(d.keys, "`, `"), d.when, d.instead)
	}
	return table.String() + "\n"
}
