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
	"testing"
)

// Bug is a deliberate bug.
type Bug struct {
	Name string
	Test string // must find it: the name of a test, or the beginning of the name of a subtest
	// Program is the folder of the package whose tests are run, relative to the module.
	Program string
	Env     []string // of the test
	Edits   []Edit   // may be empty if another bug of this name has them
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

// Check builds programs that have all bugs, and runs the test of each bug with that bug switched on. The test must fail.
// An edit that no longer fits the source is a failure, too.
func Check(t *testing.T, bugs []Bug) {
	if testing.Short() {
		t.Skip("skipped by -short")
	}
	mod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		t.Skip("needs go in PATH:", err)
	}
	root, dir := filepath.Dir(strings.TrimSpace(string(mod))), t.TempDir()
	programs := map[string]string{}
	sources := map[string]string{} // changed files by path
	for _, b := range bugs {
		programs[b.Program] = filepath.Join(dir, strings.ReplaceAll(b.Program, "/", "-")+".test")
		for _, e := range b.Edits {
			path := filepath.Join(root, e.File)
			if sources[path] == "" {
				text, err := os.ReadFile(path)
				if err != nil {
					t.Fatalf("%s: %v", b.Name, err)
				}
				sources[path] = string(text)
				sources[filepath.Join(filepath.Dir(path), "planted_bugs.go")] = fmt.Sprintf(helpers, packageName.FindSubmatch(text)[1])
			}
			if n := strings.Count(sources[path], e.Old); n != 1 {
				t.Fatalf("bug %s no longer fits: %s has %d times %q", b.Name, e.File, n, e.Old)
			}
			sources[path] = strings.Replace(sources[path], e.Old, e.New, 1)
		}
	}
	overlay := map[string]map[string]string{"Replace": {}}
	for path, text := range sources {
		copied := filepath.Join(dir, fmt.Sprintf("%d.go", len(overlay["Replace"])))
		overlay["Replace"][path] = copied
		if err := os.WriteFile(copied, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	text, _ := json.Marshal(overlay)
	if err := os.WriteFile(filepath.Join(dir, "overlay.json"), text, 0o600); err != nil {
		t.Fatal(err)
	}
	for folder, program := range programs {
		c := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-w", "-overlay", filepath.Join(dir, "overlay.json"), "-o", program, "./"+folder)
		c.Dir = root
		if out, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	for _, b := range bugs {
		t.Run(b.Name+" "+b.Test, func(t *testing.T) {
			t.Parallel()
			b.check(t, programs[b.Program], filepath.Join(root, b.Program))
		})
	}
}

func (b *Bug) check(t *testing.T, program, dir string) {
	var out []byte
	var err error
	for range 20 { // some bugs show only with a certain timing
		c := exec.Command(program, "-test.run=^"+strings.Replace(b.Test, "/", "$/^", 1), "-test.v")
		c.Dir = dir
		c.Env = append(append(os.Environ(), variable+"="+b.Name, "GOMAXPROCS=4"), b.Env...)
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
