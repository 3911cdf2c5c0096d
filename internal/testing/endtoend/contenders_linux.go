package endtoend

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/fixtures"
	"github.com/warmlog/warmlog/internal/testing/storetest"
)

// Contender is a kind of broker.
type Contender struct {
	// Name begins the units of its figures.
	Name string
	// Start starts one broker in a process of its own. The broker runs until the end of the benchmark.
	Start func(*testing.B, Conf) *os.Process
	// WarmUp is the time for which new brokers get as many messages as they accept. -short omits it.
	WarmUp time.Duration
	// IsWarm, if set, is called after the warm-up, which is repeated until it returns true.
	IsWarm func(testing.TB) bool

	storesNothing bool // so it has neither consumers nor a slave
}

func warmlog(t testing.TB) Contender {
	tool := build(t, "./cmd/warmlog")
	return Contender{Name: "warmlog", WarmUp: 2 * time.Second, Start: func(b *testing.B, c Conf) *os.Process {
		// Its own name service would need a fixed port, and the clients do not use it.
		return start(b, tool, "serve", "-c", c.Path, "--name-service=", "--until-eof")
	}}
}

func floor(t testing.TB) Contender {
	program := build(t, "./internal/testing/endtoend/floor")
	return Contender{Name: "floor", storesNothing: true, Start: func(b *testing.B, c Conf) *os.Process {
		return start(b, program, c.address.String())
	}}
}

// build builds a command of the checkout, with the symbols that a profiler needs.
func build(t testing.TB, pkg string) (program string) {
	t.Helper()
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("needs go in PATH")
	}
	program = filepath.Join(t.TempDir(), filepath.Base(pkg))
	out, err := exec.Command("go", "-C", fixtures.Checkout(), "build", "-buildvcs=false", "-o", program, pkg).
		CombinedOutput()
	if err != nil {
		t.Fatalf("go build %s: %v\n%s", pkg, err, out)
	}
	return program
}

// start runs a program until the test ends. Its input ends with this process, even if that is killed.
func start(t testing.TB, program string, args ...string) *os.Process {
	t.Helper()
	cmd := exec.Command(program, args...)
	var log strings.Builder
	cmd.Stderr = &log
	_, err := cmd.StdinPipe()
	storetest.Must(t, err)
	storetest.Must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // fails if it has ended
		if err := cmd.Wait(); t.Failed() {
			t.Logf("%s: %v\n%s", cmd, err, &log)
		}
	})
	return cmd.Process
}
