package compat

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/warmlog/warmlog/internal/testing/storetest"
	"github.com/warmlog/warmlog/internal/testing/testproc"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

// processTimeout ends a tool that hangs.
const processTimeout = 3 * time.Minute

// buildTool builds the tool with testdata/commands_probe.go as one more file.
var buildTool = sync.OnceValues(func() (string, error) {
	probe, err := filepath.Abs("testdata/commands_probe.go")
	if err != nil {
		return "", err
	}
	overlay, err := json.Marshal(struct{ Replace map[string]string }{
		map[string]string{"cmd/warmlog/commands_probe.go": probe},
	})
	if err != nil {
		return "", err
	}
	overlayFile := filepath.Join(workDir, "overlay.json")
	if err := os.WriteFile(overlayFile, overlay, 0o666); err != nil {
		return "", err
	}
	program := filepath.Join(workDir, "warmlog")
	if err := listFiles(sourceDir); err != nil {
		return "", err
	}
	return program, testproc.BuildFrom(sourceDir, testproc.Tool, program, "-overlay", overlayFile)
})

// stream is an output of a process, and the name of the file that receives it.
type stream string

const (
	stdout stream = "stdout"
	stderr stream = "stderr"
)

// process is a run of the tool.
type process struct {
	*testproc.Process
	t   *testing.T
	dir string // has its streams and temporary files
}

// start starts the tool, and kills it at the end of the test.
func start(t *testing.T, input io.Reader, args ...string) *process {
	t.Helper()
	program, err := buildTool()
	storetest.Must(t, err)
	ctx, kill := context.WithTimeout(context.Background(), processTimeout)
	t.Cleanup(kill)
	p := &process{t: t, dir: t.TempDir()}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "TMPDIR="+p.dir)
	cmd.Stdin = input
	cmd.Stdout = p.create(stdout)
	cmd.Stderr = p.create(stderr)
	p.Process = testproc.Launch(t, cmd)
	t.Cleanup(p.Kill)
	return p
}

func (p *process) create(s stream) *os.File {
	file, err := os.Create(filepath.Join(p.dir, string(s)))
	storetest.Must(p.t, err)
	p.t.Cleanup(func() { _ = file.Close() }) // only the process has written
	return file
}

// lines returns the complete lines that the process has printed.
func (p *process) lines(s stream) []string {
	text := readText(p.t, filepath.Join(p.dir, string(s)))
	return slices.Collect(strings.Lines(text[:strings.LastIndex(text, "\n")+1]))
}

// exitCode waits for the end of the process.
func (p *process) exitCode() int {
	<-p.Exited
	return p.Cmd.ProcessState.ExitCode()
}

// kill returns when the process has ended.
func (p *process) kill() {
	p.Signal(os.Kill)
	<-p.Exited
}

// awaitOutput repeats a command until it prints a text.
func awaitOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	waitfor.State(t, want+" in the output of warmlog "+args[0], func() (string, bool) {
		p := start(t, nil, args...)
		<-p.Exited
		out := strings.Join(p.lines(stdout), "")
		return out + strings.Join(p.lines(stderr), ""), strings.Contains(out, want)
	})
}

// wait returns when the process has exited with the wanted code.
func (p *process) wait(code int) *process {
	p.t.Helper()
	if p.exitCode() != code {
		p.t.Fatalf("warmlog %q: %v, want exit code %d\n%s", p.Cmd.Args[1:], p.Cmd.ProcessState, code, p.lines(stderr))
	}
	return p
}

// await returns the first n results in a stream, once the process has printed them.
func (p *process) await(s stream, n int) []string {
	p.t.Helper()
	var results []string
	storetest.Await(p.t, "the output of warmlog "+p.Cmd.Args[1], func() bool {
		select {
		case <-p.Exited:
			p.t.Fatalf("warmlog %q: %v\n%s", p.Cmd.Args[1:], p.Cmd.ProcessState, p.lines(stderr))
		default:
		}
		results = slices.DeleteFunc(p.lines(s), isLog)
		return len(results) >= n
	})
	return results[:n]
}

// isLog reports whether a line is from the logger.
func isLog(line string) bool {
	var entry struct{ Level string }
	return json.Unmarshal([]byte(line), &entry) == nil && entry.Level != ""
}

// serving is a broker with the addresses that it has printed.
type serving struct {
	*process
	Address, HA, HTTP string
}

// serve starts a broker with a new store and free ports.
func serve(t *testing.T, args ...string) serving {
	t.Helper()
	args = append([]string{
		"serve", "--json", "--dir", t.TempDir(), "--segment-size", "65536", "--disk-limits", "0",
		"--listen", "127.0.0.1:0", "--ha", "127.0.0.1:0", "--name-service", "127.0.0.1:0", "--http", "127.0.0.1:0",
	}, args...)
	s := serving{process: start(t, nil, args...)}
	line := s.await(stdout, 1)[0]
	storetest.Must(t, json.Unmarshal([]byte(line), &s))
	if s.Address == "" || s.HA == "" || s.HTTP == "" {
		t.Fatalf("the output of serve lacks one of the fields address, ha and http: %s", line)
	}
	return s
}

func TestCommandsAndFlagsAreKept(t *testing.T) {
	t.Parallel()
	probe := start(t, nil, "__complete", "--compat-probe", "").wait(0)
	current, err := parseFacts(strings.Join(probe.lines(stdout), ""))
	storetest.Must(t, err)
	guard(t, "commands.txt", current.String(), compareFacts)
}
