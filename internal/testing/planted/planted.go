// Package planted builds test programs with deliberate bugs, and proves that a test finds each of them. The bugs are
// replacements of source text, so that production code has no trace of them.
package planted

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/long"
)

// Bug is a deliberate bug.
type Bug struct {
	Name string
	Test string // must find it: the name of a test, or the beginning of the name of a subtest
	// Program is the folder of the package whose tests are run, relative to the module.
	Program string
	Env     []string // of the test
	Edits   []Edit   // may be empty if another bug of this name has them
	// NeedsRoot says that the test can find the bug only as root.
	NeedsRoot bool
}

// Edit is a change of a source file. New may call two functions:
//
//	planted(name string) bool // whether the program has this bug
//	pause()                   // sleeps for 20 ms
type Edit struct {
	File     string // relative to the module
	Old, New string // Old must occur exactly once
}

const variable = "WARMLOG_PLANTED"

var packageName = regexp.MustCompile(`(?m)^package (\w+)`)

const helpers = `package %s

import (
	"os"
	"time"
)

func planted(name string) bool { return os.Getenv("` + variable + `") == name }
func pause()                   { time.Sleep(20 * time.Millisecond) }
`

// Check fails if a bug no longer fits the source, which takes milliseconds. In ./check --full it also builds programs
// that have all bugs, and runs the test of each bug with that bug switched on. The test must fail.
func Check(t *testing.T, bugs []Bug) {
	root, dir := fixtures.Checkout(), t.TempDir()
	sources, err := Sources(root, bugs)
	if err != nil {
		t.Fatal(err)
	}
	programs := map[string]func() (string, error){}
	for _, b := range bugs {
		programs[b.Program] = sync.OnceValues(func() (string, error) { return build(root, b.Program, sources, dir) })
	}
	for _, b := range bugs {
		program := programs[b.Program]
		t.Run(b.Name+" "+b.Test, func(t *testing.T) {
			long.Full(t)
			if b.NeedsRoot && os.Geteuid() != 0 {
				t.Skip("needs root")
			}
			if _, err := exec.LookPath("go"); err != nil {
				t.Skip("needs go in PATH")
			}
			t.Parallel()
			path, err := program()
			if err != nil {
				t.Fatal(err)
			}
			b.check(t, path, filepath.Join(root, b.Program))
		})
	}
}

// Sources returns the source files that the bugs change or add, by path.
func Sources(root string, bugs []Bug) (map[string]string, error) {
	sources := map[string]string{}
	for _, b := range bugs {
		if err := b.plant(root, sources); err != nil {
			return nil, fmt.Errorf("bug %q no longer fits: %w", b.Name, err)
		}
	}
	return sources, nil
}

// Switch returns the entry of the environment that switches the bug on.
func (b *Bug) Switch() string { return variable + "=" + b.Name }

func (b *Bug) plant(root string, sources map[string]string) error {
	for _, e := range b.Edits {
		path := filepath.Join(root, e.File)
		if sources[path] == "" {
			text, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			sources[path] = string(text)
			added := filepath.Join(filepath.Dir(path), "planted_bugs.go")
			sources[added] = fmt.Sprintf(helpers, packageName.FindSubmatch(text)[1])
		}
		if n := strings.Count(sources[path], e.Old); n != 1 {
			return fmt.Errorf("%s has %d times %q", e.File, n, e.Old)
		}
		sources[path] = strings.Replace(sources[path], e.Old, e.New, 1)
	}
	return b.findTest(root)
}

// findTest returns an error if the test of the bug was renamed or moved.
func (b *Bug) findTest(root string) error {
	test, _, _ := strings.Cut(b.Test, "/")
	files, err := filepath.Glob(filepath.Join(root, b.Program, "*_test.go"))
	if err != nil {
		return err
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		if strings.Contains(string(text), "\nfunc "+test+"(") {
			return nil
		}
	}
	return fmt.Errorf("%s has no %s", b.Program, test)
}

// build compiles the tests of a folder with changed sources, and returns the path of the program, which is below dir.
func build(root, folder string, sources map[string]string, dir string) (program string, err error) {
	if dir, err = os.MkdirTemp(dir, ""); err != nil {
		return "", err
	}
	replace := map[string]string{}
	for path, text := range sources {
		replace[path] = filepath.Join(dir, fmt.Sprintf("%d.go", len(replace)))
		if err := os.WriteFile(replace[path], []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	text, err := json.Marshal(struct{ Replace map[string]string }{replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(overlay, text, 0o600); err != nil {
		return "", err
	}
	program = filepath.Join(dir, filepath.Base(folder)+".test")
	c := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-w", "-overlay", overlay, "-o", program, "./"+folder)
	c.Dir = root
	if out, err := c.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return program, nil
}

func (b *Bug) check(t *testing.T, program, dir string) {
	var out []byte
	var err error
	for range 20 { // some bugs show only with a certain timing
		c := exec.Command(program, "-test.run=^"+strings.Replace(b.Test, "/", "$/^", 1), "-test.v")
		c.Dir = dir
		c.Env = append(append(os.Environ(), b.Switch(), "GOMAXPROCS=4"), b.Env...)
		if out, err = c.CombinedOutput(); err != nil || strings.Contains(string(out), "--- SKIP") {
			break
		}
	}
	test, _, _ := strings.Cut(b.Test, "/")
	switch s := string(out); {
	case strings.Contains(s, "--- SKIP: "+test):
		t.Skip("needs what " + test + " needs")
	case !strings.Contains(s, "=== RUN   "+b.Test):
		t.Fatalf("%s did not run: %v\n%s", b.Test, err, s)
	case err == nil:
		t.Errorf("%s does not find the bug:\n%s", b.Test, s)
	case !strings.Contains(s, "--- FAIL: "+test):
		t.Errorf("%s fails in another way: %v\n%s", b.Test, err, s)
	}
}
