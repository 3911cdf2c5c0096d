package repo_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const guaranteesPage = "docs/guarantees.md"

var (
	footnoteMark       = regexp.MustCompile(`\[\^([\w-]+)\]`)
	footnoteDefinition = regexp.MustCompile(`(?m)^\[\^([\w-]+)\]: (.*)$`)
	guardLink          = regexp.MustCompile(`^(Rule )?\[([\w-]+)\]\((\S+_test\.go)\)$`)
)

func TestEachGuaranteeNamesAGuardThatExists(t *testing.T) {
	for _, problem := range guaranteeProblems(markdownProse(t, guaranteesPage)) {
		t.Errorf("%s: %s", guaranteesPage, problem)
	}
}

func TestWrongGuardsOfGuaranteesAreFound(t *testing.T) {
	const (
		test = "[TestKillKeepsAcknowledgedMessages](../tests/crash/kill_test.go)"
		rule = "Rule [keeps-place](../tests/sim/rules_test.go)"
	)
	for name, row := range map[string]struct{ cell, guard, want string }{
		"test":               {"Kept.[^a]", test, ""},
		"rule":               {"Kept.[^a]", rule, ""},
		"goal":               {"Kept.[^a]", "Rule [same-topics](../tests/sim/rules_test.go)", ""},
		"no footnote":        {"Kept.[^a] | Kept.", test, "names no guard"},
		"undefined footnote": {"Kept.[^a][^b]", test, "[^b] is not defined"},
		"unused footnote":    {"Kept.[^b]", test, "no cell uses [^a]"},
		"no link":            {"Kept.[^a]", "Some test.", "is no link"},
		"wrong test":         {"Kept.[^a]", strings.Replace(test, "Keeps", "Loses", 1), "has no test"},
		"helper":             {"Kept.[^a]", "[killOnce](../tests/crash/kill_test.go)", "has no test"},
		"wrong rule":         {"Kept.[^a]", strings.Replace(rule, "place", "all", 1), "has no rule"},
		"fault as a rule":    {"Kept.[^a]", "Rule [kill](../tests/sim/faults_test.go)", "has no rule"},
		"wrong file":         {"Kept.[^a]", "[TestKill](../tests/crash/absent_test.go)", "no such file"},
	} {
		t.Run(name, func(t *testing.T) {
			page := fmt.Sprintf("| operation | crash |\n| --- | --- |\n| Append | %s |\n\n", row.cell) +
				"[^a]: " + row.guard + "\n"
			got := strings.Join(guaranteeProblems(page), "\n")
			if !strings.Contains(got, row.want) || (got == "") != (row.want == "") {
				t.Errorf("the problems are %q, want %q", got, row.want)
			}
		})
	}
}

// guaranteeProblems checks that each promise in the table of a page has a footnote, and that each footnote links to
// the file that has its test or rule.
func guaranteeProblems(page string) (problems []string) {
	report := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	footnotes := map[string]string{}
	for _, match := range footnoteDefinition.FindAllStringSubmatch(page, -1) {
		footnotes[match[1]] = match[2]
	}
	promises := promisesOf(page)
	if len(promises) == 0 {
		report("there is no table")
	}
	isUsed := map[string]bool{}
	for _, p := range promises {
		marks := footnoteMark.FindAllStringSubmatch(p.text, -1)
		if len(marks) == 0 {
			report("%s: %q names no guard", p.operation, p.text)
		}
		for _, mark := range marks {
			label := mark[1]
			isUsed[label] = true
			if _, isDefined := footnotes[label]; !isDefined {
				report("%s: [^%s] is not defined", p.operation, label)
			}
		}
	}
	for _, label := range slices.Sorted(maps.Keys(footnotes)) {
		if !isUsed[label] {
			report("no cell uses [^%s]", label)
		}
		if err := checkGuard(footnotes[label]); err != nil {
			report("[^%s]: %v", label, err)
		}
	}
	return problems
}

// promise is a cell of the table, with the first cell of its row.
type promise struct{ operation, text string }

// promisesOf returns the cells of the table of a page, without its head and its first column.
func promisesOf(page string) (all []promise) {
	const headRows = 2
	rows := 0
	for line := range strings.Lines(page) {
		row, isRow := strings.CutPrefix(strings.TrimSpace(line), "|")
		if !isRow {
			continue
		}
		rows++
		if rows <= headRows {
			continue
		}
		cells := strings.Split(strings.TrimSuffix(row, "|"), "|")
		for _, cell := range cells[1:] {
			all = append(all, promise{strings.TrimSpace(cells[0]), strings.TrimSpace(cell)})
		}
	}
	return all
}

// checkGuard returns an error unless the text of a footnote names a test or a rule, and links to its file.
func checkGuard(footnote string) error {
	link := guardLink.FindStringSubmatch(footnote)
	if link == nil {
		return fmt.Errorf("%q is no link to a test or a rule", footnote)
	}
	isRule, name, file := link[1] != "", link[2], path.Join(path.Dir(guaranteesPage), link[3])
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	tree, err := parser.ParseFile(token.NewFileSet(), file, text, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	if !isRule {
		if !declaresTest(tree, name) {
			return fmt.Errorf("%s has no test %s", file, name)
		}
		return nil
	}
	if path.Dir(file) != "tests/sim" || !checksRule(tree, name) {
		return fmt.Errorf("%s has no rule %q of the simulation", file, name)
	}
	return nil
}

func declaresTest(file *ast.File, name string) bool {
	return strings.HasPrefix(name, "Test") && slices.ContainsFunc(file.Decls, func(d ast.Decl) bool {
		function, ok := d.(*ast.FuncDecl)
		return ok && function.Recv == nil && function.Name.Name == name
	})
}

// checksRule reports whether a file of the simulation can report a violation of a rule.
func checksRule(file *ast.File, name string) bool {
	for n := range ast.Preorder(file) {
		if literal, ok := ruleNameIn(n).(*ast.BasicLit); ok && literal.Value == strconv.Quote(name) {
			return true
		}
	}
	return false
}

// ruleNameIn returns the expression with which a node names a rule, or nil. The simulation passes that name to fail or
// abort, assigns it to a variable "rule" first, or gives it to a goal.
func ruleNameIn(n ast.Node) ast.Expr {
	switch n := n.(type) {
	case *ast.CallExpr:
		method, ok := n.Fun.(*ast.SelectorExpr)
		if ok && len(n.Args) > 0 && slices.Contains([]string{"fail", "abort"}, method.Sel.Name) {
			return n.Args[0]
		}
	case *ast.AssignStmt:
		if nameOf(n.Lhs[0]) == "rule" {
			return n.Rhs[0]
		}
	case *ast.CompositeLit:
		for _, element := range n.Elts {
			if field, ok := element.(*ast.KeyValueExpr); ok && nameOf(n.Type) == "goal" && nameOf(field.Key) == "name" {
				return field.Value
			}
		}
	}
	return nil
}
