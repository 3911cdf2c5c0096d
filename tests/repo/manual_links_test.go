package repo_test

import (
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
)

func TestMarkdownLinksResolve(t *testing.T) {
	pages := markdownPages(t)
	if !slices.Contains(pages, "README.md") {
		t.Fatalf("README.md is not among the pages %q", pages)
	}
	for _, page := range pages {
		for _, link := range markdownLink.FindAllStringSubmatch(markdownProse(t, page), -1) {
			if !strings.Contains(link[1], "://") {
				checkLink(t, page, link[1])
			}
		}
	}
}

// checkLink reports a relative link whose file or heading does not exist.
func checkLink(t *testing.T, page, link string) {
	file, anchor, hasAnchor := strings.Cut(link, "#")
	target := page
	if file != "" {
		target = filepath.Join(filepath.Dir(page), file)
	}
	if _, err := os.Stat(target); err != nil {
		t.Errorf("%s: link %s: %v", page, link, err)
	} else if hasAnchor && !slices.Contains(markdownAnchors(t, target), anchor) {
		t.Errorf("%s: link %s: %s has no such heading", page, link, target)
	}
}

// markdownAnchors returns the anchors that GitHub gives the headings of a page.
func markdownAnchors(t *testing.T, page string) (anchors []string) {
	for _, heading := range markdownHeading.FindAllStringSubmatch(markdownProse(t, page), -1) {
		words := notInAnchor.ReplaceAllString(strings.ToLower(heading[1]), "")
		anchors = append(anchors, strings.ReplaceAll(words, " ", "-"))
	}
	return anchors
}
