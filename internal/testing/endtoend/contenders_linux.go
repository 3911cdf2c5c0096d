package endtoend

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testproc"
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
	tool := testproc.Build(t, testproc.Tool, withSymbols)
	return Contender{Name: "warmlog", WarmUp: 2 * time.Second, Start: func(b *testing.B, c Conf) *os.Process {
		// Its own name service would need a fixed port, and the clients do not use it.
		return start(b, tool, "serve", "-c", c.Path, "--name-service=", "--until-eof")
	}}
}

func floor(t testing.TB) Contender {
	program := testproc.Build(t, "./internal/testing/endtoend/floor", withSymbols)
	return Contender{Name: "floor", storesNothing: true, Start: func(b *testing.B, c Conf) *os.Process {
		return start(b, program, c.address.String())
	}}
}

// withSymbols is the flag of go build that keeps the symbols, which a profiler needs.
const withSymbols = "-ldflags="

// start runs a program until the test ends. Its input ends with this process, even if that is killed.
func start(t testing.TB, program string, args ...string) *os.Process {
	t.Helper()
	cmd := exec.Command(program, args...)
	_, err := cmd.StdinPipe()
	storetest.Must(t, err)
	return testproc.Start(t, cmd).Cmd.Process
}
