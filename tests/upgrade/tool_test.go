package upgrade_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testproc"
)

// release is the commit of a release.
type release string

const (
	wire1Release release = "4e9b361"
	firstRelease release = "34fa308" // the first one whose clusters can be upgraded node by node
	wire5Release release = "353cd65" // 0.3, the first one with version 5 of the replication protocol
	release04    release = "51f4e1b" // the last one without records of commits, batch keys and holders
	release05    release = "5e1a8c7" // the last one without an archive, voters, headers and records of deletions
	lastRelease  release = "c77eae7" // 0.6
	today        release = "today"   // the working tree
)

// earlierReleases are those before the last one that can share a cluster and its stores with the working tree.
var earlierReleases = []release{firstRelease, wire5Release, release04, release05}

// eachRelease runs a test for the earlier releases and the last one.
func eachRelease(t *testing.T, test func(*testing.T, release)) {
	eachOf(t, append(slices.Clone(earlierReleases), lastRelease), test)
}

func eachOf(t *testing.T, releases []release, test func(*testing.T, release)) {
	for _, r := range releases {
		t.Run(string(r), func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// amendsTables reports whether a release reads and writes the amendments of large tables.
func (r release) amendsTables() bool {
	return r != wire1Release && r != firstRelease && r != wire5Release
}

// isBefore06 reports whether a release lacks what 0.6 has added to stores.
func (r release) isBefore06() bool { return !r.amendsTables() || r == release04 || r == release05 }

const moduleRoot = "../.."

var (
	toolsDir string
	builds   sync.Map // of func() (string, error), by release
)

func TestMain(m *testing.M) {
	var err error
	if toolsDir, err = os.MkdirTemp("", "warmlog-upgrade-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer func() { _ = os.RemoveAll(toolsDir) }()
	m.Run()
}

// tool returns the path of a release's tool, which it builds at the first call.
func (r release) tool(t *testing.T) string {
	t.Helper()
	long.Test(t)
	if r != today && exec.Command("git", "cat-file", "-e", string(r)+"^{commit}").Run() != nil {
		t.Skip("needs git and the history of the repository")
	}
	build, _ := builds.LoadOrStore(r, sync.OnceValues(r.build))
	path, err := build.(func() (string, error))()
	storetest.Must(t, err)
	return path
}

func (r release) build() (path string, err error) {
	path = filepath.Join(toolsDir, "warmlog-"+string(r))
	source := moduleRoot
	var steps [][]string
	if r != today {
		source = path + ".source"
		prefix := filepath.Base(source) + "/"
		steps = [][]string{
			{"git", "-C", moduleRoot, "archive", "--prefix", prefix, "-o", path + ".tar", string(r)},
			{"tar", "-x", "-f", path + ".tar", "-C", toolsDir},
		}
	}
	for _, step := range steps {
		if out, err := exec.Command(step[0], step[1:]...).CombinedOutput(); err != nil {
			return "", fmt.Errorf("%q: %w: %s", step, err, out)
		}
	}
	return path, buildFrom(source, testproc.Tool, path)
}

// buildFrom builds with -trimpath, so that the build cache serves a release although its directory is new.
func buildFrom(source, pkg, path string) error {
	return testproc.BuildFrom(source, pkg, path, "-trimpath")
}

// try runs a command of a release's tool. Its error has the text of standard error.
func (r release) try(t *testing.T, args ...string) (out []byte, err error) {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), r.tool(t), args...)
	cmd.Stderr = &stderr
	if out, err = cmd.Output(); err != nil {
		return out, fmt.Errorf("warmlog %q of %s: %w: %s", args, r, err, &stderr)
	}
	return out, nil
}

// run is try for a command that must succeed.
func (r release) run(t *testing.T, args ...string) []byte {
	t.Helper()
	out, err := r.try(t, args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return out
}
