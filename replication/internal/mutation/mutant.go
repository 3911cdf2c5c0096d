package main

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// mutant is one mistake in the core.
type mutant struct {
	number   int // from 1
	at       token.Position
	function string
	change   string // such as "a < b => <="
	listed   bool   // by gremlins
	result   result
}

func (m *mutant) String() string {
	return fmt.Sprintf("%s:%d %s: %s", filepath.Base(m.at.Filename), m.at.Line, m.function, m.change)
}

// rewriter puts all mutants into the source of the core. Each one is behind a call of active.On.
type rewriter struct {
	files  *token.FileSet
	info   types.Info
	listed *listing

	source   string // of the current file
	function string
	// guards are the conditions that can be dropped, with the value that replaces each.
	guards  map[ast.Expr][]bool
	mutants []*mutant
}

// mutate returns the mutants, and the source files that contain them, by path.
func mutate(listed *listing) ([]*mutant, map[string]string, error) {
	r := &rewriter{files: token.NewFileSet(), listed: listed, guards: map[ast.Expr][]bool{}}
	r.info.Types = map[ast.Expr]types.TypeAndValue{}
	paths, err := filepath.Glob(coreDir + "/*.go")
	if err != nil {
		return nil, nil, err
	}
	var files []*ast.File
	sources := map[string]string{}
	isTest := func(path string) bool { return strings.HasSuffix(path, "_test.go") }
	for _, path := range slices.DeleteFunc(paths, isTest) {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, nil, err
		}
		file, err := parser.ParseFile(r.files, path, text, parser.SkipObjectResolution)
		if err != nil {
			return nil, nil, err
		}
		files, sources[path] = append(files, file), string(text)
	}
	config := types.Config{Importer: importer.ForCompiler(r.files, "gc", openExport)}
	if _, err := config.Check("core", r.files, files, &r.info); err != nil {
		return nil, nil, err
	}
	for _, file := range files {
		path, before := r.files.File(file.Pos()).Name(), len(r.mutants)
		r.source = sources[path]
		if text := r.rewrite(file); len(r.mutants) > before {
			sources[path] = strings.Replace(text, "package core", header, 1)
		}
	}
	return r.mutants, sources, nil
}

// openExport opens the compiled declarations of a package. The default importer does not find them with -trimpath.
func openExport(pkg string) (io.ReadCloser, error) {
	path, err := exec.Command("go", "list", "-export", "-f", "{{.Export}}", pkg).Output()
	if err != nil {
		return nil, fmt.Errorf("go list %s: %w", pkg, err)
	}
	return os.Open(strings.TrimSpace(string(path)))
}

const header = `package core; import "github.com/warmlog/warmlog/` + ownDir + `/active"`

func (r *rewriter) between(from, to token.Pos) string {
	return r.source[r.files.Position(from).Offset:r.files.Position(to).Offset]
}

func (r *rewriter) text(n ast.Node) string { return r.between(n.Pos(), n.End()) }

// rewrite returns the source of a node, with its mutants and those of its parts.
func (r *rewriter) rewrite(n ast.Node) string {
	switch n := n.(type) {
	case *ast.GenDecl:
		if n.Tok == token.CONST {
			return r.text(n)
		}
	case *ast.FuncDecl:
		r.function = n.Name.Name
		if n.Recv != nil && r.function == "apply" {
			r.function = strings.TrimPrefix(r.text(n.Recv.List[0].Type), "*")
		}
		return r.between(n.Pos(), n.Body.Pos()) + r.rewrite(n.Body)
	}
	r.noteGuards(n)
	var b strings.Builder
	at := n.Pos()
	ast.Inspect(n, func(part ast.Node) bool {
		if part != n && part != nil {
			text := r.rewrite(part)
			if s, ok := part.(ast.Stmt); ok && isList(n) {
				text = r.mutateStatement(s, text)
			}
			b.WriteString(r.between(at, part.Pos()) + text)
			at = part.End()
		}
		return part == n
	})
	b.WriteString(r.between(at, n.End()))
	if e, ok := n.(ast.Expr); ok {
		return r.dropGuard(e, r.mutateExpression(e, b.String()))
	}
	return b.String()
}

// isList reports whether an if statement can stand in the place of each statement of a node.
func isList(n ast.Node) bool {
	switch n.(type) {
	case *ast.BlockStmt, *ast.CaseClause:
		return true
	}
	return false
}

// add adds a mutant of a node, and returns its number.
func (r *rewriter) add(n ast.Node, replacement string, listed bool) int {
	m := &mutant{
		number: len(r.mutants) + 1, at: r.files.Position(n.Pos()), function: r.function, listed: listed,
		change: abridge(r.text(n)) + " => " + replacement,
	}
	r.mutants = append(r.mutants, m)
	return m.number
}

// abridge returns source text as one short line.
func abridge(text string) string {
	const half = 30
	if text = strings.Join(strings.Fields(text), " "); len(text) > 2*half {
		return text[:half] + "…" + text[len(text)-half:]
	}
	return text
}

// replacementsOf returns the operators that gremlins puts in the place of one.
func (r *rewriter) replacementsOf(operator token.Token, at token.Pos) (all []token.Token) {
	for _, kind := range slices.Sorted(slices.Values(r.listed.at(r.files.Position(at)))) {
		if other, ok := replacements[kind][operator]; ok {
			r.listed.used++
			all = append(all, other)
		}
	}
	return slices.Compact(all)
}

// noteGuards finds the conditions in a node that can be dropped: the operands of && and ||, and those of branches.
func (r *rewriter) noteGuards(n ast.Node) {
	note := func(e ast.Expr, values ...bool) {
		if b, ok := ast.Unparen(e).(*ast.BinaryExpr); !ok || b.Op != token.LAND && b.Op != token.LOR {
			r.guards[e] = values
		}
	}
	switch n := n.(type) {
	case *ast.BinaryExpr:
		if n.Op == token.LAND || n.Op == token.LOR {
			note(n.X, n.Op == token.LAND)
			note(n.Y, n.Op == token.LAND)
		}
	case *ast.IfStmt:
		note(n.Cond, true)
		r.guards[n.Cond] = append(r.guards[n.Cond], false)
	case *ast.SwitchStmt:
		for _, clause := range n.Body.List {
			for _, e := range clause.(*ast.CaseClause).List {
				if n.Tag == nil {
					r.guards[e] = []bool{false}
				}
			}
		}
	}
}

func (r *rewriter) dropGuard(e ast.Expr, text string) string {
	for _, value := range r.guards[e] {
		format := "((%s) && !active.On(%d))"
		if value {
			format = "((%s) || active.On(%d))"
		}
		text = fmt.Sprintf(format, text, r.add(e, fmt.Sprint(value), false))
	}
	return text
}

func (r *rewriter) mutateExpression(e ast.Expr, text string) string {
	basic, _ := r.info.Types[e].Type.(*types.Basic)
	switch e := e.(type) {
	case *ast.BinaryExpr:
		return r.mutateOperator(e, text)
	case *ast.UnaryExpr:
		if e.Op == token.SUB && basic != nil && len(r.replacementsOf(e.Op, e.OpPos)) > 0 {
			return r.choose(e, r.add(e, "+", true), text, r.text(e.X))
		}
	case *ast.CallExpr:
		if other, ok := map[string]string{"min": "max", "max": "min"}[r.text(e.Fun)]; ok {
			return r.choose(e, r.add(e, other, false), text, other+r.between(e.Lparen, e.End()))
		}
	}
	return text
}

func (r *rewriter) mutateOperator(e *ast.BinaryExpr, text string) string {
	if basic, ok := r.info.TypeOf(e).Underlying().(*types.Basic); ok && basic.Info()&types.IsString != 0 {
		return text
	}
	x, y := "("+r.text(e.X)+")", "("+r.text(e.Y)+")"
	for _, other := range r.replacementsOf(e.Op, e.OpPos) {
		number, mutated := r.add(e, other.String(), true), x+other.String()+y
		switch other {
		case replacements["CONDITIONALS_BOUNDARY"][e.Op]:
			text = fmt.Sprintf("((%s) != (%s == %s && active.On(%d)))", text, x, y, number)
		case replacements["CONDITIONALS_NEGATION"][e.Op]:
			text = fmt.Sprintf("((%s) != active.On(%d))", text, number)
		case token.LAND, token.LOR:
			text = fmt.Sprintf("(active.On(%d) && (%s) || !active.On(%[1]d) && (%[3]s))", number, mutated, text)
		default:
			text = r.choose(e, number, text, mutated)
		}
	}
	return text
}

// choose returns an expression that has one of two numbers.
func (r *rewriter) choose(e ast.Expr, number int, original, mutated string) string {
	name := types.TypeString(types.Default(r.info.TypeOf(e)), func(p *types.Package) string { return p.Name() })
	name = strings.NewReplacer("core.", "", "time.Duration", "Time").Replace(name)
	return fmt.Sprintf("active.Choose(%d, %s, func() %s { return %s })", number, original, name, mutated)
}

func (r *rewriter) mutateStatement(s ast.Stmt, text string) string {
	replace := func(operator token.Token, at token.Pos) {
		for _, other := range r.replacementsOf(operator, at) {
			after := at + token.Pos(len(operator.String()))
			mutated := r.between(s.Pos(), at) + other.String() + r.between(after, s.End())
			text = fmt.Sprintf("if active.On(%d) { %s } else { %s }", r.add(s, other.String(), true), mutated, text)
		}
	}
	switch s := s.(type) {
	case *ast.BranchStmt:
		replace(s.Tok, s.TokPos)
		return text
	case *ast.IncDecStmt:
		replace(s.Tok, s.TokPos)
	case *ast.AssignStmt:
		if s.Tok == token.DEFINE {
			return text
		}
		replace(s.Tok, s.TokPos)
	case *ast.ExprStmt:
		if strings.HasPrefix(r.text(s), "c.notice(") {
			return text
		}
	default:
		return text
	}
	return fmt.Sprintf("if !active.On(%d) { %s }", r.add(s, "nothing", false), text)
}
