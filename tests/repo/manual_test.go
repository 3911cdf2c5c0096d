package repo_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
)

var (
	markdownCode  = regexp.MustCompile("(?ms)^```.*?^```$")
	goProgram     = regexp.MustCompile("(?ms)^```go\n(package main\n.*?)^```$")
	conditionName = regexp.MustCompile(`(?m)^\t[A-Z]\w+ = "([a-z-]+)"$`)
)

func TestReadmeLinksEachPageOfTheManual(t *testing.T) {
	readme := markdownProse(t, "README.md")
	for _, page := range markdownPages(t) {
		if filepath.Dir(page) == "docs" && !strings.Contains(readme, "]("+page+")") {
			t.Errorf("README.md has no link to %s", page)
		}
	}
}

func TestOperationsPageHasEachCondition(t *testing.T) {
	source, err := os.ReadFile("health.go")
	storetest.Must(t, err)
	names := conditionName.FindAllStringSubmatch(string(source), -1)
	if len(names) == 0 {
		t.Fatal("health.go has no names of conditions")
	}
	page := markdownProse(t, "docs/operations.md")
	for _, name := range names {
		if !strings.Contains(page, "\n| `"+name[1]+"` |") {
			t.Errorf("docs/operations.md has no row for the condition %s", name[1])
		}
	}
}

func TestFirstProgramOfTheReadmeRuns(t *testing.T) {
	testProgramOfPage(t, "README.md", "0 hello\n", "1 hello\n")
}

func TestProgramOfTheStorePageRuns(t *testing.T) {
	testProgramOfPage(t, "docs/store.md", "0 hello\n", "0 hello\n1 hello\n")
}

// testProgramOfPage builds the first complete program of a page, and runs it once for each output.
func testProgramOfPage(t *testing.T, page string, outputs ...string) {
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("needs go in PATH")
	}
	text, err := os.ReadFile(page)
	storetest.Must(t, err)
	source := goProgram.FindSubmatch(text)
	if source == nil {
		t.Fatalf("%s has no complete program", page)
	}
	dir := t.TempDir()
	file, program := filepath.Join(dir, "main.go"), filepath.Join(dir, "first")
	storetest.Must(t, os.WriteFile(file, source[1], 0o644))
	build := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", program, file)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, want := range outputs {
		run := exec.CommandContext(t.Context(), program)
		run.Dir = dir
		if out, err := run.CombinedOutput(); err != nil || string(out) != want {
			t.Fatalf("the program prints %q with the error %v, want %q", out, err, want)
		}
	}
}

// markdownPages returns the Markdown files of the repository, without those of downloaded dependencies.
func markdownPages(t *testing.T) (pages []string) {
	storetest.Must(t, filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != "." && (entry.Name()[0] == '.' || entry.Name() == "node_modules"):
			return filepath.SkipDir
		case filepath.Ext(path) == ".md":
			pages = append(pages, path)
		}
		return nil
	}))
	return pages
}

// markdownProse returns the text of a page without its fenced code.
func markdownProse(t *testing.T, page string) string {
	text, err := os.ReadFile(page)
	storetest.Must(t, err)
	return markdownCode.ReplaceAllString(string(text), "")
}
