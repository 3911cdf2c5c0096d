package repo_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	markdownLink    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	markdownHeading = regexp.MustCompile(`(?m)^#+ (.+)$`)
	notInAnchor     = regexp.MustCompile(`[^\pL\pN _-]`)

	// pointer matches the path of a page in a source, with its anchor. It omits URLs, and the Markdown links of
	// generators, which are checked in the page that they end up in.
	pointer = regexp.MustCompile("(?:^|[\\s\"`']|[^\\]]\\()([\\w./-]*\\w\\.md\\b(?:#[\\w-]+)?)")
)

func TestMarkdownLinksResolve(t *testing.T) {
	pages := markdownPages(t)
	if !slices.Contains(pages, "README.md") {
		t.Fatalf("README.md is not among the pages %q", pages)
	}
	for _, page := range pages {
		for _, match := range markdownLink.FindAllStringSubmatch(markdownProse(t, page), -1) {
			link := match[1]
			if strings.HasPrefix(link, "#") {
				link = filepath.Base(page) + link
			}
			if !strings.Contains(link, "://") {
				if err := resolve(t, filepath.Dir(page), link); err != nil {
					t.Errorf("%s: link %s: %v", page, match[1], err)
				}
			}
		}
	}
}

// Error messages, help texts and comments name pages by their path from the root, or from their own directory.
func TestPointersFromSourcesToPagesResolve(t *testing.T) {
	found := 0
	for _, file := range filesWithExtension(t, ".go", ".java", ".service", ".sh", ".txt", "") {
		text, err := os.ReadFile(file)
		must(t, err)
		for _, link := range pointersIn(string(text)) {
			found++
			if err := resolve(t, ".", link); err != nil && resolve(t, filepath.Dir(file), link) != nil {
				t.Errorf("%s names %s: %v", file, link, err)
			}
		}
	}
	if found == 0 {
		t.Error("no source names a page")
	}
}

func TestBrokenPointersAreFound(t *testing.T) {
	const page = "docs/concepts" + ".md" // in two parts, so that the test above passes over the wrong ones
	for text, want := range map[string]int{
		`errors.New("refused: see ` + page + `")`:      0,
		"// See " + page + "#retention.":               0,
		"see https://example.com/" + page + "#nothing": 0,
		`errors.New("refused: see old/` + page + `")`:  1,
		"a limit (" + page + "#nothing)":               1,
		"`" + page + "#a, " + page + "#b`":             2,
	} {
		broken := slices.DeleteFunc(pointersIn(text), func(link string) bool { return resolve(t, ".", link) == nil })
		if len(broken) != want {
			t.Errorf("%s has the broken pointers %q, want %d", text, broken, want)
		}
	}
}

func pointersIn(source string) (links []string) {
	for _, match := range pointer.FindAllStringSubmatch(source, -1) {
		links = append(links, match[1])
	}
	return links
}

// resolve returns an error if the file or the heading of a link from a directory does not exist.
func resolve(t *testing.T, dir, link string) error {
	file, anchor, hasAnchor := strings.Cut(link, "#")
	target := filepath.Join(dir, file)
	if _, err := os.Stat(target); err != nil {
		return err
	}
	if hasAnchor && !slices.Contains(markdownAnchors(t, target), anchor) {
		return fmt.Errorf("%s has no such heading", target)
	}
	return nil
}

// markdownAnchors returns the anchors that GitHub gives the headings of a page.
func markdownAnchors(t *testing.T, page string) (anchors []string) {
	for _, heading := range markdownHeading.FindAllStringSubmatch(markdownProse(t, page), -1) {
		words := notInAnchor.ReplaceAllString(strings.ToLower(heading[1]), "")
		anchors = append(anchors, strings.ReplaceAll(words, " ", "-"))
	}
	return anchors
}
