// Package manualtest keeps the generated parts of the manual up to date.
package manualtest

import (
	"os"
	"strings"
	"testing"
)

// Part is a generated part of a page. Two comments enclose it.
type Part struct {
	Page    string // the path of the file
	Source  string // the file or package that the part describes
	Command string // that writes the part
}

// Check fails the test if the part is not want. With update it writes want instead.
func (p Part) Check(t *testing.T, want string, update bool) {
	t.Helper()
	text, err := os.ReadFile(p.Page)
	if err != nil {
		t.Fatal(err)
	}
	begin := "<!-- Generated from " + p.Source + ". Do not edit; run: " + p.Command + " -->\n"
	const end = "<!-- End of the generated part. -->\n"
	before, rest, _ := strings.Cut(string(text), begin)
	got, after, found := strings.Cut(rest, end)
	switch {
	case !found:
		t.Fatalf("%s lacks the lines\n%s%s", p.Page, begin, end)
	case update:
		if err := os.WriteFile(p.Page, []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want:
		t.Errorf("%s is stale; in the root of the repository, run: %s", p.Page, p.Command)
	}
}
