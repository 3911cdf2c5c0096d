package compat

import (
	"bytes"
	"flag"
	"go/build"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

var (
	releaseFlag = flag.String("release", "", "run the tests of this git revision, instead of those of the releases")
	onlyFlag    = flag.String("only", "", "run only the release's tests that match this pattern, and ignore its lists")
)

// oldestTested is release 0.5, the first one whose tests run against later code.
const oldestTested = "5e1a8c7"

// releasedPackages have the tests that use the library as a program does.
var releasedPackages = []string{"node", "group", "tests/store"}

// releasedModule is the module of a release's tests and helpers. Its path is outside of modulePath, so the compiler
// keeps them from the internal packages of the working tree.
const releasedModule = "example.com/released"

func TestTestsOfReleasePass(t *testing.T) {
	long.Test(t)
	if *record != "" {
		t.Skip("skipped by design: it has no baseline")
	}
	t.Parallel()
	for _, release := range chosenReleases(t) {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			runTestsOf(t, release)
		})
	}
}

func runTestsOf(t *testing.T, release string) {
	excuses, err := readExcuses(filepath.Join("testdata", release))
	storetest.Must(t, err)
	root, err := checkOut(release)
	storetest.Must(t, err)
	b, err := selectBlackBox(os.DirFS(root), releasedPackages...)
	storetest.Must(t, err)
	storetest.Must(t, makeWorkspace(root, b))
	storetest.Must(t, listFiles(sourceDir))

	for _, dir := range releasedPackages {
		t.Run(path.Base(dir), func(t *testing.T) {
			s := suite{root: root, dir: dir, program: filepath.Join(t.TempDir(), path.Base(dir)+".test")}
			_, err := outputOfCommand(goInWorkspace(root, dir, "test", "-c", "-vet=off", "-trimpath", "-o", s.program))
			storetest.Must(t, err)
			if *onlyFlag != "" {
				if r := s.run("-test.run", *onlyFlag); r.err != nil || len(r.results) == 0 {
					t.Errorf("%d tests have ended: %v\n%s", len(r.results), r.err, r.text)
				}
				return
			}
			s.selected, s.excluded = testsIn(t, b, root, dir)
			summary, faults := s.judge(excuses[dir], s.run)
			t.Logf("%s of release %s: %s", dir, release, summary)
			for _, fault := range faults {
				t.Error(fault)
			}
			if t.Failed() {
				t.Logf("Lines are those of git show %s:%s/FILE. To repeat a test:\n"+
					"WARMLOG_TESTS=long go test ./tests/compat -run %s -release %s -only NAME",
					release, dir, t.Name(), release)
			}
		})
	}
}

// chosenReleases returns the revision of the flag, or else those with a baseline from oldestTested on.
func chosenReleases(t *testing.T) []string {
	if *releaseFlag != "" {
		return []string{*releaseFlag}
	}
	args := []string{"log", "--no-walk", "--format=%S"} // prints its arguments, the newest commit first
	for _, baseline := range baselines(t, "api.txt") {
		args = append(args, filepath.Base(filepath.Dir(baseline)))
	}
	sorted, err := outputOf(sourceDir, "git", append(args, "--")...)
	if err != nil {
		t.Skipf("needs git and the history of the repository: %v", err)
	}
	releases := strings.Fields(string(sorted))
	oldest := slices.Index(releases, oldestTested)
	if oldest < 0 {
		t.Fatalf("%s is not among the releases %v", oldestTested, releases)
	}
	return releases[:oldest+1]
}

// makeWorkspace turns the source of a release into releasedModule, in a workspace with the working tree. The tests then
// import the public packages of the working tree, and the internal ones of the release. Unlike a replace directive, a
// workspace lets the build cache serve the packages of the working tree.
func makeWorkspace(root string, b *blackBox) error {
	remainders := map[string][]byte{}
	for _, f := range b.files {
		remainders[f.path] = f.remainder()
	}
	err := fs.WalkDir(b.release, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".go" {
			return err
		}
		text, isSelected := remainders[name]
		switch {
		case isSelected:
			for _, s := range switches {
				if bytes.Contains(text, []byte(path.Base(s.dir)+"."+s.name+"(")) {
					text = bytes.ReplaceAll(text, []byte(modulePath+"/"+s.dir), []byte(switchModule+"/"+s.name))
				}
			}
		case slices.Contains(releasedPackages, path.Dir(name)):
			return os.Remove(filepath.Join(root, name))
		case !strings.HasPrefix(name, "internal/"):
			return nil
		default:
			if text, err = fs.ReadFile(b.release, name); err != nil {
				return err
			}
		}
		text = bytes.ReplaceAll(text, []byte(`"`+modulePath+"/internal/"), []byte(`"`+releasedModule+"/internal/"))
		return os.WriteFile(filepath.Join(root, name), text, 0o666)
	})
	if err != nil {
		return err
	}
	// A test asks go list for the dependencies of the package in its directory.
	const forwarder = `package node; import _ "` + modulePath + `/node"`
	if err := os.WriteFile(filepath.Join(root, "node", "node.go"), []byte(forwarder), 0o666); err != nil {
		return err
	}
	if _, err := outputOf(root, "go", "mod", "edit", "-module", releasedModule); err != nil {
		return err
	}
	switchDir := filepath.Join(root, "switches")
	if err := writeSwitchModule(switchDir); err != nil {
		return err
	}
	_, err = outputOfCommand(goInWorkspace(root, ".", "work", "init", ".", switchDir, sourceDir))
	return err
}

// switchModule lies below modulePath, so it may import an internal package of the working tree.
const switchModule = modulePath + "/released/switches"

// writeSwitchModule writes a module that offers the working tree's switches. Most tests need them, and the release's
// own versions have no effect on the working tree.
func writeSwitchModule(dir string) error {
	files := fstest.MapFS{"go.mod": {Data: []byte("module " + switchModule)}}
	for _, s := range switches {
		name := path.Base(s.dir)
		source := "package " + name + `; import "` + modulePath + "/" + s.dir + `"`
		source += "; var " + s.name + " = " + name + "." + s.name
		files[s.name+"/switch.go"] = &fstest.MapFile{Data: []byte(source)}
	}
	return os.CopyFS(dir, files)
}

// goInWorkspace returns a go command for a directory of the workspace.
func goInWorkspace(root, dir string, args ...string) *exec.Cmd {
	cmd := command(filepath.Join(root, dir), "go", args...)
	cmd.Env = append(cmd.Env, "GOWORK="+filepath.Join(root, "go.work"))
	return cmd
}

// testsIn returns the black-box tests that a directory has on this platform, and its other tests.
func testsIn(t *testing.T, b *blackBox, root, dir string) (selected, excluded []string) {
	for _, f := range b.files {
		if path.Dir(f.path) != dir {
			continue
		}
		isBuilt, err := build.Default.MatchFile(filepath.Join(root, dir), path.Base(f.path))
		storetest.Must(t, err)
		if isBuilt {
			in, out := f.tests()
			selected, excluded = append(selected, in...), append(excluded, out...)
		}
	}
	return selected, excluded
}
