//go:build linux

// Package overlay builds the program of the simulation with a changed Go runtime, in which a seed repeats a run. With
// Go's own runtime, each run of a seed is another one, and a sync cannot take simulated time.
//
// The changes are edits of copies, which the flag -overlay gives to the compiler. The installed Go stays as it is.
package overlay

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

// fitsGo is the release of Go whose runtime was examined for sources of chance. In another one the edits may apply,
// and still miss one.
const fitsGo = "go1.26"

// ErrOtherGo is returned for a release of Go that the edits do not fit.
var ErrOtherGo = errors.New("needs " + fitsGo + ", which the overlay of the runtime fits")

var (
	//go:embed runtime.go.txt
	runtimeSource string
	//go:embed simrt.go.txt
	simrtSource string
)

// Build compiles the tests of tests/sim in a checkout, and returns the path of the program, which is below dir. changed
// has further sources to replace, by path, and flags are further flags of go test.
func Build(checkout, dir string, changed map[string]string, flags ...string) (program string, err error) {
	installed, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOROOT: %w", err)
	}
	// The go command refuses an overlay of the module cache, in which it keeps the toolchains that it has downloaded.
	root := filepath.Join(dir, "go")
	if err := os.Symlink(strings.TrimSpace(string(installed)), root); err != nil {
		return "", err
	}
	sources, err := editLibrary(runtime.Version(), filepath.Join(root, "src"))
	if err != nil {
		return "", err
	}
	sources[filepath.Join(checkout, "tests/sim/internal/simrt/simrt.go")] = simrtSource
	maps.Copy(sources, changed)
	list, err := write(dir, sources)
	if err != nil {
		return "", err
	}
	// The program must be the same in each clone, whatever flags the caller has: a seed depends on them.
	program = filepath.Join(dir, "sim.test")
	c := exec.Command(filepath.Join(root, "bin/go"), "test", "-c", "-vet=off", "-ldflags=-s", "-overlay", list,
		"-o", program, "./tests/sim")
	c.Args = append(c.Args, flags...)
	c.Dir = checkout
	c.Env = append(os.Environ(), "GOROOT="+root, "GOTOOLCHAIN=local")
	c.Env = append(c.Env, "GOFLAGS=-trimpath -buildvcs=false", "CGO_ENABLED=0")
	if out, err := c.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the simulation: %w\n%s", err, out)
	}
	return program, nil
}

// editLibrary returns the changed and added files of the standard library in a directory, by path.
func editLibrary(version, src string) (map[string]string, error) {
	if version != fitsGo && !strings.HasPrefix(version, fitsGo+".") {
		return nil, fmt.Errorf("%w: this is %s", ErrOtherGo, version)
	}
	const calls = "package syscall\nconst simSyncfs, simCachestat = %d, %d\n"
	sources := map[string]string{
		filepath.Join(src, "runtime/sim.go"): runtimeSource,
		filepath.Join(src, "syscall/sim.go"): fmt.Sprintf(calls, unix.SYS_SYNCFS, unix.SYS_CACHESTAT),
	}
	for _, e := range edits {
		path := filepath.Join(src, e.file)
		if sources[path] == "" {
			text, err := os.ReadFile(path)
			if err != nil {
				return nil, fmt.Errorf("%w: %w", ErrOtherGo, err)
			}
			sources[path] = string(text)
		}
		if e.old == "" {
			sources[path] += e.new
			continue
		}
		if n := strings.Count(sources[path], e.old); n != 1 {
			return nil, fmt.Errorf("%w: %s of %s has %d times %q", ErrOtherGo, e.file, version, n, e.old)
		}
		sources[path] = strings.Replace(sources[path], e.old, e.new, 1)
	}
	return sources, nil
}

// write stores sources in a directory, and returns the file for the flag -overlay.
func write(dir string, sources map[string]string) (list string, err error) {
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
	list = filepath.Join(dir, "overlay.json")
	return list, os.WriteFile(list, text, 0o600)
}
