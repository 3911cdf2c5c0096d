package repo_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// fetchedModules are the nested modules that users get with go get. The others are used only in a checkout.
var fetchedModules = []string{"watermill"}

var requiredEngine = regexp.MustCompile(`(?m)^(?:require)?\s+github\.com/warmlog/warmlog (v\S+)`)

// releaseHeading matches the commit of a release in the changelog, which begins with the newest.
var releaseHeading = regexp.MustCompile(`(?m)^## \S+ \(([0-9a-f]+)\)$`)

// gitOutput runs git in the time zone of pseudo-versions.
func gitOutput(t *testing.T, args ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "git", args...)
	cmd.Env = append(cmd.Environ(), "TZ=UTC")
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), err
}

// pseudoVersion returns the version by which the go command knows a commit.
func pseudoVersion(t *testing.T, commit string) (string, error) {
	args := []string{"log", "-1", "--abbrev=12", "--date=format-local:%Y%m%d%H%M%S", "--format=v0.0.0-%cd-%h"}
	return gitOutput(t, append(args, commit, "--")...)
}

// commitOf returns the commit in a pseudo-version. Any other version is the name of a tag.
func commitOf(version string) string { return version[strings.LastIndex(version, "-")+1:] }

// The replace directive of a module has no effect for its users, who get the engine that it requires.
func TestFetchedModulesRequireTheLastRelease(t *testing.T) {
	changelog, err := os.ReadFile("CHANGELOG.md")
	must(t, err)
	release := releaseHeading.FindSubmatch(changelog)
	if release == nil {
		t.Fatal("CHANGELOG.md names no release")
	}
	last, err := pseudoVersion(t, string(release[1]))
	if err != nil {
		t.Skip("needs git and the history of the repository")
	}
	for _, dir := range fetchedModules {
		text, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		must(t, err)
		found := requiredEngine.FindStringSubmatch(string(text))
		if found == nil {
			t.Fatalf("%s/go.mod does not require the engine", dir)
		}
		version, commit := found[1], commitOf(found[1])
		if _, err := gitOutput(t, "merge-base", "--is-ancestor", commitOf(last), commit); err != nil {
			t.Errorf("%s/go.mod requires %s, want at least the last release, %s", dir, version, last)
		} else if want, _ := pseudoVersion(t, commit); commit != version && version != want {
			t.Errorf("%s/go.mod requires %s, but the go command accepts that commit only as %s", dir, version, want)
		}
	}
}
