package fields

import (
	"cmp"
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/manualtest"
)

var update = flag.Bool("update-fields", false, "write the list of fields in docs/reference/requests.md")

func TestListOfFieldsIsCurrent(t *testing.T) {
	manualtest.Part{
		Page:    "../../../docs/reference/requests.md",
		Source:  "internal/testing/fields",
		Command: "go test ./internal/testing/fields -update-fields",
	}.Check(t, listExceptions(), *update)
}

// listExceptions returns the noted, ignored and refused fields as a table in Markdown.
func listExceptions() string {
	var table strings.Builder
	table.WriteString("\n| request or setting | field | treatment |\n| --- | --- | --- |\n")
	add := func(owner, treatment string, exceptions []Exception) {
		for _, x := range exceptions {
			fmt.Fprintf(&table, "| %s | %s | %s: %s |\n", owner, quote(strings.Fields(x.Fields)), treatment, x.Reason)
		}
	}
	add("all requests", "ignored", Common)
	for _, e := range All() {
		owner := cmp.Or(e.Settings, quote(e.Requests))
		add(owner, "honoured", e.Noted)
		add(owner, "ignored", e.Ignored)
		add(owner, "refused", e.Refused)
	}
	return table.String() + "\n"
}

func quote(names []string) string { return "`" + strings.Join(names, "`, `") + "`" }

func TestFieldsHaveOneTreatment(t *testing.T) {
	for _, e := range All() {
		names := e.Honoured
		for _, x := range e.Ignored {
			names += " " + x.Fields
		}
		for _, x := range e.Refused {
			names += " " + x.Fields
		}
		seen := map[string]bool{}
		for _, name := range strings.Fields(names) {
			if seen[name] {
				t.Errorf("%v%s: the field %s is listed twice", e.Requests, e.Settings, name)
			}
			seen[name] = true
		}
	}
}
