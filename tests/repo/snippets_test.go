package repo_test

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// surroundings is the file in which the fragments of the manual run.
const surroundings = "tests/repo/testdata/snippets/snippets_test.go"

// programOutputs has the output of two runs, for each page with a whole program.
var programOutputs = map[string][]string{
	"README.md":     {"0 hello\n", "1 hello\n"},
	"docs/store.md": {"0 hello\n", "0 hello\n1 hello\n"},
}

// excerpts has the directory of a program for each page whose code is a part of that program.
var excerpts = map[string]string{"docs/engine.md": "examples/engine"}

// inMemory replaces the calls that would open a socket by those of the surroundings.
var inMemory = strings.NewReplacer(
	"node.Open(", "openNode(", "raftlease.Open(", "openVoter(", "go http.ListenAndServe(", "getPage(")

var (
	goFence     = regexp.MustCompile("(?ms)^[ \t]*```go\\b[^\n]*\n(.*?)^[ \t]*```")
	commentCode = regexp.MustCompile(`(?m)(^//\t.*\n(//\n)?)+`)
	assignment  = regexp.MustCompile(`\w :?= `) // tells code in a comment from a table or a diagram
	commentMark = regexp.MustCompile(`(?m)^//`)
	ellipsis    = regexp.MustCompile(`(?m)…|^[ \t]*\.\.\.$`)
)

// snippet is a block of Go code in the manual.
type snippet struct {
	file string
	line int // the first one of the code
	code string
}

func (s snippet) isProgram() bool { return strings.HasPrefix(s.code, "package main\n") }

// snippets returns the code of the manual and of the two main package comments. The tutorial has a test of its own.
func snippets(t *testing.T) (all []snippet) {
	read := func(file string, pattern *regexp.Regexp, group int) (found []snippet) {
		content, err := os.ReadFile(file)
		must(t, err)
		text := string(content)
		for _, at := range pattern.FindAllStringSubmatchIndex(text, -1) {
			from, to := at[2*group], at[2*group+1]
			found = append(found, snippet{file, 1 + strings.Count(text[:from], "\n"), text[from:to]})
		}
		return found
	}
	for _, page := range markdownPages(t) {
		isManual := strings.HasPrefix(page, "docs/") || filepath.Base(page) == "README.md"
		if isManual && page != "docs/tutorial.md" && excerpts[page] == "" && isInRootModule(page) {
			all = append(all, read(page, goFence, 1)...)
		}
	}
	for _, s := range slices.Concat(read("doc.go", commentCode, 0), read("node/doc.go", commentCode, 0)) {
		if s.code = commentMark.ReplaceAllString(s.code, ""); assignment.MatchString(s.code) {
			all = append(all, s)
		}
	}
	return all
}

func isInRootModule(file string) bool {
	for dir := filepath.Dir(file); dir != "."; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return false
		}
	}
	return true
}

func TestProgramsOfTheManualRun(t *testing.T) {
	left := maps.Clone(programOutputs)
	for _, s := range snippets(t) {
		if !s.isProgram() {
			continue
		}
		outputs, ok := left[s.file]
		if delete(left, s.file); !ok {
			t.Fatalf("%s:%d: add the output of this program to programOutputs", s.file, s.line)
		}
		t.Run(s.file, func(t *testing.T) { testProgram(t, s.code, outputs...) })
	}
	for page := range left {
		t.Errorf("%s has no program", page)
	}
}

func TestExcerptsAreInTheirPrograms(t *testing.T) {
	words := func(code string) string { return strings.Join(strings.Fields(code), " ") }
	for page, dir := range excerpts {
		files, err := filepath.Glob(dir + "/*.go")
		must(t, err)
		var program string
		for _, file := range files {
			source, err := os.ReadFile(file)
			must(t, err)
			program += words(string(source))
		}
		blocks := markdownBlocks(t, page)
		if len(blocks) == 0 {
			t.Errorf("%s has no code", page)
		}
		for _, block := range blocks {
			for _, part := range ellipsis.Split(block.text, -1) {
				if !strings.Contains(program, words(part)) {
					t.Errorf("%s has code that %s lacks:\n%s", page, dir, part)
				}
			}
		}
	}
}

// Each block that is no whole program becomes a function of one test, which is built once.
func TestSnippetsOfTheManualRun(t *testing.T) {
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("needs go in PATH")
	}
	source, err := os.ReadFile(surroundings)
	must(t, err)
	source = append(source, "\nvar snippets = []snippet{\n"...)
	for _, s := range snippets(t) {
		if !s.isProgram() {
			source = append(source, s.element(t)...)
		}
	}
	generated, overlay := filepath.Join(t.TempDir(), "source"), filepath.Join(t.TempDir(), "overlay")
	replacements, err := json.Marshal(map[string]map[string]string{"Replace": {surroundings: generated}})
	must(t, err)
	must(t, os.WriteFile(generated, append(source, "}\n"...), 0o644))
	must(t, os.WriteFile(overlay, replacements, 0o644))
	run := exec.CommandContext(t.Context(), "go", "test", "-overlay", overlay, "-vet=off", "-count=1", "-timeout=3m",
		"./"+filepath.Dir(surroundings))
	if out, err := run.CombinedOutput(); err != nil {
		t.Fatalf("%v; %s has the variables and data for snippets\n%s", err, surroundings, out)
	}
}

// element returns the source of a snippet for the list in the surroundings. It adds statements within the lines, so
// that errors name the line of the page.
func (s snippet) element(t *testing.T) string {
	page, err := filepath.Abs(s.file)
	must(t, err)
	code := inMemory.Replace(ellipsis.ReplaceAllString(s.code, ""))
	function := fmt.Sprintf("func() error {\n//line %s:%d\n%sreturn nil}", page, s.line, code)
	files := token.NewFileSet()
	parsed, err := parser.ParseExprFrom(files, "", function, 0)
	must(t, err)
	p := probes{files: files, texts: map[int]string{}}
	ast.Inspect(parsed.(*ast.FuncLit).Body, p.visit)
	for _, at := range slices.Backward(slices.Sorted(maps.Keys(p.texts))) {
		function = function[:at] + p.texts[at] + function[at:]
	}
	return fmt.Sprintf("{%q, %q, %#v, %s},\n", fmt.Sprint(s.file, ":", s.line), s.code, p.bodies, function)
}

// probes are the statements that are added to a snippet. They check each error that it assigns, use each variable that
// it declares, and note which loops and functions have run.
type probes struct {
	files  *token.FileSet
	texts  map[int]string // by their offset in the source
	bodies []int          // lines
}

func (p *probes) add(at token.Pos, statement string) {
	p.texts[p.files.Position(at).Offset] += ";" + statement + ";"
}

func (p *probes) visit(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.BlockStmt:
		for _, statement := range n.List {
			p.follow(statement.End(), assignedBy(statement))
		}
	case *ast.IfStmt:
		isError := func(e ast.Expr) bool { return nameOf(e) == "err" } // the condition deals with it
		p.follow(n.Body.Lbrace+1, slices.DeleteFunc(assignedBy(n.Init), isError))
	case *ast.RangeStmt:
		p.follow(n.Body.Lbrace+1, []ast.Expr{n.Key, n.Value})
		p.expect(n.Body)
	case *ast.ForStmt:
		p.expect(n.Body)
	case *ast.FuncLit:
		p.expect(n.Body)
	}
	return true
}

// follow adds the statements for variables that have just got a value.
func (p *probes) follow(at token.Pos, variables []ast.Expr) {
	for _, variable := range slices.Backward(variables) { // the error first
		switch name := nameOf(variable); name {
		case "", "_":
		case "err":
			p.add(at, "check(err)")
		default:
			p.add(at, "use("+name+")")
		}
	}
}

func (p *probes) expect(body *ast.BlockStmt) {
	line := p.files.Position(body.Lbrace).Line
	p.add(body.Lbrace+1, fmt.Sprintf("reached[%d] = true", line))
	p.bodies = append(p.bodies, line)
}

func assignedBy(statement ast.Stmt) []ast.Expr {
	if assignment, ok := statement.(*ast.AssignStmt); ok {
		return slices.Clone(assignment.Lhs)
	}
	return nil
}

func nameOf(e ast.Expr) string {
	if identifier, ok := e.(*ast.Ident); ok {
		return identifier.Name
	}
	return ""
}
