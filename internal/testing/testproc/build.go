package testproc

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/fixtures"
)

// Tool is the package of the warmlog command.
const Tool = "./cmd/warmlog"

// Build builds a command of the checkout for one test, and returns its path. It skips the test if Go is not installed.
func Build(t testing.TB, pkg string, flags ...string) (program string) {
	t.Helper()
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("needs go in PATH")
	}
	program = filepath.Join(t.TempDir(), filepath.Base(pkg))
	if err := BuildFrom(fixtures.Checkout(), pkg, program, flags...); err != nil {
		t.Fatal(err)
	}
	return program
}

// BuildFrom builds a command of the module in a directory, and writes it to an absolute path. The flags are those of go
// build. The program has no symbols, which makes linking faster, unless the flags have their own -ldflags.
func BuildFrom(module, pkg, program string, flags ...string) error {
	args := []string{"-C", module, "build", "-buildvcs=false", "-ldflags=-s", "-o", program}
	build := exec.Command("go", slices.Concat(args, flags, []string{pkg})...)
	build.Env = append(build.Environ(), "GOWORK=off") // a workspace of the developer would not contain a release
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", build, err, out)
	}
	return nil
}
