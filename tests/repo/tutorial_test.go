//go:build unix

package repo_test

import (
	"bufio"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/warmlog/warmlog/internal/testing/long"
	"github.com/warmlog/warmlog/internal/testing/testport"
	"github.com/warmlog/warmlog/internal/testing/waitfor"
)

var (
	localAddress = regexp.MustCompile(`127\.0\.0\.1:\d+`)
	// approximate is a figure that differs between runs. It stands for any other one but 0.
	approximate = regexp.MustCompile(`about [1-9]\d*`)
	// elected is the winner of an election between two slaves. It stands for the other one, too.
	elected = regexp.MustCompile(`^[bc] accepts`)
	// markEnd is the part of a mark after its offset, which includes the random ID of an epoch.
	markEnd = regexp.MustCompile(`^(mark=\d+)\.\S+`)
)

// The test follows the page as its reader does: it adds each block of Go code to the program, types each command, and
// compares the output. Only the ports differ, and the program is built with the packages of the checkout.
func TestTutorialPrintsWhatItShows(t *testing.T) {
	long.Slow(t)
	dir := t.TempDir()
	blocks := withTestPorts(t, markdownBlocks(t, "docs/tutorial.md"))
	sh := startShell(t, dir)
	program := growingProgram{declarations: map[string]string{}}
	var built string
	build := func() {
		built = program.source()
		buildProgram(t, built, filepath.Join(dir, "broker"))
	}
	for _, block := range blocks {
		switch block.language {
		case "go":
			program.add(t, block.text)
		case "console":
			followSession(t, sh, block.text, build)
		default:
			t.Fatalf("a block has the language %q, which this test does not run", block.language)
		}
	}
	if built != program.source() {
		t.Error("no session builds the last block of Go code")
	}
	if _, err := os.Stat(filepath.Join(dir, "b")); err != nil {
		t.Fatalf("the tutorial has not started its slave: %v", err)
	}
}

// A reader may skip to the last program, and start it as printed.
func TestLastProgramOfTheTutorialStartsInEmptyDirectories(t *testing.T) {
	long.Slow(t)
	dir := t.TempDir()
	program := growingProgram{declarations: map[string]string{}}
	var lastSessions []string
	for _, block := range withTestPorts(t, markdownBlocks(t, "docs/tutorial.md")) {
		if block.language == "go" {
			program.add(t, block.text)
			lastSessions = nil
		} else {
			lastSessions = append(lastSessions, block.text)
		}
	}
	build := func() { buildProgram(t, program.source(), filepath.Join(dir, "broker")) }
	followSession(t, startShell(t, dir), lastSessions[0], build) // ends with the election
}

// followSession runs the commands of a block, each of which follows a prompt and precedes its output.
func followSession(t *testing.T, sh *shell, session string, build func()) {
	var previous []string
	for _, text := range strings.Split("\n"+strings.TrimSpace(session), "\n$ ")[1:] {
		step := strings.Split(text, "\n")
		switch {
		case step[0] == "go build":
			build()
		case approximate.MatchString(text):
			// The figure counts the work of the previous command. A master that has waited too long for its slave, as
			// on an overloaded machine, fetches nothing for a while.
			waitfor.Success(t, step[0], func() error {
				err := sh.run(t, step[0], step[1:])
				if err != nil {
					must(t, sh.run(t, previous[0], previous[1:]))
				}
				return err
			})
		default:
			must(t, sh.run(t, step[0], step[1:]))
		}
		previous = step
	}
}

// withTestPorts replaces each local address in the blocks by one that belongs to the test.
func withTestPorts(t *testing.T, blocks []codeBlock) []codeBlock {
	reserved := map[string]string{}
	for i := range blocks {
		blocks[i].text = localAddress.ReplaceAllStringFunc(blocks[i].text, func(address string) string {
			if reserved[address] == "" {
				reserved[address] = testport.Address(t)
			}
			return reserved[address]
		})
	}
	return blocks
}

// growingProgram is a file of package main whose declarations are replaced by later ones with the same name.
type growingProgram struct {
	imports      []string
	declarations map[string]string
}

func (p *growingProgram) add(t *testing.T, code string) {
	code = "package main\n" + strings.TrimPrefix(code, "package main\n")
	file, err := parser.ParseFile(token.NewFileSet(), "", code, 0)
	must(t, err)
	for _, declaration := range file.Decls {
		text := code[declaration.Pos()-file.FileStart : declaration.End()-file.FileStart]
		switch d := declaration.(type) {
		case *ast.FuncDecl:
			p.declarations[d.Name.Name] = text
		case *ast.GenDecl:
			switch spec := d.Specs[0].(type) {
			case *ast.ImportSpec:
				p.imports = append(p.imports, text)
			case *ast.ValueSpec:
				p.declarations[spec.Names[0].Name] = text
			case *ast.TypeSpec:
				p.declarations[spec.Name.Name] = text
			}
		}
	}
}

func (p *growingProgram) source() string {
	parts := slices.Concat([]string{"package main"}, p.imports, slices.Sorted(maps.Values(p.declarations)))
	return strings.Join(parts, "\n")
}

// shell is a bash that runs one command after another, and keeps its variables and background jobs between them.
type shell struct {
	input  io.Writer
	output chan string // lines; closed when the shell and its jobs have ended
}

// startShell starts a shell in a directory. The end of the test kills it, with its jobs.
func startShell(t *testing.T, dir string) *shell {
	for _, tool := range []string{"bash", "curl"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("needs %s in PATH", tool)
		}
	}
	cmd := exec.Command("bash")
	cmd.Dir, cmd.Stderr = dir, t.Output()
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "CURL_HOME=" + dir} // curl must not use a proxy
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	input, err := cmd.StdinPipe()
	must(t, err)
	output, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	sh := &shell{input: input, output: make(chan string)}
	go func() {
		defer close(sh.output)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			sh.output <- lines.Text()
		}
	}()
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		for line := range sh.output {
			t.Errorf("further output: %s", line)
		}
		_ = cmd.Wait() // reports the kill
	})
	return sh
}

// run runs a command, and waits for its end and for the wanted lines. These can come later, from a background job. It
// returns an error for any other output.
func (sh *shell) run(t *testing.T, command string, want []string) (unexpected error) {
	const prompt = "$"
	_, err := fmt.Fprintf(sh.input, "%s\necho '%s'\n", command, prompt)
	must(t, err)
	for hasEnded := false; !hasEnded || len(want) > 0; {
		line := waitfor.Receive(t, fmt.Sprintf("the output %q of %s", want, command), sh.output)
		switch {
		case line == prompt:
			hasEnded = true
		case line == "":
			t.Fatalf("%s prints an empty line, or the shell has ended", command)
		case len(want) > 0 && withoutChance(line) == withoutChance(want[0]):
			want = want[1:]
		case unexpected == nil:
			unexpected, want = fmt.Errorf("%s prints %q, want %q", command, line, want), nil
		}
	}
	return unexpected
}

// withoutChance replaces the parts of a line that differ between runs.
func withoutChance(line string) string {
	line = markEnd.ReplaceAllString(line, "$1")
	return elected.ReplaceAllString(approximate.ReplaceAllString(line, "about N"), "a slave accepts")
}
