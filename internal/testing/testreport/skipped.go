package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

const (
	module = "github.com/warmlog/warmlog"
	width  = 120 // of the list, in columns
)

// listSkipped prints the tests that have no other result than a skip, by need and package.
func listSkipped(out io.Writer, results []result) {
	groups := map[string]map[string][]string{} // names by need and package
	for id, need := range neverRun(results) {
		if groups[need] == nil {
			groups[need] = map[string][]string{}
		}
		groups[need][id.pkg] = append(groups[need][id.pkg], id.name)
	}
	if len(groups) == 0 {
		fmt.Fprintln(out, "nothing")
	}
	for _, need := range slices.Sorted(maps.Keys(groups)) {
		fmt.Fprintf(out, "%.*s\n", width, need)
		for _, pkg := range slices.Sorted(maps.Keys(groups[need])) {
			label := "  " + strings.Replace(pkg, module, ".", 1) + ":"
			fmt.Fprintln(out, wrap(label, foldSubtests(groups[need][pkg])))
		}
	}
}

// byDesign begins the message of a skip that no machine avoids, such as that of a test that only child processes run.
const byDesign = "skipped by design"

// neverRun returns what each test needs that was only skipped. The last message counts: a test that -short omits in one
// run may need root in the next.
func neverRun(results []result) map[testID]string {
	needs := map[testID]string{}
	for _, r := range results {
		if r.outcome == skipped {
			needs[r.testID] = needOf(r.message)
		}
	}
	for _, r := range results {
		if r.outcome != skipped || needOf(r.message) == byDesign {
			delete(needs, r.testID)
		}
	}
	return needs
}

// needOf removes the details from a message such as "needs root: mount /tmp/x: permission denied", so that tests with
// the same need form one group.
func needOf(message string) string {
	message = strings.Join(strings.Fields(message), " ")
	if message == "" {
		return "skipped without a message"
	}
	if strings.HasPrefix(message, "needs ") || strings.HasPrefix(message, "skipped by ") {
		message, _, _ = strings.Cut(message, ": ")
	}
	return message
}

// foldSubtests sorts names, and replaces several subtests of one test with their number.
func foldSubtests(names []string) []string {
	byTest := map[string][]string{}
	for _, name := range names {
		test, _, _ := strings.Cut(name, "/")
		byTest[test] = append(byTest[test], name)
	}
	var folded []string
	for _, test := range slices.Sorted(maps.Keys(byTest)) {
		if subtests := byTest[test]; len(subtests) > 1 {
			folded = append(folded, fmt.Sprintf("%s (%d subtests)", test, len(subtests)))
		} else {
			folded = append(folded, subtests[0])
		}
	}
	return folded
}

// wrap appends items to a label, and continues on indented lines.
func wrap(label string, items []string) string {
	lines := []string{label}
	for i, item := range items {
		if i < len(items)-1 {
			item += ","
		}
		last := len(lines) - 1
		if len(lines[last])+1+len(item) <= width {
			lines[last] += " " + item
		} else {
			lines = append(lines, "    "+item)
		}
	}
	return strings.Join(lines, "\n")
}
