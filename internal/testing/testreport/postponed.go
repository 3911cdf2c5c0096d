package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// listPostponed prints the arguments of go test -run for the tests that need a run without -short and without the race
// detector: a pattern, and then the packages. It prints nothing if there are no such tests.
func listPostponed(out io.Writer, results []result) {
	tests, packages := map[string]bool{}, map[string]bool{}
	for _, r := range results {
		if r.postponed() {
			test, _, _ := strings.Cut(r.name, "/")
			tests[test], packages[r.pkg] = true, true
		}
	}
	if len(tests) == 0 {
		return
	}
	fmt.Fprintf(out, "^(%s)$\n", strings.Join(slices.Sorted(maps.Keys(tests)), "|"))
	for _, pkg := range slices.Sorted(maps.Keys(packages)) {
		fmt.Fprintln(out, pkg)
	}
}

// postponed reports whether -short or the race detector may be the reason for a skip. That is so for a whole test whose
// message has none of the usual forms: a second try costs less than a test that never runs.
func (r result) postponed() bool {
	if r.outcome != skipped {
		return false
	}
	need := needOf(r.message)
	if strings.Contains(need, "-short") || strings.Contains(need, "race detector") {
		return true
	}
	return !strings.Contains(r.name, "/") && need != byDesign && !strings.HasPrefix(need, "needs ")
}
