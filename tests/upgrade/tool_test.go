package upgrade_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/nodeproc"
	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/tempdir"
	"github.com/warmlog/warmlog/internal/testing/testproc"
)

// release is the commit of a release.
type release string

const (
	lastRelease release = "e1231a2" // 0.8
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
	builds   sync.Map // of func() error, by the name of a file in toolsDir
)

func TestMain(m *testing.M) {
	var err error
	if toolsDir, err = os.MkdirTemp("", "warmlog-upgrade-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer func() { _ = os.RemoveAll(toolsDir) }()
	tempdir.InMemory() // after toolsDir, because a tmpfs may not run programs
	m.Run()
}

// tool returns the path of a release's tool.
func (r release) tool(t *testing.T) string {
	t.Helper()
	return r.program(t, testproc.Tool)
}

// embed starts a program that embeds the package node of a release. The flags are those of testdata/nodeproc.
func (r release) embed(t *testing.T, c nodeproc.Config, flags ...string) *nodeproc.Process {
	t.Helper()
	return nodeproc.Start(t, exec.Command(r.program(t, "./tests/upgrade/testdata/nodeproc"), flags...), c)
}

// once returns the path that the first call with a name has produced.
func once(t *testing.T, name string, produce func(path string) error) string {
	t.Helper()
	path := filepath.Join(toolsDir, name)
	first, _ := builds.LoadOrStore(name, sync.OnceValue(func() error { return produce(path) }))
	storetest.Must(t, first.(func() error)())
	return path
}

// source returns the directory of a release's module.
func (r release) source(t *testing.T) string {
	t.Helper()
	long.Test(t)
	if r == today {
		return moduleRoot
	}
	if !hasLastRelease() {
		t.Skip("needs git and the history of the repository")
	}
	return once(t, string(r), func(dir string) error {
		for _, step := range []*exec.Cmd{
			exec.Command("git", "-C", moduleRoot, "archive", "--prefix", string(r)+"/", "-o", dir+".tar", string(r)),
			exec.Command("tar", "-x", "-f", dir+".tar", "-C", toolsDir),
		} {
			if out, err := step.CombinedOutput(); err != nil {
				return fmt.Errorf("%s: %w: %s", step, err, out)
			}
		}
		return nil
	})
}

var hasLastRelease = sync.OnceValue(func() bool {
	return exec.Command("git", "cat-file", "-e", string(lastRelease)+"^{commit}").Run() == nil
})

// addedFiles maps paths in the source of a release to the files of the working tree that a build puts there. All other
// files are those of the release, so only these must compile with both.
var addedFiles = map[string]string{
	"tests/upgrade/testdata/topics/main.go":   "testdata/topics/main.go",
	"tests/upgrade/testdata/nodeproc/main.go": "testdata/nodeproc/main.go",
	"internal/testing/nodeproc/configured.go": "testdata/configured.go",

	"tests/upgrade/testdata/clusterproc/main.go":        "testdata/clusterproc/main.go",
	"tests/upgrade/internal/clusterproc/clusterproc.go": "internal/clusterproc/clusterproc.go",
}

// program returns the path of a command of a release. It is built with -trimpath, so that the build cache serves a
// release although its directory is new.
func (r release) program(t *testing.T, pkg string) string {
	t.Helper()
	source := r.source(t)
	return once(t, filepath.Base(pkg)+"-"+string(r), func(path string) error {
		overlay, err := writeOverlay(path+".json", addedFiles)
		if err != nil {
			return err
		}
		return testproc.BuildFrom(source, pkg, path, "-trimpath", overlay)
	})
}

// writeOverlay writes the file for the flag -overlay of the go command, and returns that flag. The keys are relative to
// the module, and the values to the directory of the test.
func writeOverlay(path string, files map[string]string) (flag string, err error) {
	replaced := map[string]string{}
	for name, content := range files {
		if replaced[name], err = filepath.Abs(content); err != nil {
			return "", err
		}
	}
	text, err := json.Marshal(struct{ Replace map[string]string }{replaced})
	return "-overlay=" + path, errors.Join(err, os.WriteFile(path, text, 0o600))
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

// feed is run for a command that reads its standard input.
func (r release) feed(t *testing.T, input io.Reader, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), r.tool(t), args...)
	cmd.Stdin = input
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("warmlog %q of %s: %v: %s", args, r, err, out)
	}
}
