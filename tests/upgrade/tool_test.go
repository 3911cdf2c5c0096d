package upgrade_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testproc"
)

// release is the commit of a release.
type release string

const (
	lastRelease release = "b48bdf1" // 0.7
	today       release = "today"   // the working tree
)

// bothWays runs a test with the last release as the master and the working tree as the slave, and the other way round.
func bothWays(t *testing.T, test func(t *testing.T, ofMaster, ofSlave release)) {
	pairs := map[string][2]release{"old master": {lastRelease, today}, "old slave": {today, lastRelease}}
	storetest.Each(t, pairs, func(t *testing.T, pair [2]release) { test(t, pair[0], pair[1]) })
}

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
