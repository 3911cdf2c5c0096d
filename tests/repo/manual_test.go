package repo_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/testproc"
)

var markdownCode = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

func TestReadmeLinksEachPageOfTheManual(t *testing.T) {
	readme := markdownProse(t, "README.md")
	for _, page := range markdownPages(t) {
		if strings.HasPrefix(page, "docs/") && !strings.Contains(readme, "]("+page+")") {
			t.Errorf("README.md has no link to %s", page)
		}
	}
}

// testProgram builds a program, and runs it once for each output.
func testProgram(t *testing.T, source string, outputs ...string) {
	dir := t.TempDir()
	program := filepath.Join(dir, "first")
	address := testport.Address(t)
	buildProgram(t, strings.ReplaceAll(source, "127.0.0.1:9001", address), program)
	for _, want := range outputs {
		testport.AwaitClosed(t, address)
		run := exec.CommandContext(t.Context(), program)
		run.Dir = dir
		if out, err := run.CombinedOutput(); err != nil || string(out) != want {
			t.Fatalf("the program prints %q with the error %v, want %q", out, err, want)
		}
	}
}

// buildProgram builds the source of one file with the packages of the checkout.
func buildProgram(t *testing.T, source, program string) {
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("needs go in PATH")
	}
	file := filepath.Join(t.TempDir(), "main.go")
	storetest.Must(t, os.WriteFile(file, []byte(source), 0o644))
	storetest.Must(t, testproc.BuildFrom(".", file, program))
}

// codeBlock is a piece of fenced code.
type codeBlock struct{ language, text string }

// markdownBlocks returns the fenced code of a page.
func markdownBlocks(t *testing.T, page string) (blocks []codeBlock) {
	text, err := os.ReadFile(page)
	storetest.Must(t, err)
	for _, match := range markdownCode.FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, codeBlock{language: match[1], text: match[2]})
	}
	return blocks
}

// markdownPages returns the Markdown files of the repository.
func markdownPages(t *testing.T) []string { return filesWithExtension(t, ".md") }

// filesWithExtension returns files of the repository, without hidden directories and downloaded dependencies.
func filesWithExtension(t *testing.T, extensions ...string) (files []string) {
	storetest.Must(t, filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != "." && (entry.Name()[0] == '.' || entry.Name() == "node_modules"):
			return filepath.SkipDir
		case !entry.IsDir() && slices.Contains(extensions, filepath.Ext(path)):
			files = append(files, path)
		}
		return nil
	}))
	return files
}

// markdownProse returns the text of a page without its fenced code.
func markdownProse(t *testing.T, page string) string {
	text, err := os.ReadFile(page)
	storetest.Must(t, err)
	return markdownCode.ReplaceAllString(string(text), "")
}
